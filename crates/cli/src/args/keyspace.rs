//! Defines the arguments of `keyspace`, `shard` and `events`.

use clap::{ArgGroup, Args, Subcommand, value_parser};
use flags::value;

/// `keyspace`.
#[derive(Subcommand, Debug)]
pub(crate) enum KeyspaceCommand {
    /// Create a keyspace and wait until it is ready
    Create(KeyspaceCreateArgs),
    /// List all keyspaces other than `default`
    List,
    /// Show a keyspace and its shards
    Show {
        /// Name of the keyspace
        name: String,
    },
    /// Reshard a keyspace, or change its protocol, replicas or quota
    ///
    /// For --shards, --partition and --protocol, the keyspace is copied into new shards. Reads go on, and writes wait or are
    /// refused until the copy is complete. The cluster finishes it if this command is interrupted.
    Set(KeyspaceSetArgs),
    /// Cancel the running `keyspace set`, `recover keyspace` or `recover shards`, unless it has switched to the new shards
    Cancel {
        /// Name of the keyspace
        name: String,
    },
    /// End the delay of locks that follows `recover keyspace` or `recover shards`
    ///
    /// First stop all clients that held a lock before. Otherwise two clients can hold the same lock.
    AllowLocks {
        /// Name of the keyspace
        name: String,
    },
    /// Remove a keyspace and its data
    Remove(KeyspaceRemoveArgs),
}

/// `keyspace create`.
#[derive(Args, Debug)]
pub(crate) struct KeyspaceCreateArgs {
    /// Name of the keyspace: 1 to 64 characters from a-z, 0-9, `.`, `-` and `_`
    pub(crate) name: String,
    /// Number of shards; only a single shard has etcd's exact semantics across all keys
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    pub(crate) shards: u32,
    /// Number of replicas of each shard [default: 3, and for `zookeeper` and `consul` as many as the cluster has voters; fewer while there are fewer nodes]
    #[arg(long, value_name = "COUNT")]
    pub(crate) replicas: Option<u32>,
    /// Size limit for data and history, such as 1GiB, divided evenly among the shards [default: the --quota-backend-bytes of the members]
    #[arg(long, value_name = "SIZE", value_parser = value::size::<u64>)]
    pub(crate) quota: Option<u64>,
    /// Keep keys in one shard if they are equal up to the first CHAR, or up to its COUNT-th occurrence; a CHAR at the start of a key does not count
    #[arg(long, value_name = "CHAR[:COUNT]")]
    pub(crate) partition: Option<String>,
    /// Consensus protocol of the shards [default: that of the cluster]
    #[arg(long, value_name = "NAME", value_parser = ["raft", "paxos", "zab"])]
    pub(crate) protocol: Option<String>,
}

/// `keyspace set`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("change").required(true).multiple(true), group = ArgGroup::new("shape").multiple(true))]
pub(crate) struct KeyspaceSetArgs {
    /// Name of the keyspace
    pub(crate) name: String,
    /// Number of shards
    #[arg(long, value_name = "COUNT", groups = ["change", "shape"], value_parser = value_parser!(u32).range(1..))]
    pub(crate) shards: Option<u32>,
    /// Keep keys in one shard if they are equal up to the first CHAR, or up to its COUNT-th occurrence; a CHAR at the start of a key does not count
    #[arg(long, value_name = "CHAR[:COUNT]", groups = ["change", "shape"])]
    pub(crate) partition: Option<String>,
    /// Consensus protocol of the shards
    #[arg(long, value_name = "NAME", groups = ["change", "shape"], value_parser = ["raft", "paxos", "zab"])]
    pub(crate) protocol: Option<String>,
    /// Number of replicas of each shard
    #[arg(long, value_name = "COUNT", group = "change", conflicts_with = "dry_run")]
    pub(crate) replicas: Option<u32>,
    /// Size limit for data and history, such as 1GiB, divided evenly among the shards; 0 means the --quota-backend-bytes of the members
    #[arg(long, value_name = "SIZE", value_parser = value::size::<u64>, group = "change", conflicts_with = "dry_run")]
    pub(crate) quota: Option<u64>,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// Whether a plan is carried out.
#[derive(Args, Debug)]
pub(crate) struct ConsentArgs {
    /// Confirm a change that deletes data or gives up a guarantee
    #[arg(long)]
    pub(crate) yes: bool,
    /// Show the plan, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// `keyspace remove`.
#[derive(Args, Debug)]
pub(crate) struct KeyspaceRemoveArgs {
    /// Name of the keyspace
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// `events`.
#[derive(Args, Debug)]
pub(crate) struct EventsArgs {
    /// Keep printing new events
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Show only events with this code, such as leader, disconnected, dead, vote, removed or assigned
    #[arg(long, value_name = "CODE")]
    pub(crate) code: Option<String>,
    /// Number of recent events to show; 0 means all that the members have kept
    #[arg(long, value_name = "COUNT", default_value_t = 50)]
    pub(crate) limit: usize,
}

/// `shard`.
#[derive(Subcommand, Debug)]
pub(crate) enum ShardCommand {
    /// List shards with their leaders, replicas and sizes
    ///
    /// GROUP is the number of the shard's replication group, which the members' logs and metrics use.
    List {
        /// List only the shards of this keyspace
        keyspace: Option<String>,
        /// List the COUNT shards with the most requests in the last 5 to 10 s, including `default`
        #[arg(long, value_name = "COUNT", num_args = 0..=1, default_missing_value = "10")]
        top: Option<usize>,
    },
    /// Show the moves that the cluster would make to balance the shards
    ///
    /// The cluster rebalances automatically. This command changes nothing.
    Plan {
        /// Plan as if this member were drained; may be repeated
        #[arg(long, value_name = "MEMBER")]
        without: Vec<String>,
    },
    /// Move a shard to other members and wait until they hold it
    ///
    /// The placement lasts until the cluster has a reason to move the shard again, such as a member that joins, leaves
    /// or is drained. A move that the cluster would undo at once, to even out members or zones, is refused.
    Move {
        /// Name of the keyspace
        keyspace: String,
        /// Number of the shard within the keyspace
        shard: usize,
        /// Names or IDs of the members, one for each replica
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<String>,
    },
}
