//! The flags of `bench workloads` and `bench curves`, and the load plans derived from them.

use super::side::Side;
use crate::harness::cluster::System;
use crate::harness::setup::{LoadFlags, Subject};
use crate::load::plan::{Plan, To};
use crate::load::stats::report::machine;
use clap::value_parser;
use std::path::PathBuf;
use time::OffsetDateTime;
use xtask::Result;

/// The default duration of a run, in seconds.
const SECONDS: u64 = 5;
/// The number of keys in the large-value workloads.
const LARGE_KEYS: u64 = 200;

#[derive(clap::Args)]
pub(super) struct Flags {
    /// Number of runs for each system and workload
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=100))]
    pub(super) pairs: u64,
    /// Measure only one system
    #[arg(long, value_enum, value_name = "SYSTEM")]
    pub(super) only: Option<Subject>,
    /// Compare with this other Trimaran binary instead of etcd, ZooKeeper and Consul
    #[arg(long, value_name = "PROGRAM")]
    pub(super) baseline: Option<PathBuf>,
    /// Which members to send requests to
    #[arg(long, value_enum, default_value = "leader")]
    to: To,
    /// Duration of the warm-up before each run, in seconds
    #[arg(long, default_value_t = 1)]
    pub(super) warmup: u64,
    /// Size of each value in the large-value workloads
    #[arg(long, value_name = "BYTES", default_value_t = 100_000)]
    large_size: u64,
    /// Operations per second for `put` and `get` [default: closed loop], and for `watch-keys` and
    /// `consul-blocking` [default: 500]
    #[arg(long)]
    pub(super) rate: Option<u64>,
    /// Compact the history at this interval during `put`. Required for long runs [default: never]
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
#[command(next_help_heading = "ZooKeeper options")]
pub(super) struct ZookeeperFlags {
    /// Duration of the JIT warm-up for ZooKeeper before the first workload
    #[arg(long, value_name = "SECONDS", default_value_t = 32)]
    pub(super) jit: u64,
    /// The ZooKeeper tickTime. ZooKeeper detects a paused leader after five ticks
    #[arg(long, value_name = "MS", default_value_t = 2000)]
    pub(super) tick: u32,
    /// Additional JVM options, which override the built-in ones
    #[arg(long, value_name = "OPTIONS", default_value = "", allow_hyphen_values = true)]
    pub(super) java: String,
    /// Number of znodes for `zk-memory`
    #[arg(long, default_value_t = 1_000_000)]
    pub(super) znodes: u64,
    /// Number of watches for `zk-memory`, each on a different znode
    #[arg(long, default_value_t = 100_000)]
    pub(super) watches: u64,
    /// Number of sessions for `zk-memory`, each with its own connection
    #[arg(long, default_value_t = 10_000)]
    pub(super) sessions: u64,
}

#[derive(clap::Args)]
#[command(next_help_heading = "Consul options")]
pub(super) struct ConsulFlags {
    /// Number of queries for `consul-blocking`, each with its own key and connection
    #[arg(long, default_value_t = 10_000)]
    pub(super) queries: u64,
    /// Number of service instances for `consul-dns`. Each service has ten instances
    #[arg(long, default_value_t = 5000)]
    pub(super) instances: u64,
    /// Number of queries in flight for `consul-dns`. Much higher values overflow the socket buffer
    #[arg(long, default_value_t = 64)]
    pub(super) resolvers: u64,
}

impl Flags {
    pub(super) fn subjects(&self) -> Vec<Subject> {
        Subject::selected(self.only)
    }

    /// Returns the Trimaran build to run as `subject`, or `None` to run the real etcd, ZooKeeper or
    /// Consul.
    pub(super) fn build(&self, subject: Subject) -> Option<System<'_>> {
        subject.pick([Some(System::Trimaran), self.baseline.as_deref().map(System::Baseline)])
    }

    /// Returns the lines that state the setup, machine, date and command line of a measurement.
    pub(super) fn footer(&self, command: &str) -> [String; 3] {
        let Self { pairs, compact_every, .. } = self;
        let compactions =
            compact_every.map(|every| format!(" --compact-every {every}")).unwrap_or_default();
        let seconds = self.seconds();
        let date = OffsetDateTime::now_utc().date();
        let machine = machine().unwrap_or_else(|| "unknown".into());
        [
            format!(
                "Medians of {pairs} alternating runs. Three nodes each, every write synced to disk."
            ),
            format!("The nodes and the load generator share one machine: {machine}."),
            format!(
                "Measured on {date} by: {command} --pairs {pairs} --seconds {seconds}{compactions}"
            ),
        ]
    }

    pub(super) fn seconds(&self) -> u64 {
        self.load.seconds.unwrap_or(SECONDS)
    }

    /// Builds the load plan for one of a cluster's listeners. The workload's own flags in `row`
    /// override the user's flags.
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

    /// Returns `--keys` divided by `divisor`, so that a single flag scales all workloads. The
    /// result is rounded up to a multiple of 100 to fill whole batches.
    pub(super) fn keys(&self, divisor: u64) -> Result<u64> {
        Ok(Plan::from_args(&self.defaults())?.keys.div_ceil(divisor).next_multiple_of(100))
    }

    /// Returns the load flags for large-value workloads.
    pub(super) fn large(&self) -> String {
        format!("--clients 16 --conns 16 --keys {LARGE_KEYS} --val-size {}", self.large_size)
    }

    /// Returns the load flags for list workloads.
    pub(super) fn list(&self) -> Result<String> {
        Ok(format!("--clients 4 --conns 4 --keys {}", self.keys(10)?))
    }

    /// Returns the rate flag for workloads that always write at a fixed rate.
    pub(super) fn paced(&self) -> String {
        format!("--rate {}", self.rate.unwrap_or(500))
    }
}
