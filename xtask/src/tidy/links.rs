//! Checks that the link targets, files and modules mentioned in the documentation exist.

use super::Diagnostic;
use super::tree::{RepoFile, RepoTree};

/// Words that start with one of these prefixes are treated as paths relative to the repository
/// root.
const ROOTS: &[&str] = &["crates/", "docs/", "xtask/", "bench/src/", "interop/"];

pub(super) fn check(tree: &RepoTree) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for file in tree.files.iter().filter(|file| file.path.ends_with(".md")) {
        for (number, line) in file.lines() {
            let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
            let broken =
                links.filter(|link| !link.contains("://") && !link_exists(tree, file, link));
            let words = line.split(|c: char| c.is_whitespace() || "`[](),;".contains(c));
            let paths = words.filter(|word| ROOTS.iter().any(|root| word.starts_with(root)));
            let paths =
                paths.filter(|path| !path.contains(['*', '<', '{', '…']) && !exists(tree, path));
            let modules =
                line.split('`').skip(1).step_by(2).filter(|it| module_is_missing(tree, it));
            for target in broken.chain(paths).chain(modules) {
                let message = format!("`{target}` does not exist");
                found.push(Diagnostic::error(&file.path, number, "links", message));
            }
        }
    }
    found
}

/// Returns true if a file, directory or module exists at `path`. Trailing punctuation and line
/// numbers are ignored.
fn exists(tree: &RepoTree, path: &str) -> bool {
    let path = path.split([':', '#', '\'']).next().unwrap_or(path).trim_end_matches(['.', '/']);
    let mut rests = tree.files.iter().filter_map(|file| file.path.strip_prefix(path));
    rests.any(|rest| matches!(rest, "" | ".rs") || rest.starts_with('/'))
}

/// Returns true if `name` refers to a module that does not exist. For example, `node/request`
/// refers to either `crates/pure-cluster/node/src/request` or `crates/pure-cluster/node/request`.
fn module_is_missing(tree: &RepoTree, name: &str) -> bool {
    let Some((krate, rest)) = name.split_once('/') else { return false };
    if name.contains([' ', '*', '{']) {
        return false;
    }
    let homes = tree.files.iter().filter_map(|file| file.path.strip_suffix("/Cargo.toml"));
    let mut homes = homes.filter(|home| home.starts_with("crates/"));
    let Some(home) = homes.find(|home| home.rsplit('/').next() == Some(krate)) else {
        return false;
    };
    !exists(tree, &format!("{home}/src/{rest}")) && !exists(tree, &format!("{home}/{rest}"))
}

fn link_exists(tree: &RepoTree, from: &RepoFile, link: &str) -> bool {
    let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
    let path = if path.is_empty() { from.path.clone() } else { from.resolve(path) };
    if fragment.is_empty() {
        return exists(tree, &path);
    }
    let lines = tree.file(&path).into_iter().flat_map(|file| file.text.lines());
    lines.filter(|line| line.starts_with('#')).any(|heading| anchor(heading) == fragment)
}

/// Returns the anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    title.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;

    #[test]
    fn links_paths_and_modules_must_exist() {
        for (text, count) in [
            ("[a](../README.md#a-full-disk), [b](https://example.com), [c](../crates/)", 0),
            ("[a](README.md), [b](../README.md#other), [c](#none)", 3),
            (
                "`crates/kv/src/a.rs`, crates/kv/src/a.rs:3, `kv/a` and `raft/one-crash` in docs/.",
                0,
            ),
            ("`crates/kv/src/b.rs` and `kv/b`", 2),
        ] {
            let sources = [("crates/kv/Cargo.toml", ""), ("crates/kv/src/a.rs", "")];
            let pages = [("README.md", "## A `full` disk"), ("docs/page.md", text)];
            assert_eq!(super::check(&tree(&[sources, pages].concat())).len(), count, "{text}");
        }
    }
}
