//! Loads all tracked and untracked files, except ignored ones, so that the checks can share a
//! single copy.

use super::tokens::Code;
use std::collections::BTreeMap;
use xtask::{Result, shell};

/// The files in the repository, sorted by path.
pub(super) struct RepoTree {
    pub(super) files: Vec<RepoFile>,
    /// The path prefixes of test-only modules.
    test_modules: Vec<String>,
}

pub(super) struct RepoFile {
    /// The path relative to the repository root.
    pub(super) path: String,
    /// The file contents, with invalid UTF-8 replaced by U+FFFD.
    pub(super) text: String,
    /// The tokenized contents. Empty unless this is a Rust file under a `src` directory.
    pub(super) code: Code,
}

/// A source file that is compiled into a binary or library.
pub(super) struct SourceFile<'a> {
    pub(super) file: &'a RepoFile,
    pub(super) crate_name: &'a str,
    /// The module path, which is empty for the crate root.
    pub(super) module: Vec<&'a str>,
}

impl RepoTree {
    pub(super) fn read() -> Result<Self> {
        let paths = shell::output("git ls-files -z --cached --others --exclude-standard")?;
        // Skip unreadable files, since Git lists a deleted file until the deletion is staged.
        let read = |path| {
            let bytes = std::fs::read(shell::root().join(path)).ok()?;
            Some((path, String::from_utf8_lossy(&bytes).into_owned()))
        };
        Ok(Self::new(paths.split('\0').filter_map(read).collect()))
    }

    fn new(texts: BTreeMap<&str, String>) -> Self {
        let mut tree = Self { files: Vec::new(), test_modules: Vec::new() };
        for (path, text) in texts {
            let stem = path.strip_suffix(".rs").filter(|_| path.contains("/src/"));
            let code = stem.map(|_| Code::parse(&text)).unwrap_or_default();
            let folder = module_folder(stem.unwrap_or_default());
            let prefixes = |name| [format!("{folder}/{name}.rs"), format!("{folder}/{name}/")];
            tree.test_modules.extend(code.test_modules.iter().flat_map(prefixes));
            tree.files.push(RepoFile { path: path.into(), text, code });
        }
        tree
    }

    pub(super) fn sources(&self) -> impl Iterator<Item = SourceFile<'_>> {
        self.files.iter().filter_map(|file| {
            let (home, inside) =
                module_folder(file.path.strip_suffix(".rs")?).split_once("/src")?;
            let module = inside.split('/').skip(1).collect();
            let is_test = self.test_modules.iter().any(|prefix| file.path.starts_with(prefix));
            (!is_test).then_some(SourceFile { file, crate_name: home.rsplit('/').next()?, module })
        })
    }

    pub(super) fn file(&self, path: &str) -> Option<&RepoFile> {
        self.files.iter().find(|file| file.path == path)
    }
}

impl RepoFile {
    /// Returns the lines with their 1-based line numbers.
    pub(super) fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        (1..).zip(self.text.lines())
    }

    /// Converts a path relative to this file into a path relative to the repository root.
    pub(super) fn resolve(&self, relative: &str) -> String {
        let mut parts: Vec<&str> = self.path.split('/').collect();
        for part in [".."].into_iter().chain(relative.split('/')) {
            match part {
                ".." => drop(parts.pop()),
                "." | "" => {}
                name => parts.push(name),
            }
        }
        parts.join("/")
    }
}

/// Returns the directory that contains a module's submodules, given the module's file path without
/// `.rs`.
fn module_folder(stem: &str) -> &str {
    match stem.rsplit_once('/') {
        Some((folder, "mod")) => folder,
        Some((folder, "lib" | "main")) if folder.ends_with("/src") => folder,
        _ => stem,
    }
}

/// Builds an in-memory tree for tests.
#[cfg(test)]
pub(super) fn tree(texts: &[(&str, &str)]) -> RepoTree {
    RepoTree::new(texts.iter().map(|(path, text)| (*path, text.to_string())).collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn sources_have_a_crate_and_a_module_and_exclude_tests() {
        let tree = super::tree(&[
            ("crates/a/src/lib.rs", "#[cfg(test)]\nmod kit;"),
            ("crates/a/src/kit/x.rs", ""),
            ("crates/a/tests/y.rs", ""),
            ("crates/b/src/raft/elect.rs", ""),
            ("crates/b/src/raft/mod.rs", ""),
        ]);
        let found: Vec<_> = tree.sources().map(|it| (it.crate_name, it.module)).collect();
        assert_eq!(found, [("a", vec![]), ("b", vec!["raft", "elect"]), ("b", vec!["raft"])]);
    }
}
