//! Checks the rules of this repository that the compiler and clippy cannot. It uses no other folder.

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

/// Whether the file belongs to a crate that may use no clock, socket, file, thread, environment or randomness.
fn is_pure(path: &str) -> bool {
    // The optional features of `proto` use the standard library. The pure crates need none of them.
    path.starts_with("crates/pure-") && !path.starts_with("crates/pure-models/proto/")
}

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Diagnostic {
    path: String,
    line: usize,
    rule: &'static str,
    /// What is wrong and what to do.
    message: String,
    severity: Severity,
}

/// Whether a finding fails the run.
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

/// Prints all findings, and fails if one is an error.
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
