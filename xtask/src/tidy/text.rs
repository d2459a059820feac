//! Text-based checks for file headers, ignored tests, lint settings, crate registries and the
//! width of Markdown.

use super::Diagnostic;
use super::tree::RepoFile;

/// The column at which Markdown prose is wrapped.
const PROSE_WIDTH_MAX: usize = 100;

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
    if path.ends_with(".md") {
        for number in unwrapped_lines(file) {
            report(number, &format!("wrap Markdown prose at {PROSE_WIDTH_MAX} columns"));
        }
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

/// Returns the lines of prose that are too long, and have a space at which they could be broken.
/// Code, tables, headings, images and HTML cannot be wrapped.
fn unwrapped_lines(file: &RepoFile) -> Vec<usize> {
    let mut numbers = Vec::new();
    let mut is_in_code = false;
    for (number, line) in file.lines() {
        let content = line.trim_start();
        is_in_code ^= content.starts_with("```");
        let is_prose = !is_in_code && !content.starts_with(['|', '#', '!', '<']);
        let mut outside_code_spans = content.trim_start_matches("- ").split('`').step_by(2);
        if is_prose
            && line.chars().count() > PROSE_WIDTH_MAX
            && outside_code_spans.any(|text| text.contains(' '))
        {
            numbers.push(number);
        }
    }
    numbers
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;

    #[test]
    fn only_markdown_prose_must_be_wrapped() {
        let long = "word ".repeat(30);
        let page = format!("{long}\n| {long}\n```\n{long}\n```\n`{long}`\n- {long}\n");
        assert_eq!(super::unwrapped_lines(&tree(&[("a.md", &page)]).files[0]), [1, 7]);
    }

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
