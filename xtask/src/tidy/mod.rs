//! Checks the repository rules that the compiler and Clippy cannot enforce. This module does not
//! depend on its sibling modules.

mod arrows;
mod banned;
mod cycles;
mod invariants;
mod layout;
mod links;
mod metadata;
pub(crate) mod protos;
mod text;
mod tokens;
mod tree;

use std::fmt;
use xtask::Result;

/// Returns true if the file belongs to a pure crate, which must not use clocks, sockets, files,
/// threads, environment variables or randomness.
fn is_pure(path: &str) -> bool {
    // `proto` is exempt because its optional features use the standard library. The pure crates do
    // not enable those features.
    path.starts_with("crates/pure-") && !path.starts_with("crates/pure-models/proto/")
}

/// A rule violation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Diagnostic {
    path: String,
    line: usize,
    rule: &'static str,
    /// A description of the problem and how to fix it.
    message: String,
    severity: Severity,
}

/// The severity of a diagnostic. Only errors fail the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Error,
    Warning,
}

impl Diagnostic {
    fn error(path: &str, line: usize, rule: &'static str, message: String) -> Self {
        Self { path: path.to_string(), line, rule, message, severity: Severity::Error }
    }

    fn warning(path: &str, line: usize, rule: &'static str, message: String) -> Self {
        Self { severity: Severity::Warning, ..Self::error(path, line, rule, message) }
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.severity == Severity::Warning { "warning: " } else { "" };
        write!(f, "{}:{}: {mark}{}: {}", self.path, self.line, self.rule, self.message)
    }
}

/// Runs all checks and prints their diagnostics. Fails if there are any errors.
pub(crate) fn run() -> Result {
    let tree = tree::RepoTree::read()?;
    let packages = metadata::read()?;
    let mut found = Vec::new();
    found.extend(packages.iter().flat_map(arrows::manifest));
    found.extend(packages.iter().filter_map(banned::features));
    found.extend(tree.files.iter().flat_map(text::check));
    found.extend(arrows::groups(&packages));
    found.extend(arrows::imports(&tree));
    found.extend(banned::check(&tree));
    found.extend(cycles::check(&tree));
    found.extend(invariants::check(&tree));
    found.extend(layout::check(&tree));
    found.extend(links::check(&tree));
    found.extend(protos::check(&tree));
    found.extend(banned::shared_build()?);
    found.sort();
    found.dedup();
    found.iter().for_each(|finding| println!("{finding}"));
    let errors = found.iter().filter(|finding| finding.severity == Severity::Error).count();
    println!(
        "tidy: {} files, {errors} errors, {} warnings",
        tree.files.len(),
        found.len() - errors
    );
    if errors == 0 { Ok(()) } else { Err("tidy failed".into()) }
}
