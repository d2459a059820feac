//! Checks the rules of this repository and explains each violation.

mod arrows;
mod banned;
mod cycles;
mod invariants;
mod mask;
mod paths;
pub(crate) mod protos;
mod sizes;
mod tree;
mod words;

use crate::{Outcome, metadata};
use std::fmt;

/// The crates without clock, sockets, files, threads, environment or randomness.
const PURE_CRATES: &[&str] = &[
    "base",
    "consensus",
    "kv",
    "cluster",
    "journal",
    "service",
    "metadata",
    "node",
    "recovery",
    "api",
];

/// Something that a rule found.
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
    Fault,
    Warning,
}

impl Diagnostic {
    fn fault(path: &str, line: usize, rule: &'static str, message: String) -> Self {
        Self { path: path.to_string(), line, rule, message, severity: Severity::Fault }
    }

    fn warning(path: &str, line: usize, rule: &'static str, message: String) -> Self {
        Self { severity: Severity::Warning, ..Self::fault(path, line, rule, message) }
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.severity == Severity::Warning { "warning: " } else { "" };
        write!(f, "{}:{}: {mark}{}: {}", self.path, self.line, self.rule, self.message)
    }
}

/// Reads the tree once and asks every rule.
pub(crate) fn run() -> Outcome {
    let tree = tree::RepoTree::read()?;
    let metadata = metadata::read()?;
    let mut found = Vec::new();
    found.extend(arrows::manifests(&metadata));
    found.extend(arrows::imports(&tree));
    found.extend(cycles::check(&tree));
    found.extend(sizes::check(&tree));
    found.extend(banned::check(&tree));
    found.extend(banned::features(&metadata));
    found.extend(invariants::check(&tree));
    found.extend(words::check(&tree));
    found.extend(protos::check(&tree));
    found.sort();
    found.dedup();
    found.iter().for_each(|finding| println!("{finding}"));
    let faults = found.iter().filter(|finding| finding.severity == Severity::Fault).count();
    println!(
        "tidy: {} files, {faults} faults, {} warnings",
        tree.files.len(),
        found.len() - faults
    );
    if faults == 0 { Ok(()) } else { Err(format!("tidy: {faults} faults, listed above")) }
}

#[cfg(test)]
mod tests {
    use super::{Diagnostic, Severity};

    #[test]
    fn a_finding_says_where_what_and_why() {
        let fault = Diagnostic::fault("a.rs", 3, "sizes", "too long".into());
        assert_eq!(fault.to_string(), "a.rs:3: sizes: too long");
        let warning = Diagnostic::warning("a.rs", 3, "sizes", "long".into());
        assert_eq!(warning.to_string(), "a.rs:3: warning: sizes: long");
        assert_eq!(warning.severity, Severity::Warning);
    }
}
