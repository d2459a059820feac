//! Defines the arguments of `keyspace`, `shard`, `node` and `events`.

use super::snapshot::IdentityArgs;
use clap::{ArgGroup, Args, Subcommand, value_parser};
use flags::duration;
use std::path::PathBuf;
use std::time::Duration;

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
    /// Change the shards, protocol, replicas or quota of a keyspace
    ///
    /// For --shards, --partition and --protocol, the keyspace is copied into new shards. Reads go on, and writes wait or are
    /// refused until the copy is complete. The cluster finishes it if this command is interrupted.
    Set(KeyspaceSetArgs),
    /// Restore one keyspace from a backup into the running cluster
    ///
    /// The keyspace serves its present data until the backup is uploaded and verified. Users and other keyspaces do not change.
    /// If this command is interrupted during the upload, run it again; later, the cluster finishes the restore.
    Restore(KeyspaceRestoreArgs),
    /// Cancel the running `keyspace set`, `keyspace restore` or `shard recover`, unless it has switched to the new shards
    Cancel {
        /// Name of the keyspace
        name: String,
    },
    /// End the delay of locks that follows `keyspace restore` or `shard recover`
    ///
    /// First stop all clients that held a lock before. Otherwise two clients can hold the same lock.
    AllowLocks {
        /// Name of the keyspace
        name: String,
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

/// `keyspace set`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("change").required(true).multiple(true), group = ArgGroup::new("shape").multiple(true))]
pub(crate) struct KeyspaceSetArgs {
    /// Name of the keyspace
    pub(crate) name: String,
    /// Number of shards
    #[arg(long, value_name = "COUNT", groups = ["change", "shape"], value_parser = value_parser!(u32).range(1..))]
    pub(crate) shards: Option<u32>,
    /// Keep keys in one shard if they are equal up to the first CHAR, or up to its COUNT-th occurrence
    #[arg(long, value_name = "CHAR[:COUNT]", groups = ["change", "shape"])]
    pub(crate) partition: Option<String>,
    /// Consensus protocol of the shards
    #[arg(long, value_name = "NAME", groups = ["change", "shape"], value_parser = ["raft", "paxos", "zab"])]
    pub(crate) protocol: Option<String>,
    /// Number of replicas of each shard
    #[arg(long, value_name = "COUNT", group = "change", conflicts_with = "dry_run")]
    pub(crate) replicas: Option<u32>,
    /// Size limit for data and history, divided evenly among the shards; 0 means the --quota-backend-bytes of the members
    #[arg(long, value_name = "BYTES", group = "change", conflicts_with = "dry_run")]
    pub(crate) quota: Option<u64>,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// Whether a plan is carried out.
#[derive(Args, Debug)]
pub(crate) struct ConsentArgs {
    /// Confirm what the plan says is given up or replaced
    #[arg(long)]
    pub(crate) yes: bool,
    /// Show the plan, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// What protects clients from the loss of acknowledged writes.
#[derive(Args, Debug)]
pub(crate) struct LossArgs {
    /// Continue the revisions this much above the highest known one, so that they exceed all that clients have seen [default: 1000000000, and none under a new name]
    #[arg(long, value_name = "REVISIONS", value_parser = value_parser!(u64).range(1..1 << 50))]
    pub(crate) margin: Option<u64>,
    /// Time for which no lock is granted; required if the default exceeds 10m [default: the longest TTL of a lease or session, and at least 60s if some are unknown]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) lock_delay: Option<Duration>,
}

/// `keyspace restore`.
#[derive(Args, Debug)]
pub(crate) struct KeyspaceRestoreArgs {
    /// Name of the keyspace in the backup
    pub(crate) name: String,
    /// The backup, ours or etcd's
    #[arg(long, value_name = "FILE")]
    pub(crate) from: PathBuf,
    /// Restore it under this name; required for `default`
    #[arg(long = "as", value_name = "NEW")]
    pub(crate) new_name: Option<String>,
    /// Restore a shard of etcd's API as it was at this revision, which must be in the history of the backup
    #[arg(long, value_name = "REVISION", value_parser = value_parser!(u64).range(1..))]
    pub(crate) to_revision: Option<u64>,
    /// The shard that --to-revision is of, if the backup has several; the others are restored as they were saved
    #[arg(long, value_name = "NUMBER", requires = "to_revision")]
    pub(crate) shard: Option<usize>,
    /// Restore it even if that switches its ACLs off, or lets callers without a token read or write
    #[arg(long)]
    pub(crate) allow_weaker_acls: bool,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
    #[command(flatten)]
    pub(crate) loss: LossArgs,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// `shard recover`.
#[derive(Args, Debug)]
pub(crate) struct ShardRecoverArgs {
    /// Name of the keyspace; all its shards without a quorum are recovered
    #[arg(id = "name", value_name = "KEYSPACE")]
    pub(crate) name: String,
    /// Confirm that these members, all missing holders of those shards, are stopped for good; they are removed
    #[arg(long, value_name = "MEMBER,…", value_delimiter = ',')]
    pub(crate) stopped: Vec<String>,
    /// A backup, for the shards that have no surviving replica or only an older one
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Let a shard start empty if it has neither a replica nor a backup
    #[arg(long)]
    pub(crate) allow_missing_shards: bool,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
    #[command(flatten)]
    pub(crate) loss: LossArgs,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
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
    /// Rebuild a keyspace whose shards have lost their quorum for good, from their best replicas or a backup
    ///
    /// Acknowledged writes may be lost. If the missing members can be started again, do that instead. Without --yes, this shows
    /// the plan and changes nothing.
    Recover(ShardRecoverArgs),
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
