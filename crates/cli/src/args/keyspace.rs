//! Defines the arguments of `keyspace`, `shard` and `events`.

use clap::{ArgGroup, Args, Subcommand, value_parser};
use flags::value;

/// Subcommands of `keyspace`.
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
    /// Reshard a keyspace, or change its protocol, replica count or quota
    ///
    /// Changing --shards, --partition or --protocol copies the keyspace into new shards. An etcd
    /// keyspace keeps serving reads and writes during the copy. The zookeeper and consul keyspaces
    /// pause writes until it completes, and so does every keyspace below cluster version 3. If this
    /// command is interrupted, the cluster still finishes the copy.
    Set(KeyspaceSetArgs),
    /// Cancel a `keyspace set`, `recover keyspace` or `recover shards` operation that has not yet
    /// switched to the new shards
    Cancel {
        /// Name of the keyspace
        name: String,
    },
    /// End the lock delay that follows `recover keyspace` or `recover shards`
    ///
    /// First stop every client that held a lock before the recovery. Otherwise, two clients may
    /// hold the same lock at the same time.
    AllowLocks {
        /// Name of the keyspace
        name: String,
    },
    /// Remove a keyspace and its data
    Remove(KeyspaceRemoveArgs),
}

/// Arguments of `keyspace create`.
#[derive(Args, Debug)]
pub(crate) struct KeyspaceCreateArgs {
    /// Name of the keyspace: 1 to 64 characters from a-z, 0-9, `.`, `-` and `_`
    pub(crate) name: String,
    /// Number of shards; only single-shard keyspaces provide exact etcd semantics across all keys
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    pub(crate) shards: u32,
    /// Number of replicas per shard, limited by the number of members [default: 3; for `zookeeper`
    /// and `consul`, the number of voters]
    #[arg(long, value_name = "COUNT")]
    pub(crate) replicas: Option<u32>,
    /// Size limit for data and history, such as 1GiB, divided evenly among the shards [default: the
    /// members' --quota-backend-bytes]
    #[arg(long, value_name = "SIZE", value_parser = value::size::<u64>)]
    pub(crate) quota: Option<u64>,
    /// Shard by key prefix: keys that match up to the first (or COUNT-th) CHAR are stored in the
    /// same shard; a leading CHAR is ignored
    #[arg(long, value_name = "CHAR[:COUNT]")]
    pub(crate) partition: Option<String>,
    /// Consensus protocol for the shards [default: the cluster's protocol]
    #[arg(long, value_name = "NAME", value_parser = ["raft", "paxos", "zab"])]
    pub(crate) protocol: Option<String>,
}

/// Arguments of `keyspace set`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("change").required(true).multiple(true), group = ArgGroup::new("shape").multiple(true))]
pub(crate) struct KeyspaceSetArgs {
    /// Name of the keyspace
    pub(crate) name: String,
    /// Number of shards
    #[arg(long, value_name = "COUNT", groups = ["change", "shape"], value_parser = value_parser!(u32).range(1..))]
    pub(crate) shards: Option<u32>,
    /// Shard by key prefix: keys that match up to the first (or COUNT-th) CHAR are stored in the
    /// same shard; a leading CHAR is ignored
    #[arg(long, value_name = "CHAR[:COUNT]", groups = ["change", "shape"])]
    pub(crate) partition: Option<String>,
    /// Consensus protocol for the shards
    #[arg(long, value_name = "NAME", groups = ["change", "shape"], value_parser = ["raft", "paxos", "zab"])]
    pub(crate) protocol: Option<String>,
    /// Number of replicas per shard
    #[arg(long, value_name = "COUNT", group = "change", conflicts_with = "dry_run", value_parser = value_parser!(u32).range(1..))]
    pub(crate) replicas: Option<u32>,
    /// Size limit for data and history, such as 1GiB, divided evenly among the shards; 0 uses the
    /// members' --quota-backend-bytes. A limit below the current size requires --yes
    #[arg(long, value_name = "SIZE", value_parser = value::size::<u64>, group = "change", conflicts_with = "dry_run")]
    pub(crate) quota: Option<u64>,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// Flags that confirm or preview a destructive operation.
#[derive(Args, Debug)]
pub(crate) struct ConsentArgs {
    /// Confirm an operation that deletes data or weakens a guarantee
    #[arg(long)]
    pub(crate) yes: bool,
    /// Show the plan without making any changes
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// Arguments of `keyspace remove`.
#[derive(Args, Debug)]
pub(crate) struct KeyspaceRemoveArgs {
    /// Name of the keyspace
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// Arguments of `events`.
#[derive(Args, Debug)]
pub(crate) struct EventsArgs {
    /// Keep printing new events
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Show only events with this code, such as leader, disconnected, dead, vote, removed or assigned
    #[arg(long, value_name = "CODE")]
    pub(crate) code: Option<String>,
    /// Number of recent events to show; 0 shows all retained events
    #[arg(long, value_name = "COUNT", default_value_t = 50)]
    pub(crate) limit: usize,
}

/// Subcommands of `shard`.
#[derive(Subcommand, Debug)]
pub(crate) enum ShardCommand {
    /// List shards with their leaders, replicas and sizes
    ///
    /// The GROUP column is the ID of the shard's consensus group, which identifies the shard in
    /// logs and metrics.
    List {
        /// List only the shards of this keyspace
        keyspace: Option<String>,
        /// List the COUNT shards that served the most requests in the last 5 to 10 seconds,
        /// including `default`
        #[arg(long, value_name = "COUNT", num_args = 0..=1, default_missing_value = "10")]
        top: Option<usize>,
    },
    /// Show the moves that the cluster would make to balance the shards
    ///
    /// This command makes no changes. The cluster rebalances automatically.
    Plan {
        /// Plan as if this member were drained; may be repeated
        #[arg(long, value_name = "MEMBER")]
        without: Vec<String>,
    },
    /// Move a shard to other members and wait for the move to complete
    ///
    /// The shard stays there until the cluster needs to move it again, for example when a member
    /// joins, leaves or is drained. The move is rejected if the cluster would immediately undo it
    /// to balance members or zones.
    Move {
        /// Name of the keyspace
        keyspace: String,
        /// Number of the shard within the keyspace
        shard: usize,
        /// Names or IDs of the destination members, one per replica
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<String>,
    },
}
