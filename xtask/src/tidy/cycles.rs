//! Rejects import cycles between the files of a crate.
//!
//! An import is a `use` path, or a path in the code that begins with `crate`, `self` or `super`. `mod` lines,
//! inherent impls and tests do not count.

use super::tree::{RepoTree, SourceFile};
use super::{Diagnostic, paths};
use std::collections::{BTreeMap, BTreeSet};

/// From a file to the files it imports, each with the line that says so.
type ImportGraph<'a> = BTreeMap<&'a str, BTreeMap<&'a str, usize>>;

/// Reports at most one cycle per crate; fixing it reveals the next.
pub(super) fn check(tree: &RepoTree) -> Vec<Diagnostic> {
    let mut crates: BTreeMap<&str, Vec<SourceFile<'_>>> = BTreeMap::new();
    for source in tree.sources() {
        crates.entry(source.crate_name).or_default().push(source);
    }
    crates.values().filter_map(|sources| first_cycle(&imports(sources))).collect()
}

fn imports<'a>(sources: &[SourceFile<'a>]) -> ImportGraph<'a> {
    let files: BTreeMap<String, &'a str> = sources
        .iter()
        .filter(|source| !source.file.path.ends_with("/main.rs"))
        .map(|source| (source.module.join("::"), source.file.path.as_str()))
        .collect();
    let mut imports = ImportGraph::new();
    for source in sources {
        let from = source.file.path.as_str();
        for named in paths::named(&source.file.code) {
            let Some(full) = target(source, &named, &files) else { continue };
            let Some(to) = owner(&full, &files).filter(|to| *to != from) else { continue };
            imports.entry(from).or_default().entry(to).or_insert(named.line);
        }
    }
    imports
}

/// Where a path leads from the crate's root, if it stays inside.
fn target(
    source: &SourceFile<'_>,
    named: &paths::PathRef,
    files: &BTreeMap<String, &str>,
) -> Option<Vec<String>> {
    if let Some(full) = paths::resolve(&source.module, &named.parts) {
        return Some(full);
    }
    // `use child::Name` in the file that declares `mod child`.
    let module = source.module.iter().map(ToString::to_string);
    let full: Vec<String> = module.chain(named.parts.iter().cloned()).collect();
    let child = full.get(..=source.module.len())?.join("::");
    (named.used && files.contains_key(&child)).then_some(full)
}

/// The file that holds what the path names: that of its longest known module.
fn owner<'a>(full: &[String], files: &BTreeMap<String, &'a str>) -> Option<&'a str> {
    (0..=full.len()).rev().find_map(|end| files.get(&full.get(..end)?.join("::")).copied())
}

fn first_cycle(imports: &ImportGraph<'_>) -> Option<Diagnostic> {
    let mut done = BTreeSet::new();
    for start in imports.keys() {
        if let Some(cycle) = cycle(imports, start, &mut Vec::new(), &mut done) {
            return Some(describe(imports, &cycle));
        }
    }
    None
}

/// Depth-first search from `here`. A file that is already on the stack closes a cycle.
fn cycle<'a>(
    imports: &ImportGraph<'a>,
    here: &'a str,
    stack: &mut Vec<&'a str>,
    done: &mut BTreeSet<&'a str>,
) -> Option<Vec<&'a str>> {
    if let Some(met) = stack.iter().position(|file| *file == here) {
        return Some(stack.split_off(met));
    }
    if !done.insert(here) {
        return None;
    }
    stack.push(here);
    let next = imports.get(here).into_iter().flat_map(|to| to.keys());
    let found = next.into_iter().find_map(|to| cycle(imports, to, stack, done));
    if found.is_none() {
        stack.pop();
    }
    found
}

fn describe(imports: &ImportGraph<'_>, cycle: &[&str]) -> Diagnostic {
    let line = |from: &str, to: &str| imports.get(from).and_then(|all| all.get(to)).copied();
    let next = cycle.iter().cycle().skip(1);
    let steps: Vec<String> = cycle
        .iter()
        .zip(next)
        .map(|(from, to)| format!("{from}:{} → {to}", line(from, to).unwrap_or(1)))
        .collect();
    let first = cycle.first().copied().unwrap_or_default();
    let at = cycle.get(1).or(cycle.first()).and_then(|to| line(first, to)).unwrap_or(1);
    let message =
        format!("a circle of files: {}; move what they share below both", steps.join(", "));
    Diagnostic::fault(first, at, "circles", message)
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;
    use super::check;

    fn says(files: &[(&str, &str)]) -> Vec<String> {
        let owned: Vec<(String, &str)> =
            files.iter().map(|(name, text)| (format!("crates/kv/src/{name}"), *text)).collect();
        let files: Vec<(&str, &str)> = owned.iter().map(|(p, t)| (p.as_str(), *t)).collect();
        check(&tree(&files)).into_iter().map(|found| found.to_string()).collect()
    }

    #[test]
    fn a_circle_is_printed() {
        let found = says(&[
            ("a.rs", "use crate::b::B;"),
            ("b.rs", "\nfn x() { super::c::y() }"),
            ("c/mod.rs", "use crate::{a::A, d};"),
            ("d.rs", ""),
        ]);
        assert_eq!(found.len(), 1);
        let cycle = "crates/kv/src/a.rs:1 → crates/kv/src/b.rs, \
                    crates/kv/src/b.rs:2 → crates/kv/src/c/mod.rs, \
                    crates/kv/src/c/mod.rs:1 → crates/kv/src/a.rs";
        assert!(found[0].contains(cycle), "{found:?}");
    }

    #[test]
    fn a_child_that_looks_at_its_parent_closes_one_if_the_parent_uses_it() {
        let child = ("raft/elect.rs", "use super::Raft;");
        assert_eq!(says(&[("raft/mod.rs", "mod elect; use elect::Vote;"), child]).len(), 1);
        assert_eq!(says(&[("raft/mod.rs", "mod elect; fn a() { elect::b() }"), child]).len(), 0);
    }

    #[test]
    fn what_only_tests_import_is_no_arrow() {
        let tests = "#[cfg(test)]\nmod tests { use crate::a::A; use super::*; }";
        assert_eq!(says(&[("a.rs", "use crate::b::B;"), ("b.rs", tests)]).len(), 0);
    }

    #[test]
    fn a_ladder_is_no_circle() {
        let files = [("lib.rs", "pub use a::A;"), ("a.rs", "use crate::b::B;"), ("b.rs", "")];
        assert_eq!(says(&files).len(), 0);
    }
}
