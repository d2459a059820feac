//! Reruns the tests of the protocol-dependent crates under Multi-Paxos and Zab.

use crate::Outcome;
use crate::built::{in_crate_dir, programs};
use std::process::Command;

/// The environment variable that selects the protocol of test clusters.
pub(crate) const PROTOCOL: &str = "TRIMARAN_SOAK_PROTOCOL";

/// `cargo test` uses Raft.
const OTHERS: [&str; 2] = ["paxos", "zab"];

const CRATES: [&str; 3] = ["node", "server", "cli"];

/// Reuses the build of `cargo test --workspace`. A single crate would select other library features and need a full
/// rebuild.
const BUILD: &str = "cargo test --locked --workspace --tests --no-run \
     --message-format json-render-diagnostics";

pub(crate) fn run(words: &[&str]) -> Outcome {
    if let Some(crate_name) = words.iter().find(|word| !CRATES.contains(word)) {
        return Err(format!("`{crate_name}` speaks no protocol; there are {}", CRATES.join(", ")));
    }
    let crates = if words.is_empty() { &CRATES[..] } else { words };
    let programs = programs(BUILD)?;
    for protocol in OTHERS {
        println!("protocols: {protocol}");
        for crate_name in crates {
            let folder = format!("crates/{crate_name}");
            let is_in_crate = |source: &str| source.contains(&format!("/{folder}/"));
            for (source, program) in programs.iter().filter(|(source, _)| is_in_crate(source)) {
                println!("     Running {source} under {protocol}");
                let mut command = in_crate_dir(Command::new(program), &folder);
                let status = command.env(PROTOCOL, protocol).status();
                let status = status.map_err(|why| format!("{source} does not start: {why}"))?;
                if !status.success() {
                    return Err(format!("{source} under {protocol} ended with {status}"));
                }
            }
        }
    }
    Ok(())
}
