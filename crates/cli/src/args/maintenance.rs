//! Defines the arguments of the maintenance and benchmark commands.

use clap::{Args, Subcommand, value_parser};
use flags::value;
use std::ffi::OsString;
use std::path::PathBuf;

/// `alarm`.
#[derive(Subcommand, Debug)]
pub(crate) enum AlarmCommand {
    /// List all active alarms
    #[command(alias = "ls")]
    List,
    /// Disarm all alarms
    Disarm,
}

/// `upgrade`.
#[derive(Subcommand, Debug)]
pub(crate) enum UpgradeCommand {
    /// Show the cluster version, and the versions that each member supports
    Status,
    /// Raise the cluster version, after all members were restarted with a new release
    ///
    /// This enables what the release adds. It cannot be undone: the previous release no longer starts.
    Finish,
}

/// `status`.
#[derive(Args, Debug)]
pub(crate) struct ClusterStatusArgs {
    /// Wait until the cluster is healthy, and print the remaining problems meanwhile
    #[arg(long)]
    pub(crate) wait: bool,
}

/// `doctor`.
#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// Check whether this machine and directory suit a node, instead of checking a cluster
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Read all values, and list the keyspace and key of each that no member can read
    #[arg(long, conflicts_with_all = ["data_dir", "start_line"])]
    pub(crate) lost_keys: bool,
    /// Make a dry run of this start line of Trimaran, etcd, ZooKeeper or Consul, instead of checking a cluster
    #[arg(last = true, value_name = "START_LINE", conflicts_with = "data_dir")]
    pub(crate) start_line: Vec<std::ffi::OsString>,
}

/// `endpoint`.
#[derive(Args, Debug)]
pub(crate) struct EndpointArgs {
    /// Use all members of the cluster instead of --endpoints
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) cluster: Option<String>,
    #[command(subcommand)]
    pub(crate) command: EndpointCommand,
}

/// `endpoint …`.
#[derive(Subcommand, Debug)]
pub(crate) enum EndpointCommand {
    /// Show the version, data size, leader, term and index of each endpoint
    Status {
        /// Also show the consensus protocol: raft, paxos or zab
        #[arg(long)]
        protocol: bool,
    },
    /// Check that each endpoint serves a linearizable read and has no alarm
    Health,
    /// Print a hash of the key history of each endpoint
    Hashkv {
        /// Hash up to this revision; 0 means the latest
        #[arg(long, default_value_t = 0, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
        rev: i64,
    },
}

/// `defrag`.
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

/// `check`.
#[derive(Subcommand, Debug)]
pub(crate) enum CheckCommand {
    /// Check that the cluster sustains a steady rate of puts
    Perf(CheckPerfArgs),
    /// Measure how much memory the first endpoint needs for a number of keys
    Datascale(CheckDatascaleArgs),
}

/// `check perf`.
#[derive(Args, Debug)]
pub(crate) struct CheckPerfArgs {
    /// Puts per second: s (150), m (1,000), l (8,000) or xl (15,000)
    #[arg(long, default_value = "s")]
    pub(crate) load: String,
    /// Prefix of the test keys, which are deleted afterwards
    #[arg(long, default_value = "/etcdctl-check-perf/")]
    pub(crate) prefix: String,
    #[command(flatten)]
    pub(crate) cleanup: CleanupArgs,
    /// Duration of the test
    #[arg(long, default_value_t = 60)]
    pub(crate) seconds: u64,
}

/// `check datascale`.
#[derive(Args, Debug)]
pub(crate) struct CheckDatascaleArgs {
    /// Number of keys, of 1 KiB each with their values: s (10,000), m (100,000), l (1,000,000) or xl (3,000,000)
    #[arg(long, default_value = "s")]
    pub(crate) load: String,
    /// Prefix of the test keys, which are deleted afterwards
    #[arg(long, default_value = "/etcdctl-check-datascale/")]
    pub(crate) prefix: String,
    #[command(flatten)]
    pub(crate) cleanup: CleanupArgs,
}

/// What `check` does after it has deleted its keys.
#[derive(Args, Debug)]
pub(crate) struct CleanupArgs {
    /// Compact the history afterwards
    #[arg(long)]
    pub(crate) auto_compact: bool,
    /// Defragment the endpoints afterwards
    #[arg(long)]
    pub(crate) auto_defrag: bool,
}

/// `bench`.
#[derive(Subcommand, Debug)]
pub(crate) enum BenchCommand {
    /// Measure puts
    Put(BenchArgs),
    /// Write the keys once, then measure gets
    Get {
        #[command(flatten)]
        load: BenchArgs,
        /// Consistency of the reads: linearizable, session, bounded=TIME or eventual, or a list such as
        /// linearizable<20ms,eventual
        #[arg(long, value_name = "LEVELS", default_value = "linearizable", value_parser = super::consistency::parse_value)]
        consistency: client::Consistency,
        /// The same as --consistency eventual
        #[arg(long, conflicts_with = "consistency")]
        serializable: bool,
    },
}

/// The load of `bench`.
#[derive(Args, Debug)]
pub(crate) struct BenchArgs {
    /// Maximum number of concurrent requests
    #[arg(long, value_name = "COUNT", default_value_t = 64, value_parser = value_parser!(u64).range(1..=100_000))]
    pub(crate) clients: u64,
    /// Requests per second; latency counts from the scheduled time [default: as fast as possible]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..))]
    pub(crate) rate: Option<u64>,
    /// Choose a node for each request: random, round-robin, least-outstanding, two-choices or nearest [default: each
    /// connection stays with one endpoint]
    #[arg(long, value_name = "NAME")]
    pub(crate) policy: Option<client::Policy>,
    /// Duration of the measurement
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=1_000_000))]
    pub(crate) seconds: u64,
    /// Size of each value
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = value::size::<usize>)]
    pub(crate) val_size: usize,
    /// Number of distinct keys, named bench/0000000000 and so on
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = value_parser!(u64).range(1..=10_000_000_000))]
    pub(crate) keys: u64,
}
