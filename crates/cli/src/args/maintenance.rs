//! Defines the arguments of the maintenance and benchmark commands.

use clap::{Args, Subcommand, value_parser};
use flags::value;
use std::ffi::OsString;
use std::path::PathBuf;

/// Subcommands of `alarm`.
#[derive(Subcommand, Debug)]
pub(crate) enum AlarmCommand {
    /// List all active alarms
    #[command(alias = "ls")]
    List,
    /// Disarm all alarms
    Disarm,
}

/// Subcommands of `upgrade`.
#[derive(Subcommand, Debug)]
pub(crate) enum UpgradeCommand {
    /// Show the cluster version, and the versions that each member supports
    Status,
    /// Raise the cluster version after all members have been restarted with a new release
    ///
    /// This enables the new release's features. It cannot be undone: members can no longer be
    /// started with the previous release.
    Finish,
}

/// Arguments of `status`.
#[derive(Args, Debug)]
pub(crate) struct ClusterStatusArgs {
    /// Wait until the cluster is healthy, printing the remaining problems while waiting
    #[arg(long)]
    pub(crate) wait: bool,
}

/// Arguments of `doctor`.
#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// Check whether this machine and directory are suitable for a member, instead of checking a
    /// cluster
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Read all values, and list the keys whose values cannot be read from any member
    #[arg(long, conflicts_with_all = ["data_dir", "command_line"])]
    pub(crate) lost_keys: bool,
    /// Validate a Trimaran, etcd, ZooKeeper or Consul server command line with a dry run, instead
    /// of checking a cluster
    #[arg(last = true, value_name = "COMMAND_LINE", conflicts_with = "data_dir")]
    pub(crate) command_line: Vec<std::ffi::OsString>,
}

/// Arguments of `endpoint`.
#[derive(Args, Debug)]
pub(crate) struct EndpointArgs {
    /// Use all members of the cluster instead of --endpoints
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) cluster: Option<String>,
    #[command(subcommand)]
    pub(crate) command: EndpointCommand,
}

/// Subcommands of `endpoint`.
#[derive(Subcommand, Debug)]
pub(crate) enum EndpointCommand {
    /// Show the version, data size, leader, term and index of each endpoint
    Status {
        /// Also show the consensus protocol: raft, paxos or zab
        #[arg(long)]
        protocol: bool,
    },
    /// Check that each endpoint can serve a linearizable read and has no active alarms
    Health,
    /// Print a hash of each endpoint's key history
    Hashkv {
        /// Hash up to this revision; 0 means the latest
        #[arg(long, default_value_t = 0, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
        rev: i64,
    },
}

/// Arguments of `defrag`.
#[derive(Args, Debug)]
pub(crate) struct DefragArgs {
    /// Use all members of the cluster instead of --endpoints
    #[arg(long)]
    pub(crate) cluster: bool,
}

/// Arguments that etcdctl accepts and ignores.
#[derive(Args, Debug)]
pub(crate) struct Ignored {
    #[arg(hide = true)]
    pub(crate) words: Vec<OsString>,
}

/// Subcommands of `check`.
#[derive(Subcommand, Debug)]
pub(crate) enum CheckCommand {
    /// Check that the cluster can sustain a steady rate of puts
    Perf(CheckPerfArgs),
    /// Measure how much memory the first endpoint uses to store a given number of keys
    Datascale(CheckDatascaleArgs),
}

/// Arguments of `check perf`.
#[derive(Args, Debug)]
pub(crate) struct CheckPerfArgs {
    /// Puts per second: s (150), m (1,000), l (8,000) or xl (15,000)
    #[arg(long, default_value = "s")]
    pub(crate) load: String,
    /// Prefix for the test keys, which are deleted afterwards
    #[arg(long, default_value = "/etcdctl-check-perf/")]
    pub(crate) prefix: String,
    #[command(flatten)]
    pub(crate) cleanup: CleanupArgs,
    /// Duration of the test in seconds
    #[arg(long, default_value_t = 60)]
    pub(crate) seconds: u64,
}

/// Arguments of `check datascale`.
#[derive(Args, Debug)]
pub(crate) struct CheckDatascaleArgs {
    /// Number of 1 KiB key-value pairs: s (10,000), m (100,000), l (1,000,000) or xl (3,000,000)
    #[arg(long, default_value = "s")]
    pub(crate) load: String,
    /// Prefix for the test keys, which are deleted afterwards
    #[arg(long, default_value = "/etcdctl-check-datascale/")]
    pub(crate) prefix: String,
    #[command(flatten)]
    pub(crate) cleanup: CleanupArgs,
}

/// Cleanup steps that `check` runs after deleting its test keys.
#[derive(Args, Debug)]
pub(crate) struct CleanupArgs {
    /// Compact the history afterwards
    #[arg(long)]
    pub(crate) auto_compact: bool,
    /// Defragment the endpoints afterwards
    #[arg(long)]
    pub(crate) auto_defrag: bool,
}

/// Subcommands of `bench`.
#[derive(Subcommand, Debug)]
pub(crate) enum BenchCommand {
    /// Benchmark writes
    Put(BenchArgs),
    /// Write the keys once, then benchmark reads
    Get {
        #[command(flatten)]
        load: BenchArgs,
        /// Read consistency: linearizable, session, bounded=TIME, eventual, or a list such as
        /// linearizable<20ms,eventual
        #[arg(long, value_name = "LEVELS", default_value = "linearizable", value_parser = super::consistency::parse_value)]
        consistency: client::Consistency,
        /// Same as --consistency eventual
        #[arg(long, conflicts_with = "consistency")]
        serializable: bool,
    },
}

/// Workload options for `bench`.
#[derive(Args, Debug)]
pub(crate) struct BenchArgs {
    /// Maximum number of concurrent requests
    #[arg(long, value_name = "COUNT", default_value_t = 64, value_parser = value_parser!(u64).range(1..=100_000))]
    pub(crate) clients: u64,
    /// Requests per second; latency is measured from each request's scheduled start time [default:
    /// as fast as possible]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..))]
    pub(crate) rate: Option<u64>,
    /// Load balancing policy: random, round-robin, least-outstanding, two-choices or nearest
    /// [default: each connection uses a fixed endpoint]
    #[arg(long, value_name = "NAME")]
    pub(crate) policy: Option<client::Policy>,
    /// Duration of the benchmark in seconds
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=1_000_000))]
    pub(crate) seconds: u64,
    /// Size of each value
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = value::size::<usize>)]
    pub(crate) val_size: usize,
    /// Number of distinct keys, named bench/0000000000 and so on
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = value_parser!(u64).range(1..=10_000_000_000))]
    pub(crate) keys: u64,
}
