//! Checks the source tree layout: file and directory sizes, module style, and crate boundaries.
//!
//! Function length is limited by Clippy instead (see `clippy.toml`).

use super::Diagnostic;
use super::tree::{RepoFile, RepoTree};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of lines in a source file, excluding tests and comments.
const LINES_MAX: usize = 800;
const LINES_WARNING: usize = 450;
/// The maximum number of entries in a source directory, including `mod.rs`.
const ENTRIES_MAX: usize = 12;
/// The maximum size of any file in bytes, since large files stay in the Git history forever.
const BYTES_MAX: usize = 1 << 20;

pub(super) fn check(tree: &RepoTree) -> Vec<Diagnostic> {
    let mut found = folders(tree);
    for file in tree.sources().map(|source| source.file) {
        let product = file.text.lines().take(file.text.lines().count() - file.code.test_lines);
        let lines = product.filter(|line| !line.trim_start().starts_with("//")).count();
        let message =
            format!("file has {lines} lines of code; consider splitting it by responsibility");
        if lines > LINES_MAX {
            found.push(Diagnostic::error(&file.path, 1, "layout", message));
        } else if lines > LINES_WARNING {
            found.push(Diagnostic::warning(&file.path, 1, "layout", message));
        }
    }
    for file in &tree.files {
        if file.text.len() > BYTES_MAX {
            let message = format!("file is larger than {BYTES_MAX} bytes");
            found.push(Diagnostic::error(&file.path, 1, "layout", message));
        }
        found.extend(foreign_includes(tree, file));
    }
    found
}

fn folders(tree: &RepoTree) -> Vec<Diagnostic> {
    let mut folders: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for file in &tree.files {
        let mut path = file.path.as_str();
        while let Some((folder, entry)) = path.rsplit_once('/').filter(|_| path.contains("/src/")) {
            folders.entry(folder).or_default().insert(entry);
            path = folder;
        }
    }
    let mut found = Vec::new();
    for (folder, entries) in folders {
        let mut report = |message| found.push(Diagnostic::error(folder, 1, "layout", message));
        if entries.len() > ENTRIES_MAX {
            report(format!(
                "directory has {} entries (maximum {ENTRIES_MAX}); group related files into \
                 subdirectories",
                entries.len()
            ));
        }
        if tree.file(&format!("{folder}.rs")).is_some() {
            report(format!(
                "modules with a directory must use mod.rs; move {folder}.rs into the directory"
            ));
        }
    }
    found
}

/// Finds uses of `include!` and `#[path]` that bypass the dependency rules by compiling a file from
/// another crate.
fn foreign_includes(tree: &RepoTree, file: &RepoFile) -> Vec<Diagnostic> {
    let home = |path: &str| {
        let folders = path.rmatch_indices('/').filter_map(|(end, _)| path.get(..end));
        folders.map(|it| format!("{it}/Cargo.toml")).find(|it| tree.file(it).is_some())
    };
    let foreign = |(number, line): (usize, &str)| {
        let (_, rest) = line.split_once("include!(\"").or(line.split_once("#[path = \""))?;
        let target = file.resolve(rest.split('"').next()?);
        let message =
            format!("{target} belongs to another crate; add a dependency on that crate instead");
        (home(&target) != home(&file.path))
            .then(|| Diagnostic::error(&file.path, number, "layout", message))
    };
    file.lines().filter(|_| file.path.ends_with(".rs")).filter_map(foreign).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;

    fn count(files: &[(&str, &str)]) -> usize {
        super::check(&tree(files)).len()
    }

    #[test]
    fn file_size_limit_excludes_test_modules() {
        let lines = |count| "a();\n".repeat(count);
        assert_eq!([450, 451].map(|it| count(&[("a/src/b.rs", &lines(it))])), [0, 1]);
        assert_eq!(
            count(&[("a/src/b.rs", &format!("#[cfg(test)]\nmod t {{\n{}}}", lines(900)))]),
            0
        );
        assert_eq!(count(&[("a/src/b.rs", &"// why\n".repeat(900))]), 0);
        assert_eq!(count(&[("run.log", &lines(300_000))]), 1);
    }

    #[test]
    fn folder_needs_a_mod_rs_and_at_most_twelve_entries() {
        let paths: Vec<_> = (0..13).map(|it| format!("a/src/m{it}/mod.rs")).collect();
        let files: Vec<_> = paths.iter().map(|path| (path.as_str(), "")).collect();
        assert_eq!((count(&files[1..]), count(&files)), (0, 1));
        assert_eq!(count(&[("a/src/b.rs", ""), ("a/src/b/c.rs", "")]), 1);
    }

    #[test]
    fn includes_stay_in_their_crate() {
        let found =
            |text| count(&[("a/Cargo.toml", ""), ("b/Cargo.toml", ""), ("a/src/x.rs", text)]);
        assert_eq!(found("include!(\"../generated/y.rs\");"), 0);
        assert_eq!(found("include!(\"../../b/generated/y.rs\");"), 1);
        assert_eq!(found("#[path = \"../../b/src/y.rs\"] mod y;"), 1);
    }
}
