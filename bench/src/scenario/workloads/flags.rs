//! The flags of `bench workloads`, and the load that they describe.

use super::side::Side;
use crate::harness::cluster::System;
use crate::harness::setup::{LoadFlags, Subject};
use crate::load::plan::{Plan, To};
use clap::value_parser;
use std::path::PathBuf;
use xtask::Result;

/// The duration of a run unless `--seconds` is given.
const SECONDS: u64 = 5;
/// The keys of the rows with large values.
const LARGE_KEYS: u64 = 200;

#[derive(clap::Args)]
pub(super) struct Flags {
    /// Number of runs of each system for a row
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=100))]
    pub(super) pairs: u64,
    /// Measure only one system
    #[arg(long, value_enum, value_name = "SYSTEM")]
    pub(super) only: Option<Subject>,
    /// Compare with this other build of Trimaran instead of the peers
    #[arg(long, value_name = "PROGRAM")]
    pub(super) baseline: Option<PathBuf>,
    /// The members that receive requests
    #[arg(long, value_enum, default_value = "leader")]
    to: To,
    /// Seconds of load before each run
    #[arg(long, default_value_t = 1)]
    pub(super) warmup: u64,
    /// Size of a large value
    #[arg(long, value_name = "BYTES", default_value_t = 100_000)]
    large_size: u64,
    /// Operations per second of `put` and `get` [default: closed loop], `watch-keys` and `consul-blocking` [default: 500]
    #[arg(long)]
    pub(super) rate: Option<u64>,
    /// Compact the history at this interval during `put`, as a long run needs [default: never]
    #[arg(long, value_name = "SECONDS", value_parser = value_parser!(u64).range(1..))]
    pub(super) compact_every: Option<u64>,
    #[command(flatten)]
    load: LoadFlags,
    #[command(flatten)]
    pub(super) zookeeper: ZookeeperFlags,
    #[command(flatten)]
    pub(super) consul: ConsulFlags,
}

#[derive(clap::Args)]
#[command(next_help_heading = "Compared with ZooKeeper")]
pub(super) struct ZookeeperFlags {
    /// Seconds of load in which Java compiles ZooKeeper, before the first row
    #[arg(long, value_name = "SECONDS", default_value_t = 32)]
    pub(super) jit: u64,
    /// ZooKeeper's tickTime; it detects a frozen leader after five ticks
    #[arg(long, value_name = "MS", default_value_t = 2000)]
    pub(super) tick: u32,
    /// Further options for Java, which override the built-in ones
    #[arg(long, value_name = "OPTIONS", default_value = "", allow_hyphen_values = true)]
    pub(super) java: String,
    /// Znodes of `zk-memory`
    #[arg(long, default_value_t = 1_000_000)]
    pub(super) znodes: u64,
    /// Watches of `zk-memory`, each on another znode
    #[arg(long, default_value_t = 100_000)]
    pub(super) watches: u64,
    /// Sessions of `zk-memory`, each with its own connection
    #[arg(long, default_value_t = 10_000)]
    pub(super) sessions: u64,
}

#[derive(clap::Args)]
#[command(next_help_heading = "Compared with Consul")]
pub(super) struct ConsulFlags {
    /// Queries of `consul-blocking`, each with its own key and connection
    #[arg(long, default_value_t = 10_000)]
    pub(super) queries: u64,
    /// Instances of `consul-dns`; each service has ten
    #[arg(long, default_value_t = 5000)]
    pub(super) instances: u64,
    /// Queries in flight in `consul-dns`; many more overflow a socket's buffer
    #[arg(long, default_value_t = 64)]
    pub(super) resolvers: u64,
}

impl Flags {
    pub(super) fn subjects(&self) -> Vec<Subject> {
        Subject::selected(self.only)
    }

    /// The build of Trimaran that plays this part, or `None` for the real peer.
    pub(super) fn build(&self, subject: Subject) -> Option<System<'_>> {
        subject.pick([Some(System::Trimaran), self.baseline.as_deref().map(System::Baseline)])
    }

    pub(super) fn seconds(&self) -> u64 {
        self.load.seconds.unwrap_or(SECONDS)
    }

    /// The plan for a side's listener, with the user's flags and then those of the row.
    pub(super) fn plan(&self, side: &Side, listener: usize, row: &str) -> Result<Plan> {
        let mut plan = Plan::from_args(&format!("{} {row}", self.defaults()))?;
        plan.pids = side.cluster.pids();
        plan.endpoints = match self.to {
            To::All => side.addresses(listener),
            To::Leader => vec![side.leader()?.address(listener)],
        };
        Ok(plan)
    }

    fn defaults(&self) -> String {
        self.load.over(&format!("put --seconds {SECONDS} --warmup {}", self.warmup))
    }

    /// `--keys` divided by `divisor`, so that one flag scales all rows. It is a multiple of 100, for whole batches.
    pub(super) fn keys(&self, divisor: u64) -> Result<u64> {
        Ok(Plan::from_args(&self.defaults())?.keys.div_ceil(divisor).next_multiple_of(100))
    }

    /// The flags of a row with large values.
    pub(super) fn large(&self) -> String {
        format!("--clients 16 --conns 16 --keys {LARGE_KEYS} --val-size {}", self.large_size)
    }

    /// The flags of a row that lists keys.
    pub(super) fn list(&self) -> Result<String> {
        Ok(format!("--clients 4 --conns 4 --keys {}", self.keys(10)?))
    }

    /// The flag of a row that always writes at a fixed rate.
    pub(super) fn paced(&self) -> String {
        format!("--rate {}", self.rate.unwrap_or(500))
    }
}
