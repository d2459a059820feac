//! Text-based checks for file headers, ignored tests, lint settings and crate registries.

use super::Diagnostic;
use super::tree::RepoFile;

pub(super) fn check(file: &RepoFile) -> Vec<Diagnostic> {
    let RepoFile { path, text, .. } = file;
    let mut found = Vec::new();
    let mut report =
        |line, message: &str| found.push(Diagnostic::error(path, line, "text", message.into()));
    let is_rust = path.ends_with(".rs") && !path.contains("/generated/");
    let header = text.lines().next().and_then(|line| line.strip_prefix("//! "));
    if is_rust && header.is_none_or(|header| header.len() < 4 || header.contains("FIXME")) {
        report(1, "file must start with a `//!` comment that describes its purpose");
    }
    let is_package = path.ends_with("/Cargo.toml") && text.contains("[package]");
    // A WebAssembly module needs `#[unsafe(no_mangle)]`, which the workspace's lints forbid.
    let is_exempt = path == "crates/verify/playground-wasm/Cargo.toml";
    if is_package && !is_exempt && !text.contains("[lints]\nworkspace = true") {
        report(1, "`[lints] workspace = true` is missing");
    }
    for (number, line) in file.lines() {
        if is_rust && line.trim_start().starts_with("#[ignore") {
            if !line.contains("= \"long") && !line.contains("= \"needs ") {
                report(
                    number,
                    "ignored tests must state a reason: `#[ignore = \"long\"]` or `\"needs \
                     TOOL\"`",
                );
            }
            if !path.contains("/tests/suite/") {
                report(
                    number,
                    "ignored tests must be in the crate's `tests/suite` directory, or CI will \
                     not run them",
                );
            }
        }
        let overrides = line.starts_with("[source") || line.starts_with("[registr");
        if (path.ends_with(".cargo/config.toml") && overrides)
            || (path.ends_with("Cargo.lock")
                && line.starts_with("source")
                && !line.ends_with("/crates.io-index\""))
        {
            report(number, "dependencies must come from crates.io");
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;

    #[test]
    fn each_text_rule_reports_a_violating_file() {
        for (path, text, count) in [
            ("a.rs", "//! Revisions.\n// #[ignore]", 0),
            ("a/tests/suite/a.rs", "//! Revisions.\n    #[ignore]", 1),
            ("a/tests/suite/a.rs", "//! Revisions.\n    #[ignore = \"long\"]", 0),
            ("a/src/a.rs", "//! Revisions.\n    #[ignore = \"needs etcd\"]", 1),
            ("a/mod.rs", "mod b;", 1),
            ("a/Cargo.toml", "[package]\n", 1),
            ("a/Cargo.toml", "[package]\n[lints]\nworkspace = true\n", 0),
            ("Cargo.lock", "source = \"registry+https://mirror.example\"", 1),
            (".cargo/config.toml", "[source.crates-io]", 1),
        ] {
            assert_eq!(super::check(&tree(&[(path, text)]).files[0]).len(), count, "{text}");
        }
    }
}
