//! Rejects the names, patterns and features that neither the compiler nor clippy can ban crate by crate.

use super::metadata::Package;
use super::tokens::Token;
use super::tree::RepoTree;
use super::{Diagnostic, is_pure};
use std::collections::BTreeSet;
use xtask::{Result, shell};

const NO_STD: &str = "#![cfg_attr(not(test), no_std)]";
const PRINTS: &[&str] = &["print", "println", "eprint", "eprintln"];
/// Development tools, which may print with those macros.
const TOOLS: &[&str] = &["xtask", "bench", "protoc"];

pub(super) fn check(tree: &RepoTree) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for source in tree.sources() {
        let file = source.file;
        let pure = is_pure(&file.path);
        let mut report =
            |line, message| found.push(Diagnostic::error(&file.path, line, "banned", message));
        if pure && source.module.is_empty() && !file.text.contains(NO_STD) {
            report(1, format!("a pure crate needs `{NO_STD}`"));
        }
        for (token, next) in file.code.tokens.iter().zip(file.code.tokens.iter().skip(1)) {
            let is_print = next.text == "!" && PRINTS.contains(&token.text.as_str());
            let reason = match token.text.as_str() {
                "std" if pure => "a pure crate has no clock, socket, disk or thread",
                "f32" | "f64" if pure => "a seed must give the same run on every machine",
                _ if is_print && !TOOLS.contains(&source.crate_name) => {
                    "it panics on a closed pipe; write to a writer and handle the error"
                }
                _ => continue,
            };
            report(token.line, format!("`{}` is banned here: {reason}", token.text));
        }
        for (at, token) in file.code.tokens.iter().enumerate() {
            if let Some(remedy) = file.code.tokens.get(at..).and_then(packed_tuple) {
                report(token.line, remedy.into());
            }
        }
    }
    found
}

/// The remedy if these tokens begin with a tuple that is only made to be taken apart.
fn packed_tuple(tokens: &[Token]) -> Option<&'static str> {
    let (first, rest) = tokens.split_first()?;
    let (separator, rest) = skip_group(rest)?.split_first()?;
    let after = skip_group(rest)?;
    let is_array = rest.iter().take(rest.len() - after.len()).any(|it| it.text == ";");
    let next = after.first()?;
    match [first, separator, next].map(|it| it.text.as_str()) {
        ["let", "=", ";"] => Some("bind one value in a statement"),
        ["(" | ",", ":", "," | ")"] if !is_array => {
            Some("take a named struct or several parameters, not a tuple")
        }
        _ => None,
    }
}

/// What follows the parentheses with which these tokens begin.
fn skip_group(tokens: &[Token]) -> Option<&[Token]> {
    tokens.first().filter(|it| it.text == "(")?;
    let mut depth = 0;
    let end = tokens.iter().position(|token| {
        depth += i32::from(token.text == "(") - i32::from(token.text == ")");
        depth == 0
    });
    tokens.get(end? + 1..)
}

/// No manifest may compile the deliberate bugs in.
pub(super) fn features(package: &Package) -> Option<Diagnostic> {
    package.enables.iter().find(|feature| feature.rsplit('/').next() == Some("mutants"))?;
    let message = "only `cargo xtask mutants` may enable the feature `mutants`".into();
    Some(Diagnostic::error(&package.manifest, 1, "banned", message))
}

/// Checks that `cargo test --workspace` can use the libraries that `cargo run` has built. One more feature in one library
/// compiles most of the workspace a second time.
pub(super) fn shared_build() -> Result<Vec<Diagnostic>> {
    const TREE: &str = "cargo tree --locked --prefix none --format {p}|{f}|";
    let program = shell::output(&format!("{TREE} --package cli --edges normal,build"))?;
    let tests = shell::output(&format!("{TREE} --workspace"))?;
    let finding = |library: &str| {
        let message = format!(
            "the tests build this library with other features than the program: {library}; give it all of them here"
        );
        Diagnostic::error("Cargo.toml", 1, "shared build", message)
    };
    Ok(libraries(&program).difference(&libraries(&tests)).map(|it| finding(it)).collect())
}

/// Each package of a tree with its features, without the mark of a repetition.
fn libraries(tree: &str) -> BTreeSet<&str> {
    tree.lines().filter_map(|line| Some(line.rsplit_once('|')?.0)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;
    use super::{NO_STD, Package, check, features};

    #[test]
    fn bans_depend_on_the_crate() {
        for (path, text, count) in [
            ("crates/pure-core/base/src/a.rs", "extern crate std;", 1),
            ("crates/pure-core/base/src/a.rs", "const X: f64 = 1.0;", 1),
            ("crates/pure-core/base/src/a.rs", "#[cfg(test)] mod tests { use std::fs; }", 0),
            ("crates/pure-core/base/src/lib.rs", "", 1),
            ("crates/pure-core/base/src/lib.rs", NO_STD, 0),
            ("crates/io-host/server/src/lib.rs", "use std::fs; mod print;", 0),
            ("crates/io-host/server/src/a.rs", "fn a() { println!() }", 1),
            ("interop/rust/src/lib.rs", "use std::fs;", 0),
            ("xtask/src/a.rs", "fn a() { println!() }", 0),
            ("xtask/src/a.rs", "fn a() { let (b, c) = (d(), e); }", 1),
            ("xtask/src/a.rs", "fn a() { let (b, c) = (d).split(); }", 0),
            ("xtask/src/a.rs", "fn a(b: B, (c, d): (C, D)) {}", 1),
            ("xtask/src/a.rs", "fn a(b: (C, D), [h, i]: [H; 2]) { e(|(f, g): (F, G)| f) }", 0),
        ] {
            assert_eq!(check(&tree(&[(path, text)])).len(), count, "{path}: {text}");
        }
    }

    #[test]
    fn no_manifest_enables_the_mutants() {
        let rejected = |it: &str| {
            features(&Package { enables: vec![it.into()], ..Package::default() }).is_some()
        };
        assert_eq!(["mutants", "base/mutants", "std"].map(rejected), [true, true, false]);
    }
}
