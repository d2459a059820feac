//! Checks that a seed produces the same simulation in the debug and release builds.

use std::process::Command;
use xtask::{Result, shell};

/// Enough to include every theme.
const SEEDS: &str = "1..41";

pub(crate) fn run() -> Result {
    // The debug build of the simulator is usually there from the tests.
    let debug = trace("debug", "cargo test --quiet --workspace --no-run")?;
    let release = trace("release", "cargo build --quiet --release -p sim --bin sim")?;
    if debug == release { Ok(()) } else { Err("the builds give different runs".into()) }
}

/// Builds the simulator, runs the seeds and returns the hash of their traces.
fn trace(profile: &str, build: &str) -> Result<String> {
    shell::run(&[], build)?;
    let mut sim = Command::new(shell::target()?.join(profile).join("sim"));
    let output = String::from_utf8(sim.args(["--seeds", SEEDS]).output()?.stdout)?;
    let trace = output.lines().find_map(|line| line.strip_prefix("trace "));
    let trace = trace.ok_or(format!("the simulator printed no trace:\n{output}"))?.trim();
    println!("traces: seeds {SEEDS}, {profile}: {trace}");
    Ok(trace.into())
}
