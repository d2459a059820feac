//! Reruns the tests of the protocol-dependent crates under Multi-Paxos and Zab. `cargo test` uses Raft.

use crate::test_binaries::{self, PROTOCOL};
use std::process::Command;
use xtask::{Result, shell};

const CRATES: &[&str] = &["node", "server", "cli"];

pub(crate) fn run(crates: &[&str]) -> Result {
    if let Some(name) = crates.iter().find(|name| !CRATES.contains(name)) {
        return Err(format!("unknown crate `{name}`; choose from {}", CRATES.join(", ")).into());
    }
    // A single crate would select other features of the libraries, and rebuild them.
    let binaries = test_binaries::build("cargo test --locked --workspace --tests")?;
    for protocol in ["paxos", "zab"] {
        for name in if crates.is_empty() { CRATES } else { crates } {
            let folder = shell::root().join("crates").join(name);
            for (source, binary) in binaries.iter().filter(|it| it.0.starts_with(&folder)) {
                println!("     Running {} under {protocol}", source.display());
                shell::execute(Command::new(binary).current_dir(&folder).env(PROTOCOL, protocol))?;
            }
        }
    }
    Ok(())
}
