//! Defines the arguments of `keyspace`, `shard`, `node` and `events`.

use clap::{Args, Subcommand};

/// `keyspace`.
#[derive(Subcommand, Debug)]
pub(crate) enum KeyspaceVerb {
    /// Make a keyspace, and wait until it serves
    #[command(before_help = "Examples:
  trimaran keyspace create orders --shards 12
  trimaran keyspace create orders --shards 12 --partition /
                                 keys that are the same up to the first / are in one shard
  trimaran keyspace create sessions --shards 4 --protocol zab
  trimaran --keyspace orders put 7/item apple")]
    Create(KeyspaceCreateArgs),
    /// List the keyspaces beside `default`
    Ls,
    /// Show one keyspace and its shards
    Show {
        /// Its name
        name: String,
    },
    /// Change how many members hold each shard
    #[command(before_help = "Examples:
  trimaran keyspace set orders --replicas 5")]
    Set {
        /// Its name
        name: String,
        /// So many members hold each shard from now on
        #[arg(long, value_name = "COUNT")]
        replicas: u32,
    },
    /// Delete a keyspace
    Rm(KeyspaceRmArgs),
}

/// `keyspace create`.
#[derive(Args, Debug)]
pub(crate) struct KeyspaceCreateArgs {
    /// 1 to 64 characters out of `a-z`, `0-9`, `.`, `-` and `_`
    pub(crate) name: String,
    /// So many logs share its keys; one has etcd's exact semantics for all of them
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    pub(crate) shards: u32,
    /// So many nodes hold each shard [default: 3, or as many as there are]
    #[arg(long, value_name = "COUNT")]
    pub(crate) replicas: Option<u32>,
    /// Keys that are the same up to the first SIGN are in one shard; `/:2` is up to the second /
    #[arg(long, value_name = "SIGN[:COUNT]")]
    pub(crate) partition: Option<String>,
    /// What its shards speak [default: as the cluster]
    #[arg(long, value_name = "NAME", value_parser = ["raft", "paxos", "zab"])]
    pub(crate) protocol: Option<String>,
}

/// `keyspace rm`.
#[derive(Args, Debug)]
pub(crate) struct KeyspaceRmArgs {
    /// Its name
    pub(crate) name: String,
    /// Also if there are keys in it
    #[arg(long)]
    pub(crate) force: bool,
}

/// `node`.
#[derive(Subcommand, Debug)]
pub(crate) enum NodeVerb {
    /// Move all shards of keyspaces off a member, and wait until it holds none
    #[command(before_help = "Examples:
  trimaran node drain n2        before it leaves, or goes down for long
  trimaran node undrain n2      it may hold shards again")]
    Drain {
        /// Its name or id
        node: String,
    },
    /// List the members with what they hold
    Ls,
    /// Let a member hold shards again
    Undrain {
        /// Its name or id
        node: String,
    },
}

/// `events`.
#[derive(Args, Debug)]
pub(crate) struct EventsArgs {
    /// Go on, and tell what happens as it does
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Only of this kind, such as leader, leaderless, disconnected, members or assigned
    #[arg(long, value_name = "CODE")]
    pub(crate) code: Option<String>,
    /// So many of the newest; 0 is all that members remember
    #[arg(long, value_name = "COUNT", default_value_t = 50)]
    pub(crate) limit: usize,
}

/// `shard`.
#[derive(Subcommand, Debug)]
pub(crate) enum ShardVerb {
    /// List the shards: who holds and who leads them, and how much is in them
    Ls {
        /// Only those of this keyspace
        keyspace: Option<String>,
    },
    /// Show what the cluster would move, which it does by itself
    #[command(before_help = "Examples:
  trimaran shard rebalance --dry-run                  nothing, unless it is about to move something
  trimaran shard rebalance --dry-run --without n2     what it would take to do without n2")]
    Rebalance {
        /// Only show it
        #[arg(long, required = true)]
        dry_run: bool,
        /// As if this member were drained; more than one can be named
        #[arg(long, value_name = "MEMBER")]
        without: Vec<String>,
    },
    /// Have a shard held by other members, and wait until they hold it
    #[command(before_help = "Examples:
  trimaran shard move orders 3 n1 n4 n5     as many as the keyspace has replicas

  The cluster moves shards by itself when members come, go or are drained. What is said here stands
  until it has a reason to move the shard again.")]
    Move {
        /// Its keyspace
        keyspace: String,
        /// Its number in that
        shard: usize,
        /// Names or ids of those who are to hold it
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<String>,
    },
}
