//! Defines the arguments of the client commands, with etcdctl's names and flags. The crate `flags` parses
//! values and environment variables. Uses `failure` and `os`.
//!
//! The doc comments are the help texts; `help` adds the examples. A field `words` holds positional arguments that the
//! command counts itself, so that its errors match those of etcdctl.

mod client;
pub(crate) mod consistency;
mod consul;
mod keyspace;
mod kv;
mod maintenance;
mod security;
mod snapshot;

pub(crate) use self::{
    client::*, consul::*, keyspace::*, kv::*, maintenance::*, security::*, snapshot::*,
};
use clap::{Args, Parser, Subcommand};
use flags::duration;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// What `--version` prints after the name. The allocator tells an installed program from a development build.
const VERSION: &str = if ingress::allocator::IS_JEMALLOC {
    concat!(env!("CARGO_PKG_VERSION"), " (jemalloc)")
} else {
    concat!(env!("CARGO_PKG_VERSION"), " (system allocator)")
};

/// A fault-tolerant, replicated key-value store for the clients of etcd, ZooKeeper and Consul
#[derive(Parser, Debug)]
#[command(name = "trimaran", args_override_self = true, version = VERSION, infer_subcommands = true)]
pub(crate) struct Root {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) command: RootCommand,
}

/// The top-level commands. Each that is not hidden must be listed in a group of `help`.
#[derive(Subcommand, Debug)]
pub(crate) enum RootCommand {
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
    /// Undo a mistake in a key or a range of keys
    ///
    /// Without --to-revision or --from-keyspace, lists the last revisions of the range. With them, shows what would
    /// change, and --yes writes it. Keys that have changed after the mistake are skipped, so the command can be repeated.
    ///
    /// Exits with code 0 if the range is as it was, and with 5 if only skipped keys differ or a copy could not be verified.
    Revert(RevertArgs),
    /// Print changes to a key or a range of keys as they happen
    ///
    /// If COMMAND is given, it runs once for each event, with ETCD_WATCH_KEY, ETCD_WATCH_VALUE, ETCD_WATCH_EVENT_TYPE
    /// and ETCD_WATCH_REVISION in its environment.
    Watch(WatchArgs),
    /// Run a transaction that is read from stdin
    ///
    /// The input has three parts, each ended by an empty line: the comparisons, the requests to run if all are true,
    /// and the requests to run otherwise.
    ///
    /// A comparison looks like `value("k") = "v"` or `mod("k") > "5"`; the other targets are create, version and lease.
    /// A request is put, get or del with its options.
    Txn(TxnArgs),
    /// Manage leases, which delete their keys when they expire
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Acquire a distributed lock, and optionally run a command under it
    ///
    /// Without COMMAND, prints the lock key and holds the lock until interrupted.
    ///
    /// COMMAND gets ETCD_LOCK_KEY, ETCD_LOCK_REV and TRIMARAN_FENCE in its environment. TRIMARAN_FENCE is a fencing
    /// token: it is higher than that of every earlier holder. If the lock is lost, the command gets SIGTERM, and then
    /// SIGKILL.
    Lock(LockArgs),
    /// Campaign in a leader election, or observe it
    ///
    /// Waits until it is elected, prints its key and PROPOSAL, and leads until interrupted.
    Elect(ElectArgs),
    /// List, register and deregister services
    ///
    /// These are the services of Consul's API, so the members need --listen-consul-urls. An instance belongs to the agent
    /// at which it was registered. Each server has one; that of another host is usually at --endpoints 127.0.0.1:8500.
    Service(ServiceArgs),
    /// Discard the history before a revision
    Compaction(CompactionArgs),
    /// List and disarm alarms
    #[command(subcommand)]
    Alarm(AlarmCommand),
    /// Transfer leadership to another member
    ///
    /// MEMBER is a name or a hexadecimal ID. The current leader must be among --endpoints.
    MoveLeader(MemberArgs),
    /// Show the health of the cluster and how many nodes can be lost
    ///
    /// Exits with code 5 if some keys cannot be written, if that is unknown, or if more than one cluster responds.
    Status(ClusterStatusArgs),
    /// Check the cluster or this machine for problems and suggest fixes
    ///
    /// Changes nothing. Each finding is `critical`, a `warning` or a `notice`. Exits with code 5 if one is critical.
    Doctor(DoctorArgs),
    /// Query the status, health or data hash of individual endpoints
    Endpoint(EndpointArgs),
    /// Manage the members of the cluster
    #[command(subcommand)]
    Member(MemberCommand),
    /// Enable or disable authentication
    #[command(subcommand)]
    Auth(AuthCommand),
    /// Manage users
    #[command(subcommand)]
    User(UserCommand),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(RoleCommand),
    /// Manage keyspaces other than `default`
    #[command(subcommand)]
    Keyspace(KeyspaceCommand),
    /// Show recent cluster events, such as elections and shard moves
    Events(EventsArgs),
    /// List nodes, and drain their shards
    #[command(subcommand)]
    Node(NodeCommand),
    /// List and move the shards of keyspaces
    #[command(subcommand)]
    Shard(ShardCommand),
    /// Show and finish a rolling upgrade
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Show and rotate the keys that encrypt the members' files
    #[command(subcommand)]
    Encryption(EncryptionCommand),
    /// Defragment the storage of members
    Defrag(DefragArgs),
    /// Save, inspect and restore backups
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Create a member's data directory from etcd's snapshot, or the directory of a stopped etcd or ZooKeeper
    ///
    /// Of etcd, history, revisions, leases, users and roles are kept. Of ZooKeeper, the znodes are kept with their ACLs and
    /// Stats, but no sessions and ephemeral znodes. The result is read back, and FILE is not changed. Import each
    /// member from the same source, then start it with the same flags.
    ///
    /// If FILE is the JSON of `consul kv export`, or `-` for stdin, its keys and their flags go into the running cluster at
    /// --endpoints instead. They are read back, and no key is replaced without --overwrite.
    Import(Box<ImportArgs>),
    /// Write the files from which a ZooKeeper starts, to go back to it
    ///
    /// The znodes are kept with their ACLs and Stats, but no sessions and ephemeral znodes. Zxids go on in a later epoch.
    /// The result is read back, and SOURCE is not changed. Every member of an ensemble needs an export with the same hash.
    ///
    /// The files that were imported are moved into a subdirectory. Any other files of ZooKeeper are refused.
    Export(ExportArgs),
    /// Check the performance of the cluster
    #[command(subcommand)]
    Check(CheckCommand),
    /// Measure throughput and latency
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Print the version of trimaran and of its API
    Version(Ignored),
    /// Print a script that completes the commands in a shell
    Completion(CompletionArgs),
    /// Print the client options
    #[command(hide = true)]
    Options(Ignored),
    /// Not supported; `trimaran snapshot` copies a cluster
    #[command(hide = true)]
    MakeMirror(DelegatedArgs),
    /// Not supported; see `trimaran upgrade`
    #[command(hide = true)]
    Downgrade(DelegatedArgs),
    /// Run a node
    Server(DelegatedArgs),
    /// Run the agent of a host, which holds its services and runs their health checks
    Agent(DelegatedArgs),
    /// Run a proxy that balances the calls of unmodified clients
    Proxy(DelegatedArgs),
    /// Run a local cluster for development, and inject faults
    Dev(DelegatedArgs),
    /// Run the server code in a deterministic simulation
    Sim(DelegatedArgs),
    /// Create and revoke TLS certificates
    Certs(DelegatedArgs),
    /// Plan shard placement without a cluster
    Ring(DelegatedArgs),
    /// Create a new cluster from the survivors of a lost quorum
    UnsafeRecover(DelegatedArgs),
}

/// The commands of etcd's tool for files, in Trimaran
#[derive(Parser, Debug)]
#[command(name = "etcdutl", args_override_self = true, infer_subcommands = true)]
pub(crate) struct Etcdutl {
    /// Output format: simple, table, json or fields [default: simple]
    #[arg(short, long, global = true, value_name = "FORMAT")]
    pub(crate) write_out: Option<String>,
    /// Accepted for etcdutl's scripts; a file that is in use is refused at once.
    #[arg(long, global = true, hide = true, value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
    #[command(subcommand)]
    pub(crate) command: EtcdutlCommand,
}

/// The commands of `etcdutl`.
#[derive(Subcommand, Debug)]
pub(crate) enum EtcdutlCommand {
    /// Inspect and restore backups
    #[command(subcommand)]
    Snapshot(BackupFileCommand),
    /// Check that a data directory is not in use; only a running node defragments
    Defrag {
        /// Data directory of a stopped node
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
    /// Print the version
    Version(Ignored),
    /// Print a script that completes the commands in a shell
    Completion(CompletionArgs),
    /// Not supported; `etcdctl endpoint hashkv` compares running members
    Hashkv(DelegatedArgs),
    /// Not supported; see `trimaran upgrade`
    Migrate(DelegatedArgs),
}

/// `completion`.
#[derive(Args, Debug)]
pub(crate) struct CompletionArgs {
    /// The shell
    pub(crate) shell: clap_complete::Shell,
}

/// The arguments of a command that has its own parser, or is refused.
#[derive(Args, Debug)]
pub(crate) struct DelegatedArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    pub(crate) words: Vec<OsString>,
}
