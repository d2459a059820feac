//! Defines the arguments of `keyspace`, `shard`, `node` and `events`.

use clap::{Args, Subcommand};

/// `keyspace`.
#[derive(Subcommand, Debug)]
pub(crate) enum KeyspaceCommand {
    /// Create a keyspace and wait until it is ready
    Create(KeyspaceCreateArgs),
    /// List all keyspaces other than `default`
    #[command(alias = "list")]
    Ls,
    /// Show a keyspace and its shards
    Show {
        /// Name of the keyspace
        name: String,
    },
    /// Change the number of replicas or the quota of a keyspace
    Set {
        /// Name of the keyspace
        name: String,
        /// Number of replicas of each shard
        #[arg(long, value_name = "COUNT", required_unless_present = "quota")]
        replicas: Option<u32>,
        /// Size limit for data and history, divided evenly among the shards; 0 means the --quota-backend-bytes of the members
        #[arg(long, value_name = "BYTES")]
        quota: Option<u64>,
    },
    /// Delete a keyspace
    Rm(KeyspaceRmArgs),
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
    /// Size limit for data and history, divided evenly among the shards [default: the --quota-backend-bytes of the members]
    #[arg(long, value_name = "BYTES")]
    pub(crate) quota: Option<u64>,
    /// Keep keys in one shard if they are equal up to the first CHAR, or up to its COUNT-th occurrence
    #[arg(long, value_name = "CHAR[:COUNT]")]
    pub(crate) partition: Option<String>,
    /// Consensus protocol of the shards [default: that of the cluster]
    #[arg(long, value_name = "NAME", value_parser = ["raft", "paxos", "zab"])]
    pub(crate) protocol: Option<String>,
}

/// `keyspace rm`.
#[derive(Args, Debug)]
pub(crate) struct KeyspaceRmArgs {
    /// Name of the keyspace
    pub(crate) name: String,
    /// Delete the keyspace even if it contains keys
    #[arg(long)]
    pub(crate) force: bool,
}

/// `node`.
#[derive(Subcommand, Debug)]
pub(crate) enum NodeCommand {
    /// Move all shards off a node and wait until it holds none
    ///
    /// The node remains a member. If it votes, it hands its vote to a standby, if there is one.
    Drain {
        /// Name or ID of the node
        node: String,
    },
    /// List all nodes with their zones, their roles, and the number of shards that they hold and lead
    #[command(alias = "list")]
    Ls,
    /// Announce maintenance: the node keeps its vote and its shards, however long it is down
    ///
    /// Nothing is copied, so its shards tolerate one failure less while it is down. Until `node online`, the cluster
    /// moves shards only to repair or to drain.
    Offline {
        /// Name or ID of the node
        node: String,
    },
    /// End the maintenance of a node
    Online {
        /// Name or ID of the node
        node: String,
    },
    /// Allow a drained node to hold shards again
    Undrain {
        /// Name or ID of the node
        node: String,
    },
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
    #[command(alias = "list")]
    Ls {
        /// List only the shards of this keyspace
        keyspace: Option<String>,
        /// List the COUNT shards with the most requests in the last 5 to 10 s, including `default`
        #[arg(long, value_name = "COUNT", num_args = 0..=1, default_missing_value = "10")]
        top: Option<usize>,
    },
    /// Preview the moves that would balance the shards
    ///
    /// The cluster rebalances automatically. This command changes nothing.
    Rebalance {
        /// Print the moves without making them (required)
        #[arg(long, required = true)]
        dry_run: bool,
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
