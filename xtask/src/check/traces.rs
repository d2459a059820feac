//! Checks that a seed produces the same simulation in optimised and unoptimised builds.

use std::process::Command;
use xtask::{Result, shell};

/// The extent of the comparison.
#[derive(Clone, Copy)]
pub(super) enum Size {
    /// A few seeds, reusing the builds from the test run.
    Short,
    /// Enough seeds to cover every theme, using the release build.
    Full,
}

/// Compares the traces of a debug build and an optimised build. The simulator must already be built
/// with the `checked` profile.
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
    if is_same {
        Ok(())
    } else {
        Err("the debug and optimised builds produced different traces".into())
    }
}

/// Runs the seeds with the simulator binary from the `build` subdirectory of the target directory,
/// and returns the combined trace hash.
fn trace(build: &str, seeds: &str) -> Result<String> {
    let mut sim = Command::new(shell::target()?.join(build).join("sim"));
    let output = String::from_utf8(sim.args(["--seeds", seeds]).output()?.stdout)?;
    let trace = output.lines().find_map(|line| line.strip_prefix("trace "));
    let trace =
        trace.ok_or(format!("no trace hash found in the simulator output:\n{output}"))?.trim();
    println!("traces: seeds {seeds}, {build}: {trace}");
    Ok(trace.into())
}
