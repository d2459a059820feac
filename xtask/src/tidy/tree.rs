//! Reads the tracked and the new, non-ignored files once for all rules.

use super::mask;
use crate::shell;
use std::collections::BTreeSet;

/// The text files of the repository.
#[derive(Debug, Default)]
pub(super) struct RepoTree {
    pub(super) files: Vec<RepoFile>,
    /// What every file takes, text or not, in bytes.
    pub(super) sizes: Vec<(String, u64)>,
}

/// One text file.
#[derive(Debug)]
pub(super) struct RepoFile {
    /// Its path from the root, with `/`.
    pub(super) path: String,
    /// All of it.
    pub(super) text: String,
    /// For Rust: the text without comments, strings and tests.
    pub(super) code: String,
    /// Whether all of it is a test.
    pub(super) test: bool,
}

impl RepoTree {
    /// Reads every file that is tracked, or new and not ignored.
    pub(super) fn read() -> Result<Self, String> {
        let list = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"];
        let listed = shell::output(&list)?;
        let root = shell::root();
        let paths: BTreeSet<&str> = listed.split('\0').filter(|path| !path.is_empty()).collect();
        // Skip binary and deleted files.
        let read =
            |path: &str| Some((path.to_string(), std::fs::read_to_string(root.join(path)).ok()?));
        let weigh = |path: &&str| Some((path.to_string(), root.join(path).metadata().ok()?.len()));
        let sizes = paths.iter().filter_map(weigh).collect();
        Ok(Self { sizes, ..Self::new(paths.into_iter().filter_map(read).collect()) })
    }

    /// A tree of these paths and texts.
    pub(super) fn new(texts: Vec<(String, String)>) -> Self {
        let declared: BTreeSet<String> = texts.iter().flat_map(|(p, t)| test_files(p, t)).collect();
        let file = |(path, text): (String, String)| RepoFile {
            code: if path.ends_with(".rs") {
                mask::without_tests(&mask::code(&text))
            } else {
                String::new()
            },
            test: in_tests_folder(&path) || declared.contains(&path),
            path,
            text,
        };
        Self { files: texts.into_iter().map(file).collect(), sizes: Vec::new() }
    }

    /// The sources that are compiled into a program or library.
    pub(super) fn sources(&self) -> impl Iterator<Item = SourceFile<'_>> {
        self.files.iter().filter(|file| !file.test).filter_map(SourceFile::of)
    }

    /// The file at this path.
    pub(super) fn file(&self, path: &str) -> Option<&RepoFile> {
        self.files.iter().find(|file| file.path == path)
    }
}

/// A file under some crate's `src/`.
#[derive(Clone, Debug)]
pub(super) struct SourceFile<'a> {
    pub(super) file: &'a RepoFile,
    /// The crate it belongs to.
    pub(super) crate_name: &'a str,
    /// Where its module stands in the crate; the root is empty.
    pub(super) module: Vec<&'a str>,
}

impl<'a> SourceFile<'a> {
    fn of(file: &'a RepoFile) -> Option<Self> {
        let (home, inside) = file.path.split_once("/src/")?;
        let crate_name = home.rsplit('/').next()?;
        let stem = inside.strip_suffix(".rs")?;
        let mut module: Vec<&str> = stem.split('/').collect();
        if matches!(module.last(), Some(&"mod")) || matches!(stem, "lib" | "main") {
            module.pop();
        }
        Some(Self { file, crate_name, module })
    }
}

/// Integration tests, and modules whose name says that they are tests.
fn in_tests_folder(path: &str) -> bool {
    path.split('/').any(|part| matches!(part, "tests" | "tests.rs" | "benches"))
}

/// Where the files of this file's test modules may stand.
fn test_files(path: &str, text: &str) -> Vec<String> {
    let Some(stem) = path.strip_suffix(".rs") else { return Vec::new() };
    let folder = match stem.rsplit_once('/') {
        Some((folder, "mod" | "lib" | "main")) => folder,
        _ => stem,
    };
    let names = mask::test_modules(&mask::code(text));
    names.iter().map(|name| format!("{folder}/{name}.rs")).collect()
}

/// A tree for tests of rules.
#[cfg(test)]
pub(super) fn tree(texts: &[(&str, &str)]) -> RepoTree {
    RepoTree::new(texts.iter().map(|(path, text)| (path.to_string(), text.to_string())).collect())
}

#[cfg(test)]
mod tests {
    use super::tree;

    #[test]
    fn sources_know_their_room_and_module() {
        let tree = tree(&[
            ("crates/kv/src/lib.rs", "#[cfg(test)]\nmod odd;"),
            ("crates/kv/src/odd.rs", ""),
            ("crates/kv/src/tests/x.rs", ""),
            ("crates/kv/tests/y.rs", ""),
            ("crates/consensus/src/raft/mod.rs", ""),
            ("crates/consensus/src/raft/elect.rs", ""),
            ("README.md", ""),
        ]);
        let found: Vec<_> =
            tree.sources().map(|source| (source.crate_name, source.module)).collect();
        assert_eq!(
            found,
            [("kv", vec![]), ("consensus", vec!["raft"]), ("consensus", vec!["raft", "elect"]),]
        );
    }
}
