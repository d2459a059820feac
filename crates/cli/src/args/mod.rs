//! Defines the arguments of the client commands, with etcdctl's names and flags, and parses values and environment
//! variables for all commands. Uses only `failure`.

mod claim;
pub(crate) mod duration;
pub(crate) mod env;
pub(crate) mod key_range;
mod keyspace;
mod maintenance;
mod snapshot;
mod tls;
pub(crate) mod transport;
mod users;

pub(crate) use claim::{ElectArgs, LockArgs};
use clap::{Args, Parser, Subcommand};
pub(crate) use keyspace::{
    EventsArgs, KeyspaceCreateArgs, KeyspaceRmArgs, KeyspaceVerb, NodeVerb, ShardVerb,
};
pub(crate) use maintenance::{
    AlarmVerb, BenchArgs, BenchVerb, CheckPerfArgs, CheckVerb, ClusterStatusArgs, CompactionArgs,
    DefragArgs, DoctorArgs, EndpointArgs, EndpointVerb, Ignored, KeepAliveArgs, LeaseVerb,
    MemberAddArgs, MemberUpdateArgs, MemberVerb, MoveLeaderArgs, TimeToLiveArgs,
};
pub(crate) use snapshot::{RestoreArgs, SnapshotVerb};
use std::ffi::OsString;
pub(crate) use tls::TlsArgs;
pub(crate) use users::{
    AuthVerb, GrantPermissionArgs, RevokePermissionArgs, RoleVerb, UserAddArgs, UserGetArgs,
    UserVerb,
};

/// The whole command line, except what `server`, `dev`, `sim` and `ring` read themselves.
#[derive(Parser, Debug)]
#[command(
    name = "trimaran",
    args_override_self = true,
    version,
    infer_subcommands = true,
    disable_help_subcommand = true,
    before_help = "Examples:
  trimaran dev                     a local cluster of three nodes and a prompt
  trimaran put greeting hello      write a key
  trimaran get greeting            read it
  trimaran server                  one durable node on 2379/2380
  trimaran sim run --seed 7        the same code in a deterministic simulation",
    about = "A fault-tolerant, replicated key-value store that speaks etcd's API"
)]
pub(crate) struct Root {
    #[command(flatten)]
    pub(crate) caller: ClientArgs,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

/// Whom to call, and how to print.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Client options")]
pub(crate) struct ClientArgs {
    /// Members of the cluster, separated by commas [default: 127.0.0.1:2379]
    // Given twice, all count, as with etcdctl; of every other option the last one does.
    #[arg(long, global = true, value_name = "HOST:PORT,…")]
    pub(crate) endpoints: Vec<String>,
    /// The keyspace that is meant [default: default]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) keyspace: Option<String>,
    /// The user who calls; without PASSWORD it is asked for
    #[arg(long, global = true, value_name = "NAME[:PASSWORD]")]
    pub(crate) user: Option<String>,
    /// Its password, if --user does not have it
    #[arg(long, global = true, value_name = "PASSWORD")]
    pub(crate) password: Option<String>,
    /// How long to wait for a connection [default: 2s]
    #[arg(long, global = true, value_name = "DURATION")]
    pub(crate) dial_timeout: Option<String>,
    /// How long to wait for the answer to a short command [default: 5s]
    #[arg(long, global = true, value_name = "DURATION")]
    pub(crate) command_timeout: Option<String>,
    /// simple, table, json or fields [default: simple]
    #[arg(short, long, global = true, value_name = "FORMAT")]
    pub(crate) write_out: Option<String>,
    /// Print keys and values as hexadecimal numbers
    #[arg(long, global = true)]
    pub(crate) hex: bool,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

/// One verb.
#[derive(Subcommand, Debug)]
pub(crate) enum Verb {
    /// Write a key
    #[command(before_help = "Examples:
  trimaran put greeting hello
  trimaran put greeting < file      the value comes from stdin
  trimaran put --prev-kv -- -k -v   a key or value that begins with a dash")]
    Put(PutArgs),
    /// Read a key or a range of keys
    #[command(before_help = "Examples:
  trimaran get greeting
  trimaran get a c                       every key from a up to, but without, c
  trimaran get --prefix user/ --keys-only
  trimaran get greeting --rev 5          as it was at revision 5
  trimaran get --prefix '' -w json       everything")]
    Get(GetArgs),
    /// Delete a key or a range of keys; prints how many there were
    #[command(before_help = "Examples:
  trimaran del greeting
  trimaran del a c                 every key from a up to, but without, c
  trimaran del --prefix user/ --prev-kv")]
    Del(DelArgs),
    /// Print changes as they happen
    #[command(before_help = "Examples:
  trimaran watch greeting
  trimaran watch --prefix user/ --prev-kv
  trimaran watch greeting --rev 5        from revision 5 on, then as they happen
  trimaran watch greeting -- sh -c 'echo $ETCD_WATCH_VALUE'
  trimaran watch -i                      watch and progress, from stdin")]
    Watch(WatchArgs),
    /// Compare, then do one of two things, at one revision; read from stdin
    #[command(before_help = "Examples:
  trimaran txn -i                  asks for each part; an empty line ends it
  trimaran txn < file              compares, an empty line, what to do if all hold,
                                   an empty line, what to do otherwise, an empty line

  value(\"k\") = \"v\" · mod(\"k\") > \"5\" · create, version and lease likewise
  put k v · get k · del k, with their options")]
    Txn(TxnArgs),
    /// Keys that live only as long as somebody renews their lease
    #[command(subcommand)]
    Lease(LeaseVerb),
    /// Have a lock while a command runs, or until a signal comes
    #[command(before_help = "Examples:
  trimaran lock backup ./backup.sh     runs when nobody else has the lock, and ends as it does
  trimaran lock backup -- tar -c .     a command with options
  trimaran lock backup                 prints its key and has the lock until ctrl-C

  The command finds ETCD_LOCK_KEY, ETCD_LOCK_REV and TRIMARAN_FENCE: a number higher than that of everybody who
  had the lock before. If the lock is lost the command is asked to end (SIGTERM).")]
    Lock(LockArgs),
    /// Lead, or see who does
    #[command(before_help = "Examples:
  trimaran elect scheduler host-7      waits to be elected, prints its key, and leads until ctrl-C
  trimaran elect --listen scheduler    prints each leader and what it says of itself")]
    Elect(ElectArgs),
    /// Drop the history before a revision
    Compaction(CompactionArgs),
    /// Alarms that are raised
    #[command(subcommand)]
    Alarm(AlarmVerb),
    /// Make another member lead
    MoveLeader(MoveLeaderArgs),
    /// The whole cluster on one screen: what is wrong, and how many nodes it can still lose
    #[command(before_help = "Examples:
  trimaran status
  trimaran status --wait           returns when all is well: between two restarts of nodes
  trimaran status -w json          for scripts

  It ends with 5 if something cannot be written, because no majority of those who hold it answers.")]
    Status(ClusterStatusArgs),
    /// What will hurt one day, and what to do about it
    #[command(before_help = "Examples:
  trimaran doctor                                 a running cluster
  trimaran doctor --data-dir /var/lib/trimaran    can this machine be a node? No server is asked
  trimaran doctor -w json                         for scripts

  It changes nothing. Findings are told under `now`, `soon` or `one day`, the worst first; with one under `now` it
  ends with 5.")]
    Doctor(DoctorArgs),
    /// How single members are
    Endpoint(EndpointArgs),
    /// Who belongs to the cluster
    #[command(subcommand)]
    Member(MemberVerb),
    /// Whether authentication is enabled
    #[command(
        subcommand,
        before_help = "Examples:
  trimaran user add root           asks for a password
  trimaran auth enable             from now on, clients must log in
  trimaran --user root put k v
  trimaran --user root auth disable"
    )]
    Auth(AuthVerb),
    /// Users, their passwords and roles
    #[command(
        subcommand,
        before_help = "Examples:
  trimaran user add ann                    asks for a password
  trimaran user add app --no-password      known by its certificate: the common name is app
  trimaran user grant-role ann reader
  trimaran user get ann --detail           what ann may do"
    )]
    User(UserVerb),
    /// Roles and what they permit
    #[command(
        subcommand,
        before_help = "Examples:
  trimaran role add reader
  trimaran role grant-permission reader read --prefix orders/
  trimaran role grant-permission reader readwrite lock
  trimaran role get reader"
    )]
    Role(RoleVerb),
    /// Keyspaces beside the one that every cluster has
    #[command(subcommand)]
    Keyspace(KeyspaceVerb),
    /// What happened lately, and why: leaders, members, shards that moved
    Events(EventsArgs),
    /// What single members hold of keyspaces
    #[command(subcommand)]
    Node(NodeVerb),
    /// The parts of keyspaces, and where they are
    #[command(subcommand)]
    Shard(ShardVerb),
    /// Give unused room back
    Defrag(DefragArgs),
    /// A backup of everything, and a new cluster from it
    #[command(subcommand)]
    Snapshot(SnapshotVerb),
    /// Whether the cluster is good enough
    #[command(subcommand)]
    Check(CheckVerb),
    /// Load the cluster and measure it
    #[command(
        subcommand,
        before_help = "Examples:
  trimaran bench put                            as many puts as 64 clients get answered
  trimaran bench get --rate 1000 --seconds 30   so many a second, late ones counted as late
  trimaran bench put -w json                    for scripts"
    )]
    Bench(BenchVerb),
    /// Which trimaran and which API this is
    Version(Ignored),
    /// Run one node [`trimaran server --help`]
    #[command(disable_help_flag = true)]
    Server(DelegatedArgs),
    /// Run a local cluster and break it [`trimaran dev --help`]
    #[command(disable_help_flag = true)]
    Dev(DelegatedArgs),
    /// Run a cluster in a deterministic simulation [`trimaran sim --help`]
    #[command(disable_help_flag = true)]
    Sim(DelegatedArgs),
    /// Make certificates for nodes and clients [`trimaran certs --help`]
    #[command(disable_help_flag = true)]
    Certs(DelegatedArgs),
    /// Plan where shards would be, and what moves when nodes come or go [`trimaran ring --help`]
    #[command(disable_help_flag = true)]
    Ring(DelegatedArgs),
    /// Go on with what a lost majority has left [`trimaran unsafe-recover --help`]
    #[command(disable_help_flag = true)]
    UnsafeRecover(DelegatedArgs),
}

/// Words that another parser has read, if they stood first.
#[derive(Args, Debug)]
pub(crate) struct DelegatedArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    pub(crate) words: Vec<OsString>,
}

/// `put`.
#[derive(Args, Debug)]
pub(crate) struct PutArgs {
    /// KEY and VALUE; without VALUE it is read from stdin
    #[arg(value_name = "KEY VALUE")]
    pub(crate) words: Vec<OsString>,
    /// Print what was there before
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Keep the value that is there
    #[arg(long)]
    pub(crate) ignore_value: bool,
    /// Keep the lease that is there
    #[arg(long)]
    pub(crate) ignore_lease: bool,
    /// The lease that the key hangs on, as a hexadecimal number
    #[arg(long, value_name = "ID")]
    pub(crate) lease: Option<String>,
}

/// `get`.
#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    /// KEY, and the end of a range
    #[arg(value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// Every key that begins with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Every key that is KEY or comes after it
    #[arg(long)]
    pub(crate) from_key: bool,
    /// So many keys at most; 0 is all
    #[arg(long, default_value_t = 0)]
    pub(crate) limit: i64,
    /// As it was at this revision; 0 is now
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Leave the values out
    #[arg(long)]
    pub(crate) keys_only: bool,
    /// Leave the keys out (with -w simple)
    #[arg(long)]
    pub(crate) print_value_only: bool,
    /// Only how many keys there are (with -w fields)
    #[arg(long)]
    pub(crate) count_only: bool,
    /// ASCEND or DESCEND
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) order: String,
    /// CREATE, KEY, MODIFY, VALUE or VERSION
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) sort_by: String,
    /// l: sees every write that was acknowledged before; s: this member's own state
    #[arg(long, default_value = "l")]
    pub(crate) consistency: String,
}

/// `del`.
#[derive(Args, Debug)]
pub(crate) struct DelArgs {
    /// KEY, and the end of a range
    #[arg(value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// Every key that begins with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Every key that is KEY or comes after it
    #[arg(long)]
    pub(crate) from_key: bool,
    /// Print what was deleted
    #[arg(long)]
    pub(crate) prev_kv: bool,
}

/// `watch`.
#[derive(Args, Debug, Default)]
pub(crate) struct WatchArgs {
    /// KEY, and the end of a range
    #[arg(value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// A command to run for every change; ETCD_WATCH_KEY and the like tell it which
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
    /// Read watches and "progress" from stdin, a line each
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Every key that begins with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// The revision to begin with; 0 is from now on
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Print what was there before
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Print now and then how far the watch has come
    #[arg(long)]
    pub(crate) progress_notify: bool,
}

/// `txn`.
#[derive(Args, Debug)]
pub(crate) struct TxnArgs {
    /// Say which part is read
    #[arg(short, long)]
    pub(crate) interactive: bool,
    #[arg(hide = true)]
    pub(crate) words: Vec<OsString>,
}
