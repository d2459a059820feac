//! Defines the arguments of the lease, membership, maintenance and benchmark commands.

use clap::{Args, Subcommand, value_parser};
use std::ffi::OsString;
use std::path::PathBuf;

/// `lease`.
#[derive(Subcommand, Debug)]
pub(crate) enum LeaseVerb {
    /// A new lease that lives TTL seconds
    Grant(LeaseArgs),
    /// End a lease; the keys that hang on it are deleted
    Revoke(LeaseArgs),
    /// What is left of a lease
    Timetolive(TimeToLiveArgs),
    /// Every lease that lives
    List,
    /// Renew a lease until it is gone
    KeepAlive(KeepAliveArgs),
}

/// Words that are counted by the verb itself, in etcdctl's words.
#[derive(Args, Debug)]
pub(crate) struct LeaseArgs {
    #[arg(value_name = "TTL|ID", allow_negative_numbers = true)]
    pub(crate) words: Vec<String>,
}

/// `lease timetolive`.
#[derive(Args, Debug)]
pub(crate) struct TimeToLiveArgs {
    /// The lease, as a hexadecimal number
    #[arg(value_name = "ID")]
    pub(crate) words: Vec<String>,
    /// List the keys that hang on it
    #[arg(long)]
    pub(crate) keys: bool,
}

/// `lease keep-alive`.
#[derive(Args, Debug)]
pub(crate) struct KeepAliveArgs {
    /// The lease, as a hexadecimal number
    #[arg(value_name = "ID")]
    pub(crate) words: Vec<String>,
    /// Renew it once and return
    #[arg(long)]
    pub(crate) once: bool,
}

/// `compaction`.
#[derive(Args, Debug)]
pub(crate) struct CompactionArgs {
    /// The oldest revision that stays readable
    #[arg(value_name = "REVISION", allow_negative_numbers = true)]
    pub(crate) words: Vec<String>,
    /// Return only when the room is free again
    #[arg(long)]
    pub(crate) physical: bool,
}

/// `alarm`.
#[derive(Subcommand, Debug)]
pub(crate) enum AlarmVerb {
    /// The alarms that are raised
    List,
    /// Call every alarm off
    Disarm,
}

/// `move-leader`.
#[derive(Args, Debug)]
pub(crate) struct MoveLeaderArgs {
    /// The member that shall lead, by its id or its name
    #[arg(value_name = "MEMBER")]
    pub(crate) words: Vec<String>,
}

/// `status`.
#[derive(Args, Debug)]
pub(crate) struct ClusterStatusArgs {
    /// Wait until all is well, and say what that waits for
    #[arg(long)]
    pub(crate) wait: bool,
}

/// `doctor`.
#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// Look at this machine instead: can it be a node with its data there?
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
}

/// `endpoint`.
#[derive(Args, Debug)]
pub(crate) struct EndpointArgs {
    /// Every member of the cluster, not only those of --endpoints
    #[arg(long, global = true)]
    pub(crate) cluster: bool,
    #[command(subcommand)]
    pub(crate) verb: EndpointVerb,
}

/// `endpoint …`.
#[derive(Subcommand, Debug)]
pub(crate) enum EndpointVerb {
    /// Version, size, leader, term and index of each member
    Status(StatusArgs),
    /// Whether each member commits
    Health,
    /// A sum over the history of each member
    Hashkv(HashKvArgs),
}

/// `endpoint status`.
#[derive(Args, Debug)]
pub(crate) struct StatusArgs {
    /// Also the protocol that each speaks: raft, paxos or zab
    #[arg(long)]
    pub(crate) protocol: bool,
}

/// `endpoint hashkv`.
#[derive(Args, Debug)]
pub(crate) struct HashKvArgs {
    /// Up to this revision; 0 is the newest
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
}

/// `defrag`.
#[derive(Args, Debug)]
pub(crate) struct DefragArgs {
    /// Every member of the cluster, not only those of --endpoints
    #[arg(long)]
    pub(crate) cluster: bool,
}

/// `member`.
#[derive(Subcommand, Debug)]
pub(crate) enum MemberVerb {
    /// The members of the cluster
    List(Ignored),
    /// Let a node in; it has to be started then
    #[command(before_help = "Examples:
  trimaran member add n4 --peer-urls http://10.0.0.4:2380
  trimaran server --name n4 --join 10.0.0.1:2379      does this by itself")]
    Add(MemberAddArgs),
    /// Let a member go, for good
    #[command(before_help = "Examples:
  trimaran member remove n3
  trimaran member remove 8e9e05c52164694d

  One that holds shards gives them up first: others get copies before it goes. `trimaran node undrain`
  calls that off. One that does not answer goes at once.")]
    Remove(MemberArgs),
    /// Other nodes reach a member elsewhere
    #[command(before_help = "Examples:
  trimaran member update n3 --peer-urls http://10.0.0.7:2380")]
    Update(MemberUpdateArgs),
    /// Give a learner a vote
    #[command(before_help = "Examples:
  trimaran member promote n4")]
    Promote(MemberArgs),
}

/// `member add`.
#[derive(Args, Debug)]
pub(crate) struct MemberAddArgs {
    #[arg(value_name = "NAME")]
    pub(crate) words: Vec<String>,
    /// Where the other nodes reach it
    #[arg(long, value_name = "URL,…", value_delimiter = ',', overrides_with = "peer_urls")]
    pub(crate) peer_urls: Vec<String>,
    /// It gets what is written, and no vote until it is promoted
    #[arg(long)]
    pub(crate) learner: bool,
}

/// `member remove` and `member promote`.
#[derive(Args, Debug)]
pub(crate) struct MemberArgs {
    /// Its id, as a hexadecimal number, or its name
    #[arg(value_name = "MEMBER")]
    pub(crate) words: Vec<String>,
}

/// `member update`.
#[derive(Args, Debug)]
pub(crate) struct MemberUpdateArgs {
    /// Its id, as a hexadecimal number, or its name
    #[arg(value_name = "MEMBER")]
    pub(crate) words: Vec<String>,
    /// Where the other nodes reach it from now on
    #[arg(long, value_name = "URL,…", value_delimiter = ',', overrides_with = "peer_urls")]
    pub(crate) peer_urls: Vec<String>,
}

/// Words that etcdctl takes and does not read.
#[derive(Args, Debug)]
pub(crate) struct Ignored {
    #[arg(hide = true)]
    pub(crate) words: Vec<OsString>,
}

/// `check`.
#[derive(Subcommand, Debug)]
pub(crate) enum CheckVerb {
    /// Whether the cluster bears a steady load of puts
    Perf(CheckPerfArgs),
}

/// `check perf`.
#[derive(Args, Debug)]
pub(crate) struct CheckPerfArgs {
    /// s(mall): 150 puts/s, m(edium): 1000, l(arge): 8000, xl(arge): 15000
    #[arg(long, default_value = "s")]
    pub(crate) load: String,
    /// What the keys that are written begin with; they are deleted afterwards
    #[arg(long, default_value = "/etcdctl-check-perf/")]
    pub(crate) prefix: String,
    /// Drop the history when it is done
    #[arg(long)]
    pub(crate) auto_compact: bool,
    /// Give unused room back when it is done
    #[arg(long)]
    pub(crate) auto_defrag: bool,
    /// How long (not in etcdctl)
    #[arg(long, default_value_t = 60)]
    pub(crate) seconds: u64,
}

/// `bench`.
#[derive(Subcommand, Debug)]
pub(crate) enum BenchVerb {
    /// Write keys
    Put(BenchArgs),
    /// Write some keys, then measure how they are read
    Get {
        #[command(flatten)]
        load: BenchArgs,
        /// Read each member's own state, which may be a little old
        #[arg(long)]
        serializable: bool,
    },
}

/// The load of `bench`.
#[derive(Args, Debug)]
pub(crate) struct BenchArgs {
    /// So many requests are under way at once, at most
    #[arg(long, value_name = "COUNT", default_value_t = 64, value_parser = value_parser!(u64).range(1..=100_000))]
    pub(crate) clients: u64,
    /// Requests a second [default: each client asks again as soon as it is answered]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..))]
    pub(crate) rate: Option<u64>,
    /// How long
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=1_000_000))]
    pub(crate) seconds: u64,
    /// Bytes of a value
    #[arg(long, value_name = "BYTES", default_value_t = 256)]
    pub(crate) val_size: usize,
    /// The keys are bench/0000000000 and so on, so many
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = value_parser!(u64).range(1..=10_000_000_000))]
    pub(crate) keys: u64,
}
