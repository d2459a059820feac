//! Measures the impact of slow network links and disks, by running the scenarios in
//! `crates/cli/tests/suite/links` against both systems.

use crate::harness::setup::Setup;
use xtask::{Result, shell};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Comma-separated list of scenarios: narrow, narrow-stall, thin-stall, lost-200, lost-500,
    /// lost-1000, lost-1500, jump, bytes-2, bytes-100, bytes-300, reads-30, reads-100, reads-300,
    /// reads-500, reads-jitter, catch-up, catch-up-load, forgotten, cut, hung-disk
    #[arg(default_value = "all")]
    scenes: String,
    /// Comma-separated list of systems: raft, paxos, zab, etcd
    #[arg(long, value_name = "SYSTEMS", default_value = "raft,etcd")]
    of: String,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let trimaran = setup.trimaran()?;
    let etcd = setup.etcd()?;
    let env = [
        ("TRIMARAN_LINKS", &*format!("{} {}", args.scenes, args.of)),
        ("TRIMARAN_PROGRAM", &trimaran.to_string_lossy()),
        ("TRIMARAN_ETCD", &etcd.to_string_lossy()),
    ];
    shell::run(&env, "cargo test --locked --test suite links::benchmark -- --ignored --nocapture")
}
