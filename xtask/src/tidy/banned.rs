//! Rejects banned names, macros and features, depending on the crate.

use super::tree::{RepoTree, SourceFile};
use super::{Diagnostic, PURE_CRATES};
use crate::metadata::CargoMetadata;

/// Refused in the pure crates, tests apart: the name, the reason.
const PURE: &[(&str, &str)] = &[
    ("std::", "use core or alloc: a pure crate has no clock, socket, disk or thread"),
    ("extern crate std", "a pure crate has no clock, socket, disk or thread"),
    ("HashMap", "its order differs between runs; use BTreeMap"),
    ("HashSet", "its order differs between runs; use BTreeSet"),
    ("f32", "use integers, so that a seed means the same on every machine"),
    ("f64", "use integers, so that a seed means the same on every machine"),
    ("SystemTime", "time is an argument: base::Time"),
    ("Instant", "time is an argument: base::Time"),
    ("thread", "a pure crate is stepped; threads belong to server"),
    ("unsafe", "no crate needs it"),
];

/// Refused in every source file, tests apart.
const EVERYWHERE: &[(&str, &str)] = &[
    ("todo!", "finish it, or leave it out and say so in ARCHITECTURE.md"),
    ("unimplemented!", "finish it, or leave it out and say so in ARCHITECTURE.md"),
    ("dbg!", "a trace for one afternoon; log where you handle"),
];

/// Rejected in shipped code: these macros panic on a closed pipe or a full disk.
const PRINTS: &[(&str, &str)] = &[
    ("println!", "write to a writer that was passed in, and handle the error"),
    ("print!", "write to a writer that was passed in, and handle the error"),
    ("eprintln!", "it panics if stderr is closed or its disk full; log it, or use cli's note!"),
    ("eprint!", "it panics if stderr is closed or its disk full; log it, or use cli's note!"),
];

/// Development tools, which may use those macros.
const TOOLS: &[&str] = &["xtask", "bench", "cores", "rings", "protoc"];

/// Refused in every Rust file, tests too.
const IGNORED: &str = "#[ignore";

/// The attribute that the root of a pure crate must have.
const HEAD: &str = "#![cfg_attr(not(test), no_std)]";

/// Checks the sources for banned names and the crates for their required attributes and lints.
pub(super) fn check(tree: &RepoTree) -> Vec<Diagnostic> {
    let mut found: Vec<Diagnostic> = tree.sources().flat_map(|source| calls(&source)).collect();
    found.extend(tree.sources().filter_map(|source| head(&source)));
    found.extend(tree.files.iter().flat_map(|file| ignored(&file.path, &file.text)));
    found.extend(tree.files.iter().filter_map(|file| lints(&file.path, &file.text)));
    found
}

fn calls(source: &SourceFile<'_>) -> Vec<Diagnostic> {
    let mut bans: Vec<&(&str, &str)> = EVERYWHERE.iter().collect();
    if PURE_CRATES.contains(&source.crate_name) {
        bans.extend(PURE);
    }
    if !TOOLS.contains(&source.crate_name) {
        bans.extend(PRINTS);
    }
    let mut found = Vec::new();
    for (number, line) in source.file.code.lines().enumerate() {
        for (name, why) in bans.iter().filter(|(name, _)| has_word(line, name)) {
            let message = format!("`{name}` is banned here: {why}");
            found.push(Diagnostic::fault(&source.file.path, number + 1, "banned", message));
        }
    }
    found
}

fn head(source: &SourceFile<'_>) -> Option<Diagnostic> {
    let crate_head = source.module.is_empty() && PURE_CRATES.contains(&source.crate_name);
    let message = || format!("the head of a pure crate says `{HEAD}`");
    (crate_head && !source.file.text.lines().any(|line| line == HEAD))
        .then(|| Diagnostic::fault(&source.file.path, 1, "banned", message()))
}

fn ignored(path: &str, text: &str) -> Vec<Diagnostic> {
    if !path.ends_with(".rs") {
        return Vec::new();
    }
    let masked = super::mask::code(text);
    let lines = masked.lines().enumerate().filter(|(_, line)| line.contains(IGNORED));
    let message = "a test runs or is removed: no ignored tests";
    lines.map(|(at, _)| Diagnostic::fault(path, at + 1, "banned", message.to_string())).collect()
}

/// Every crate takes the lints of the workspace, `unsafe_code = "forbid"` among them.
fn lints(path: &str, text: &str) -> Option<Diagnostic> {
    let manifest = path.ends_with("/Cargo.toml") && text.contains("[package]");
    let message =
        || "`[lints] workspace = true` is missing: no crate is outside the fence".to_string();
    (manifest && !text.contains("[lints]\nworkspace = true"))
        .then(|| Diagnostic::fault(path, 1, "banned", message()))
}

/// No manifest may build the deliberate bugs in.
pub(super) fn features(metadata: &CargoMetadata) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for package in metadata.packages.iter().filter(|package| package.member) {
        let asked = package.dependencies.iter().flat_map(|dependency| &dependency.features);
        let given = package.features.iter().filter(|(name, _)| name != MUTANTS);
        let turned_on = asked
            .chain(given.flat_map(|(_, on)| on))
            .any(|feature| feature == MUTANTS || feature.ends_with(&format!("/{MUTANTS}")));
        if turned_on {
            let message = format!("the feature `{MUTANTS}` is for `cargo xtask {MUTANTS}` alone");
            let path = format!("crates/{}/Cargo.toml", package.name);
            found.push(Diagnostic::fault(&path, 1, "banned", message));
        }
    }
    found
}

const MUTANTS: &str = "mutants";

/// Whether `word` occurs in the line as a whole word.
fn has_word(line: &str, word: &str) -> bool {
    let joined = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    line.match_indices(word).any(|(at, _)| {
        let before = line.get(..at).and_then(|text| text.chars().next_back());
        let after = line.get(at + word.len()..).and_then(|text| text.chars().next());
        let open_end = !word.ends_with(|c: char| c.is_alphanumeric());
        !joined(before) && (open_end || !joined(after))
    })
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;
    use super::{HEAD, check, features};
    use crate::metadata::{CargoMetadata, Dependency, Package};

    fn count(path: &str, text: &str) -> usize {
        check(&tree(&[(path, text)])).len()
    }

    #[test]
    fn a_pure_room_reaches_nothing_real() {
        let pure = "crates/kv/src/machine.rs";
        for bad in [
            "use std::fs;",
            "let m: HashMap<u8, u8>;",
            "let x = 1 as f64;",
            "Instant::now()",
            "unsafe { x }",
            "core::thread::x()",
        ] {
            assert_eq!(count(pure, bad), 1, "{bad}");
            assert_eq!(count(pure, &format!("#[cfg(test)]\nmod tests {{ {bad} }}")), 0, "{bad}");
            assert_eq!(count(pure, &format!("// {bad}\nconst A: &str = {bad:?};")), 0, "{bad}");
        }
        assert_eq!(count(pure, "use core::fmt; struct InstantLike; fn std_like() {}"), 0);
        assert_eq!(count("crates/server/src/os/disk.rs", "use std::fs;"), 0);
    }

    #[test]
    fn unfinished_code_is_refused_everywhere() {
        assert_eq!(count("crates/server/src/a.rs", "fn a() { todo!() }"), 1);
        assert_eq!(count("crates/cli/src/a.rs", "fn a() { unimplemented!() }"), 1);
        assert_eq!(count("xtask/src/a.rs", "fn a() { dbg!(1); }"), 1);
        assert_eq!(count("crates/server/tests/a.rs", "#[ignore = \"slow\"]\nfn a() {}"), 1);
        assert_eq!(count("crates/server/tests/a.rs", "// #[ignore]\nfn a() {}"), 0);
    }

    #[test]
    fn what_users_run_does_not_end_because_it_cannot_print() {
        assert_eq!(count("crates/server/src/a.rs", "println!(\"a\")"), 1);
        assert_eq!(count("crates/cli/src/a.rs", "eprintln!(\"a\")"), 1);
        assert_eq!(count("crates/cli/src/a.rs", "note!(\"a\")"), 0);
        assert_eq!(count("xtask/src/a.rs", "println!(\"a\")"), 0);
    }

    #[test]
    fn a_pure_room_has_its_head() {
        assert_eq!(count("crates/kv/src/lib.rs", "//! Kv.\n"), 1);
        assert_eq!(count("crates/kv/src/lib.rs", &format!("//! Kv.\n{HEAD}\n")), 0);
        assert_eq!(count("crates/server/src/lib.rs", "//! Server.\n"), 0);
    }

    #[test]
    fn a_manifest_takes_the_lints() {
        assert_eq!(count("crates/kv/Cargo.toml", "[package]\n"), 1);
        assert_eq!(count("crates/kv/Cargo.toml", "[package]\n[lints]\nworkspace = true\n"), 0);
    }

    #[test]
    fn no_manifest_builds_the_mutants() {
        let asks = |features: &[&str], own: (&str, &[&str])| {
            let owned = |all: &[&str]| all.iter().map(ToString::to_string).collect::<Vec<_>>();
            let dependency = Dependency { features: owned(features), ..Dependency::default() };
            let package = Package {
                member: true,
                dependencies: vec![dependency],
                features: vec![(own.0.to_string(), owned(own.1))],
                ..Package::default()
            };
            super::features(&CargoMetadata { packages: vec![package], ..CargoMetadata::default() })
                .len()
        };
        assert_eq!(asks(&["mutants"], ("a", &[])), 1);
        assert_eq!(asks(&[], ("default", &["base/mutants"])), 1);
        assert_eq!(asks(&["std"], ("mutants", &["base/mutants"])), 0);
        assert!(features(&CargoMetadata::default()).is_empty());
    }
}
