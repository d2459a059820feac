//! Generates the list of web assets to embed in the crate, and computes a version hash over their
//! contents.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let mut files = files_in(Path::new("web"))?;
    files.sort();
    let mut list = String::from("&[\n");
    let mut hasher = DefaultHasher::new();
    for file in files {
        file.hash(&mut hasher);
        fs::read(&file)?.hash(&mut hasher);
        let path = file.strip_prefix("web").unwrap_or(&file);
        let text = format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/\", {file:?}))");
        list.push_str(&format!("WebFile {{ path: {path:?}, text: {text} }},\n"));
    }
    println!("cargo::rustc-env=WEB_VERSION={:x}", hasher.finish());
    fs::write(
        PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default()).join("files.rs"),
        list + "]",
    )
}

fn files_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_in(&path)?);
        } else if path
            .extension()
            .is_some_and(|it| ["html", "css", "js", "svg"].iter().any(|known| it == *known))
        {
            files.push(path);
        }
    }
    Ok(files)
}
