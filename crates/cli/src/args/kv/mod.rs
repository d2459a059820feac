//! Defines the arguments of the key, lease, lock and election commands, which follow etcdctl's.

pub(crate) mod key_range;
mod revisions;

use clap::{ArgGroup, Args, Subcommand, value_parser};
use flags::Program;
use flags::value;
use key_range::RangeFlags;
pub(crate) use revisions::Revisions;
use std::ffi::OsString;
use std::path::PathBuf;

/// The basic key commands, shared by `trimaran` and `trimaran ctl`.
#[derive(Subcommand, Debug)]
pub(crate) enum KeyCommand {
    /// Write a key
    ///
    /// Without VALUE, the value is read from stdin.
    Put(PutArgs),
    /// Read a key or a range of keys
    ///
    /// A range includes KEY and excludes RANGE_END.
    Get(GetArgs),
    /// Delete a key or a range of keys
    ///
    /// A range includes KEY and excludes RANGE_END. Prints the number of deleted keys.
    Del(DelArgs),
    /// Print changes to a key or a range of keys as they happen
    ///
    /// If COMMAND is given, it runs once for each event, with ETCD_WATCH_KEY, ETCD_WATCH_VALUE, ETCD_WATCH_EVENT_TYPE
    /// and ETCD_WATCH_REVISION in its environment.
    Watch(WatchArgs),
    /// Acquire a distributed lock, and optionally run a command while holding it
    ///
    /// Without COMMAND, prints the lock key and holds the lock until interrupted.
    ///
    /// COMMAND runs with ETCD_LOCK_KEY, ETCD_LOCK_REV and TRIMARAN_FENCE in its environment.
    /// TRIMARAN_FENCE is a fencing token that is greater than the token of every previous lock
    /// holder. If the lock is lost, the command receives SIGTERM, followed by SIGKILL.
    Lock(LockArgs),
}

/// Arguments of `put`.
#[derive(Args, Debug)]
pub(crate) struct PutArgs {
    #[arg(hide = true, value_name = "KEY [VALUE]")]
    pub(crate) words: Vec<OsString>,
    /// Print the previous key and value
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Keep the current value
    #[arg(long)]
    pub(crate) ignore_value: bool,
    /// Keep the current lease
    #[arg(long)]
    pub(crate) ignore_lease: bool,
    /// Attach the key to the lease with this hexadecimal ID
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub(crate) lease: Option<String>,
}

/// Arguments of `get`.
#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    #[arg(hide = true, value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    #[command(flatten)]
    pub(crate) reach: RangeFlags,
    /// Maximum number of keys; 0 means no limit
    #[arg(long, default_value_t = 0, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
    pub(crate) limit: i64,
    /// Read at this revision; 0 means the latest
    #[arg(long, default_value_t = 0, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
    pub(crate) rev: i64,
    /// Select only keys that were created at or after this revision
    #[arg(long, value_name = "REV", default_value_t = 0, hide_default_value = true, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
    pub(crate) min_create_rev: i64,
    /// Select only keys that were created at or before this revision
    #[arg(long, value_name = "REV", default_value_t = 0, hide_default_value = true, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
    pub(crate) max_create_rev: i64,
    /// Select only keys that were last modified at or after this revision
    #[arg(long, value_name = "REV", default_value_t = 0, hide_default_value = true, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
    pub(crate) min_mod_rev: i64,
    /// Select only keys that were last modified at or before this revision
    #[arg(long, value_name = "REV", default_value_t = 0, hide_default_value = true, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
    pub(crate) max_mod_rev: i64,
    /// Accepted for compatibility with etcdctl and ignored. All keys are returned in a single
    /// response.
    #[arg(long, hide = true)]
    pub(crate) stream: bool,
    /// Print only the keys
    #[arg(long)]
    pub(crate) keys_only: bool,
    /// Print only the values (requires -w simple)
    #[arg(long)]
    pub(crate) print_value_only: bool,
    /// Print only the number of keys (`ctl get` also requires -w fields)
    #[arg(long)]
    pub(crate) count_only: bool,
    /// Sort order: ASCEND or DESCEND
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) order: String,
    /// Sort by CREATE, KEY, MODIFY, VALUE or VERSION
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) sort_by: String,
    /// Consistency level: linearizable (l), session, bounded=TIME, eventual (s), or a list such as
    /// 'linearizable<20ms,eventual'
    #[arg(long, default_value = "l", value_name = "LEVELS")]
    pub(crate) consistency: String,
}

/// Arguments of `del`.
#[derive(Args, Debug)]
pub(crate) struct DelArgs {
    #[arg(hide = true, value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    #[command(flatten)]
    pub(crate) reach: RangeFlags,
    /// Print the deleted keys and values
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// When run as `etcdctl`, delete up to RANGE_END without the warning and 2-second delay
    #[arg(long)]
    pub(crate) range: bool,
    /// Delete from each shard separately (not atomically) and report the result per shard
    #[arg(long, conflicts_with = "prev_kv")]
    pub(crate) each_shard: bool,
}

/// Arguments of `recover keys`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("source").multiple(true)))]
pub(crate) struct RevertArgs {
    #[arg(hide = true, value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    #[command(flatten)]
    pub(crate) reach: RangeFlags,
    /// Last good revision of the keyspace being repaired. Each shard has its own revisions, so for
    /// several shards pass SHARD:REVISION,…
    #[arg(long, value_name = "REVISION", group = "source")]
    pub(crate) to_revision: Option<Revisions>,
    /// Last revision to undo, in the same form [default: the first change to the range after
    /// --to-revision]
    #[arg(long, value_name = "REVISION", requires = "source")]
    pub(crate) through: Option<Revisions>,
    /// Read the correct values from this keyspace, created with `recover keyspace --as`; without a
    /// revision, only missing keys are restored
    #[arg(long, value_name = "NAME", group = "source")]
    pub(crate) from_keyspace: Option<String>,
    /// Limit the command to this shard; revisions then refer to this shard
    #[arg(long, value_name = "NUMBER")]
    pub(crate) shard: Option<usize>,
    /// Apply the changes
    #[arg(long, requires = "source")]
    pub(crate) yes: bool,
    /// Show the changes without applying them
    #[arg(long, conflicts_with = "yes")]
    pub(crate) dry_run: bool,
    /// Number of revisions to list per shard
    #[arg(long, value_name = "COUNT", default_value = "20", conflicts_with = "source", value_parser = value_parser!(u16).range(1..))]
    pub(crate) limit: u16,
    /// List only revisions that changed at least this many keys in the range
    #[arg(long, value_name = "COUNT", default_value = "1", conflicts_with = "source")]
    pub(crate) min_keys: u64,
}

/// Arguments of `watch`.
#[derive(Args, Debug, Default)]
pub(crate) struct WatchArgs {
    #[arg(hide = true, value_name = "KEY [RANGE_END] [-- COMMAND...]")]
    pub(crate) words: Vec<OsString>,
    #[arg(hide = true, last = true)]
    pub(crate) command: Vec<OsString>,
    /// Read `watch` and `progress` commands from stdin, one per line
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Watch all keys that begin with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Start at this revision; 0 means the next change
    #[arg(long, default_value_t = 0, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
    pub(crate) rev: i64,
    /// Also print the previous key and value
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Periodically print the revision that the watch has reached
    #[arg(long)]
    pub(crate) progress_notify: bool,
    /// Watch each shard separately; changes in different shards are not ordered
    #[arg(long, conflicts_with_all = ["rev", "interactive", "progress_notify"])]
    pub(crate) each_shard: bool,
    /// Save the --each-shard watch position to this file, and resume from it if it exists
    #[arg(long, value_name = "FILE", requires = "each_shard")]
    pub(crate) resume_file: Option<PathBuf>,
}

/// Arguments of `txn`.
#[derive(Args, Debug)]
pub(crate) struct TxnArgs {
    /// Prompt for each section of the transaction
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Consistency level for a read-only transaction; accepts the same values as `get`
    #[arg(long, default_value = "l", value_name = "LEVELS")]
    pub(crate) consistency: String,
    #[arg(hide = true)]
    pub(crate) words: Vec<OsString>,
}

/// Subcommands of `lease`.
#[derive(Subcommand, Debug)]
pub(crate) enum LeaseCommand {
    /// Create a lease that expires after TTL seconds
    Grant {
        #[arg(hide = true, value_name = "TTL", allow_negative_numbers = true)]
        words: Vec<String>,
    },
    /// Revoke a lease and delete its keys
    Revoke {
        #[arg(hide = true, value_name = "ID", allow_negative_numbers = true)]
        words: Vec<String>,
    },
    /// Show the remaining TTL of a lease
    Timetolive {
        #[arg(hide = true, value_name = "ID")]
        words: Vec<String>,
        /// Also list the attached keys
        #[arg(long)]
        keys: bool,
    },
    /// List all active leases
    #[command(alias = "ls")]
    List,
    /// Renew a lease until interrupted
    KeepAlive {
        #[arg(hide = true, value_name = "ID")]
        words: Vec<String>,
        /// Renew the lease once and exit
        #[arg(long)]
        once: bool,
    },
}

/// Arguments of `compaction`.
#[derive(Args, Debug)]
pub(crate) struct CompactionArgs {
    #[arg(hide = true, value_name = "REVISION", allow_negative_numbers = true)]
    pub(crate) words: Vec<String>,
    /// Wait until the old revisions are removed
    #[arg(long)]
    pub(crate) physical: bool,
}

/// Arguments of `lock`.
#[derive(Args, Debug)]
pub(crate) struct LockArgs {
    /// Name of the lock
    pub(crate) name: Option<OsString>,
    /// Command to run while the lock is held, with its arguments
    // etcdctl also parses its own flags after the command, up to `--`.
    #[arg(trailing_var_arg = Program::current() != Program::Etcdctl)]
    pub(crate) command: Vec<OsString>,
    /// TTL of the lock's lease; the lock is released if the lease is not renewed within this time
    #[arg(long, value_name = "SECONDS", default_value_t = 10, allow_negative_numbers = true, value_parser = value::integer::<i64>)]
    pub(crate) ttl: i64,
}

/// Arguments of `elect`.
#[derive(Args, Debug)]
pub(crate) struct ElectArgs {
    #[arg(hide = true, value_name = "NAME [PROPOSAL]")]
    pub(crate) words: Vec<OsString>,
    /// Observe the election and print each new leader, instead of campaigning
    #[arg(short, long)]
    pub(crate) listen: bool,
}
