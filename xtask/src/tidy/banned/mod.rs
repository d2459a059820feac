//! Rejects identifiers, patterns and features that the compiler and Clippy cannot ban on a
//! per-crate basis.

mod words;

use super::metadata::Package;
use super::tokens::Token;
use super::tree::{RepoTree, SourceFile};
use super::{Diagnostic, is_pure};
use std::collections::BTreeSet;
use xtask::{Result, shell};

const NO_STD: &str = "#![cfg_attr(not(test), no_std)]";
const LAYOUT_QUERIES: &[&str] = &["size_of", "size_of_val", "align_of", "align_of_val"];
const PRINTS: &[&str] = &["print", "println", "eprint", "eprintln"];
/// The development tools, which are allowed to use the print macros.
const TOOLS: &[&str] = &["xtask", "bench", "protoc"];

pub(super) fn check(tree: &RepoTree) -> Vec<Diagnostic> {
    let mut found = Vec::from_iter(tree.files.iter().flat_map(words::check));
    for source in tree.sources() {
        let file = source.file;
        let pure = is_pure(&file.path);
        let mut report =
            |line, message| found.push(Diagnostic::error(&file.path, line, "banned", message));
        if pure && source.module.is_empty() && !file.text.contains(NO_STD) {
            report(1, format!("pure crates must declare `{NO_STD}`"));
        }
        for line in linux_paths(&source) {
            report(
                line,
                "`/proc` and `/sys` exist only on Linux; move this code to the crate's \
                 `platform` module, and add a portable variant"
                    .into(),
            );
        }
        for token in type_sizes(&file.code.tokens).into_iter().filter(|_| pure) {
            let reason = "the layout of a type varies between machines and releases, so replicas \
                          could disagree; use a constant, and check it with `base::assert_cost!`";
            report(token.line, format!("`{}` is banned here: {reason}", token.text));
        }
        for (token, next) in file.code.tokens.iter().zip(file.code.tokens.iter().skip(1)) {
            let is_print = next.text == "!" && PRINTS.contains(&token.text.as_str());
            let reason = match token.text.as_str() {
                "std" if pure => "pure crates must not use clocks, sockets, disks or threads",
                // That crate only parses numbers, which gives the same result everywhere.
                "f32" | "f64" if pure && source.crate_name != "syntax" => {
                    "floating-point results can vary between machines, which breaks \
                     deterministic simulation"
                }
                _ if is_print && !TOOLS.contains(&source.crate_name) => {
                    "the macro panics on a closed pipe; use a writer and handle the error instead"
                }
                _ => continue,
            };
            report(token.line, format!("`{}` is banned here: {reason}", token.text));
        }
        for (at, token) in file.code.tokens.iter().enumerate() {
            if let Some(hint) = file.code.tokens.get(at..).and_then(packed_tuple) {
                report(token.line, hint.into());
            }
        }
    }
    found
}

/// Returns the lines of product code that name a path in `/proc` or `/sys`, unless the file is a
/// `platform` module. The tools in `crates/verify` and outside `crates` may require Linux.
fn linux_paths(source: &SourceFile<'_>) -> Vec<usize> {
    let path = &source.file.path;
    let is_product = path.starts_with("crates/") && !path.starts_with("crates/verify/");
    if !is_product || source.module.last() == Some(&"platform") {
        return Vec::new();
    }
    let names_path = |line: &str| {
        let starts = ["\"/proc/", "\"/proc\"", "\"proc/", "\"/sys/", "\"sys/"];
        !line.trim_start().starts_with("//") && starts.iter().any(|it| line.contains(it))
    };
    source.file.lines().filter(|(_, line)| names_path(line)).map(|(number, _)| number).collect()
}

/// Returns the tokens that query the layout of a type. Those in an unnamed constant are exempt,
/// because such a constant can only make assertions.
fn type_sizes(mut tokens: &[Token]) -> Vec<&Token> {
    let mut found = Vec::new();
    while let Some((token, rest)) = tokens.split_first() {
        tokens = rest;
        if token.text == "const" && rest.first().is_some_and(|it| it.text == "_") {
            tokens = skip_statement(rest);
        } else if LAYOUT_QUERIES.contains(&token.text.as_str()) {
            found.push(token);
        }
    }
    found
}

/// Returns the tokens from the first `;` that is outside all groups and blocks.
fn skip_statement(tokens: &[Token]) -> &[Token] {
    let mut depth = 0;
    let end = tokens.iter().position(|token| {
        let text = token.text.as_str();
        depth += i32::from(matches!(text, "(" | "{")) - i32::from(matches!(text, ")" | "}"));
        depth == 0 && text == ";"
    });
    end.and_then(|end| tokens.get(end..)).unwrap_or_default()
}

/// Returns a hint if `tokens` starts with a tuple that is constructed only to be destructured
/// again.
fn packed_tuple(tokens: &[Token]) -> Option<&'static str> {
    let (first, rest) = tokens.split_first()?;
    let (separator, rest) = skip_group(rest)?.split_first()?;
    let after = skip_group(rest)?;
    let is_array = rest.iter().take(rest.len() - after.len()).any(|it| it.text == ";");
    let next = after.first()?;
    match [first, separator, next].map(|it| it.text.as_str()) {
        ["let", "=", ";"] => {
            Some("use a separate `let` statement for each value instead of a tuple")
        }
        ["(" | ",", ":", "," | ")"] if !is_array => {
            Some("use a named struct or separate parameters instead of a tuple parameter")
        }
        _ => None,
    }
}

/// Skips the parenthesized group at the start of `tokens` and returns the remaining tokens.
fn skip_group(tokens: &[Token]) -> Option<&[Token]> {
    tokens.first().filter(|it| it.text == "(")?;
    let mut depth = 0;
    let end = tokens.iter().position(|token| {
        depth += i32::from(token.text == "(") - i32::from(token.text == ")");
        depth == 0
    });
    tokens.get(end? + 1..)
}

/// Checks that a manifest does not enable the `mutants` feature, which compiles in the deliberate
/// bugs.
pub(super) fn features(package: &Package) -> Option<Diagnostic> {
    package.enables.iter().find(|feature| feature.rsplit('/').next() == Some("mutants"))?;
    let message = "the `mutants` feature may only be enabled on the command line".into();
    Some(Diagnostic::error(&package.manifest, 1, "banned", message))
}

/// Checks that `cargo test --workspace` can reuse the libraries built by `cargo run`. A single
/// extra feature in one library would cause most of the workspace to be compiled twice.
pub(super) fn shared_build() -> Result<Vec<Diagnostic>> {
    const TREE: &str = "cargo tree --locked --prefix none --format {p}|{f}|";
    let program = shell::output(&format!("{TREE} --package cli --edges normal,build"))?;
    let tests = shell::output(&format!("{TREE} --workspace"))?;
    let finding = |library: &str| {
        let message = format!(
            "the tests and the binary build this library with different features: {library}; \
             enable all of the features in this file"
        );
        Diagnostic::error("Cargo.toml", 1, "shared build", message)
    };
    Ok(libraries(&program).difference(&libraries(&tests)).map(|it| finding(it)).collect())
}

/// Parses `cargo tree` output into a set of packages with their features, dropping the `(*)` marker
/// on repeated entries.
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
            ("crates/cli/src/os/a.rs", r#"const A: &str = "/proc/self";"#, 1),
            ("crates/cli/src/os/platform.rs", r#"const A: &str = "/proc/self";"#, 0),
            ("bench/src/a.rs", r#"const A: &str = "/proc/self";"#, 0),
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
    fn pure_crates_use_type_sizes_only_in_assertions() {
        let count = |path, text| check(&tree(&[(path, text)])).len();
        for (text, expected) in [
            ("const A: usize = size_of::<B>();", 1),
            ("fn a(b: &[B]) -> usize { core::mem::size_of_val(b) }", 1),
            ("fn a() { assert!(size_of::<B>() < 8); }", 1),
            ("const _: () = assert!(size_of::<[B; 2]>() < size_of::<C>());", 0),
            ("const _: () = { assert!(A); assert!(size_of::<B>() < 8); };", 0),
            ("const _: () = assert!(A); const B: usize = align_of::<C>();", 1),
            ("#[cfg(test)] mod tests { const A: usize = size_of::<B>(); }", 0),
        ] {
            assert_eq!(count("crates/pure-core/base/src/a.rs", text), expected, "{text}");
            assert_eq!(count("crates/io-host/server/src/a.rs", text), 0, "{text}");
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
