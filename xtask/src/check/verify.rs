//! Implements `cargo xtask verify`, which runs read-only checks, and `cargo xtask fix`, which
//! applies automatic fixes.

use super::platforms;
use crate::tidy;
use std::time::Instant;
use xtask::{Result, shell};

type Step = (&'static str, fn() -> Result);

/// The verification steps, ordered from fastest to slowest in order to fail early.
const STEPS: &[Step] = &[
    ("format", || shell::run(&[], "cargo fmt --all --check")),
    ("tidy", tidy::run),
    ("deny", deny),
    ("clippy", || {
        shell::run(&[], "cargo clippy --locked --workspace --all-targets -- -D warnings")
    }),
    ("rustdoc", || {
        shell::run(&[("RUSTDOCFLAGS", "-D warnings")], "cargo doc --locked --workspace --no-deps")
    }),
    ("macos", platforms::type_check_macos),
    ("tests", || shell::run(&[], "cargo test --locked --workspace")),
];

/// Runs the named steps, or all steps if `names` is empty. Stops at the first failure.
pub(crate) fn run(names: &[&str]) -> Result {
    let known: Vec<&str> = STEPS.iter().map(|(name, _)| *name).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(name)) {
        return Err(format!("unknown step `{name}`; expected one of: {}", known.join(", ")).into());
    }
    for (name, step) in STEPS.iter().filter(|(name, _)| names.is_empty() || names.contains(name)) {
        let start = Instant::now();
        step()
            .map_err(|error| format!("{error}\nto rerun this step: cargo xtask verify {name}"))?;
        println!("verify: {name} finished in {:.1?}", start.elapsed());
    }
    Ok(())
}

/// Checks the dependencies against `deny.toml`. Advisories are skipped because they require network
/// access.
fn deny() -> Result {
    let missing = "cargo-deny is not installed\n  try: cargo install --locked cargo-deny";
    shell::output("cargo deny --version").map_err(|_| missing)?;
    shell::run(&[], "cargo deny --locked check licenses bans sources")
}

/// Applies lint fixes and formatting, and regenerates the transcripts and reference pages. Lint
/// fixes run first because their edits need to be formatted.
pub(crate) fn fix() -> Result {
    shell::run(&[], "cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged")?;
    shell::run(&[], "cargo fmt --all")?;
    shell::run(
        &[("UPDATE_TRANSCRIPTS", "1")],
        "cargo test -p consensus --test suite transcripts::",
    )?;
    shell::run(&[("UPDATE_TRANSCRIPTS", "1")], "cargo test -p startup --lib transcripts::")?;
    shell::run(&[("UPDATE_REFERENCE", "1")], "cargo test -p api -p cli -p flags --lib reference")?;
    println!("fix: done; review the diff before committing");
    Ok(())
}
