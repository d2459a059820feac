//! Checks that a seed produces the same simulation with and without optimisation.

use std::process::Command;
use xtask::{Result, shell};

/// How much is compared.
#[derive(Clone, Copy)]
pub(super) enum Size {
    /// A few seeds, in the builds that the tests have made.
    Short,
    /// Enough seeds to include every theme, and the fully optimised build.
    Full,
}

/// Expects the simulator of the profile `checked` to be built.
pub(super) fn compare(size: Size) -> Result {
    shell::run(&[], "cargo test --quiet --locked --workspace --no-run")?;
    let (seeds, optimised) = match size {
        Size::Short => ("1..5", "checked"),
        Size::Full => {
            shell::run(&[], "cargo build --quiet --locked --release -p sim --bin sim")?;
            ("1..41", "release")
        }
    };
    let is_same = trace("debug", seeds)? == trace(optimised, seeds)?;
    if is_same { Ok(()) } else { Err("the builds give different runs".into()) }
}

/// Runs the seeds with the simulator in this folder of the target folder, and returns the hash of their traces.
fn trace(build: &str, seeds: &str) -> Result<String> {
    let mut sim = Command::new(shell::target()?.join(build).join("sim"));
    let output = String::from_utf8(sim.args(["--seeds", seeds]).output()?.stdout)?;
    let trace = output.lines().find_map(|line| line.strip_prefix("trace "));
    let trace = trace.ok_or(format!("the simulator printed no trace:\n{output}"))?.trim();
    println!("traces: seeds {seeds}, {build}: {trace}");
    Ok(trace.into())
}
