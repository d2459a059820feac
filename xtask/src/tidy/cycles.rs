//! Rejects import cycles between the files of a crate, and between its top-level modules.
//!
//! An import is either a `use` path, or a path in the code that starts with `crate`, `self`,
//! `super` or an imported module. `mod` declarations, inherent impls and tests are ignored.

use super::Diagnostic;
use super::tokens::resolve;
use super::tree::{RepoTree, SourceFile};
use std::collections::{BTreeMap, BTreeSet};

/// Maps each file or module to the ones it imports. Each edge is labeled with the file and line of
/// one such import.
type ImportGraph<'a> = BTreeMap<&'a str, BTreeMap<&'a str, (&'a str, usize)>>;

/// Checks for import cycles. Reports at most one cycle per crate, so fixing it may reveal another.
pub(super) fn check(tree: &RepoTree) -> Vec<Diagnostic> {
    let mut crates: BTreeMap<&str, Vec<SourceFile<'_>>> = BTreeMap::new();
    for source in tree.sources() {
        crates.entry(source.crate_name).or_default().push(source);
    }
    let mut found = Vec::new();
    for sources in crates.values() {
        let mut files = ImportGraph::new();
        let mut folders = ImportGraph::new();
        for from in sources {
            for (to, line) in imports(from, sources) {
                let place = (from.file.path.as_str(), line);
                files.entry(place.0).or_default().entry(&to.file.path).or_insert(place);
                if let (Some(from), Some(to)) = (from.module.first(), to.module.first())
                    && from != to
                {
                    folders.entry(from).or_default().entry(to).or_insert(place);
                }
            }
        }
        found.extend(first_cycle(&files, "files").or_else(|| first_cycle(&folders, "modules")));
    }
    found
}

/// Returns the other files in the crate that `from` imports, along with the line number of each
/// import.
fn imports<'a>(
    from: &'a SourceFile<'a>,
    all: &'a [SourceFile<'a>],
) -> Vec<(&'a SourceFile<'a>, usize)> {
    let modules = || all.iter().filter(|source| !source.file.path.ends_with("/src/main.rs"));
    let mut imported: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut found = Vec::new();
    for path in from.file.code.paths() {
        let Some((first, rest)) = path.parts.split_first() else { continue };
        let child = [&from.module, &[*first][..]].concat();
        let is_child = path.in_use && modules().any(|source| source.module == child);
        let base = if is_child { Some(&child) } else { imported.get(first) };
        let full = resolve(&from.module, &path.parts).or(base.map(|base| [base, rest].concat()));
        let Some(full) = full else { continue };
        let owners = modules().filter(|source| full.starts_with(&source.module));
        let owner = owners.max_by_key(|source| source.module.len());
        found.extend(owner.filter(|to| to.file.path != from.file.path).map(|to| (to, path.line)));
        if let Some(name) = full.last().filter(|_| path.in_use) {
            imported.insert(name, full.clone());
        }
    }
    found
}

fn first_cycle(imports: &ImportGraph<'_>, level: &str) -> Option<Diagnostic> {
    let mut done = BTreeSet::new();
    let nodes =
        imports.keys().find_map(|start| cycle(imports, start, &mut Vec::new(), &mut done))?;
    let edges = nodes.iter().zip(nodes.iter().cycle().skip(1));
    let edges: Vec<_> =
        edges.filter_map(|(from, to)| imports.get(from)?.get_key_value(to)).collect();
    let steps: Vec<_> =
        edges.iter().map(|(to, (path, line))| format!("{path}:{line} → {to}")).collect();
    let message = format!(
        "import cycle between {level}: {}; move the shared code into a separate module",
        steps.join(", ")
    );
    let (_, (path, line)) = edges.first()?;
    Some(Diagnostic::error(path, *line, "cycles", message))
}

/// Searches depth-first for a cycle, starting at `here`. Reaching a file that is already on the
/// stack indicates a cycle.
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

#[cfg(test)]
mod tests {
    use super::super::tree::tree;
    use super::check;

    fn cycles(files: &[(&str, &str)]) -> Vec<String> {
        let owned: Vec<(String, &str)> =
            files.iter().map(|(name, text)| (format!("crates/demo/src/{name}"), *text)).collect();
        let files: Vec<(&str, &str)> = owned.iter().map(|(p, t)| (p.as_str(), *t)).collect();
        check(&tree(&files)).into_iter().map(|found| found.to_string()).collect()
    }

    #[test]
    fn a_cycle_is_printed() {
        let found = cycles(&[
            ("a.rs", "use crate::b::B;"),
            ("b.rs", "\nfn x() { super::c::y() }"),
            ("c/mod.rs", "use crate::{a::A, d};"),
            ("d.rs", ""),
        ]);
        assert_eq!(found.len(), 1);
        let cycle = "crates/demo/src/a.rs:1 → crates/demo/src/b.rs, \
                    crates/demo/src/b.rs:2 → crates/demo/src/c/mod.rs, \
                    crates/demo/src/c/mod.rs:1 → crates/demo/src/a.rs";
        assert!(found[0].contains(cycle), "{found:?}");
    }

    #[test]
    fn a_parent_and_its_child_may_not_import_each_other() {
        let child = ("raft/elect.rs", "use super::Raft;");
        assert_eq!(cycles(&[("raft/mod.rs", "mod elect; use elect::Vote;"), child]).len(), 1);
        assert_eq!(cycles(&[("raft/mod.rs", "mod elect; fn a() { elect::b() }"), child]).len(), 0);
    }

    #[test]
    fn imports_in_tests_are_ignored() {
        let tests = "#[cfg(test)]\nmod tests { use crate::a::A; use super::*; }";
        assert_eq!(cycles(&[("a.rs", "use crate::b::B;"), ("b.rs", tests)]).len(), 0);
    }

    #[test]
    fn a_path_through_an_imported_module_is_followed() {
        let a = ("x/a.rs", "use crate::x; fn f() { x::b::g() }");
        assert_eq!(cycles(&[("x/mod.rs", ""), a, ("x/b.rs", "use super::a::f;")]).len(), 1);
    }

    #[test]
    fn a_module_cycle_is_reported_even_without_a_file_cycle() {
        let a = ("x/a.rs", "use crate::y::d::D;");
        let c = ("y/c.rs", "use crate::x::b::B;");
        assert!(cycles(&[a, ("x/b.rs", ""), c, ("y/d.rs", "")])[0].contains("between modules"));
    }

    #[test]
    fn acyclic_imports_are_not_reported() {
        let files = [("lib.rs", "pub use a::A;"), ("a.rs", "use crate::b::B;"), ("b.rs", "")];
        assert_eq!(cycles(&files).len(), 0);
    }
}
