//! Defines the arguments of the client commands: Trimaran's own command tree, and the etcdctl tree
//! under `ctl`. Values and environment variables are parsed by the `flags` crate. Uses `failure`
//! and `os`.
//!
//! The doc comments in this module are the help text, and `help` adds the examples. Fields named
//! `words` hold positional arguments that the command validates itself, so that its error messages
//! match etcdctl's.

mod client;
pub(crate) mod consistency;
mod consul;
mod ctl;
mod keyspace;
mod kv;
mod maintenance;
mod member;
mod recover;
mod security;
mod snapshot;

pub(crate) use self::{
    client::*, consul::*, ctl::*, keyspace::*, kv::*, maintenance::*, member::*, recover::*,
    security::*, snapshot::*,
};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, Subcommand};

/// The version string printed by `--version`. It includes the allocator, which distinguishes an
/// installed binary from a development build.
const VERSION: &str = if ingress::allocator::IS_JEMALLOC {
    concat!(env!("CARGO_PKG_VERSION"), " (jemalloc)")
} else {
    concat!(env!("CARGO_PKG_VERSION"), " (system allocator)")
};

/// A fault-tolerant, replicated key-value store compatible with etcd, ZooKeeper and Consul clients
#[derive(Parser, Debug)]
#[command(name = "trimaran", args_override_self = true, version = VERSION, infer_subcommands = true)]
pub(crate) struct Root {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) command: RootCommand,
}

/// The top-level commands. Each one must also be listed under a heading in the `help` module.
#[derive(Subcommand, Debug)]
pub(crate) enum RootCommand {
    #[command(flatten)]
    Key(KeyCommand),
    /// List, register and deregister services
    ///
    /// These commands use the Consul API, so the members must run with --listen-consul-urls. An
    /// instance belongs to the agent it was registered with. Every server has a built-in agent. On
    /// other hosts, the local agent is usually at --endpoints 127.0.0.1:8500.
    Service(ServiceArgs),
    /// Show cluster health and how many member failures it can tolerate
    ///
    /// In the member table, LEADS is the number of shards that the member leads, and BEHIND is the
    /// number of log entries that it has not applied yet. See `trimaran member list --help` for
    /// ROLE, HEALTH and MODE. In the keyspace table, LED is the number of shards that have a
    /// leader, and SPARE is the number of additional member failures that the keyspace can
    /// tolerate.
    ///
    /// Exits with code 5 if some keys are not writable, if their availability is unknown, or if the
    /// endpoints belong to more than one cluster.
    Status(ClusterStatusArgs),
    /// Check the cluster or this machine for problems and suggest fixes
    ///
    /// This command makes no changes. Each finding has the severity `critical`, `warning` or
    /// `notice`. Exits with code 5 if any finding is critical.
    Doctor(DoctorArgs),
    /// Show recent cluster events, such as elections and shard moves
    Events(EventsArgs),
    /// List, add and remove members, and take them out for maintenance
    #[command(subcommand)]
    Member(MemberCommand),
    /// Create, change and remove keyspaces
    #[command(subcommand)]
    Keyspace(KeyspaceCommand),
    /// List and move the shards of keyspaces
    #[command(subcommand)]
    Shard(ShardCommand),
    /// Show and finish a rolling upgrade
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Save and inspect backups, and migrate data from other systems
    ///
    /// To restore a backup, see `trimaran recover --help`.
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Undo a mistake, restore a backup, or recover from quorum loss
    #[command(subcommand, long_about = include_str!("../help/recover.txt").trim_end())]
    Recover(RecoverCommand),
    /// Manage authentication, users and roles
    #[command(subcommand)]
    Auth(AuthCommand),
    /// Manage the keys used for encryption at rest
    #[command(subcommand)]
    Encryption(EncryptionCommand),
    /// Measure throughput and latency
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Run etcdctl commands, such as txn, lease, endpoint and defrag
    ///
    /// These commands have the same flags and output as etcdctl. You can also run them through a
    /// symlink named `etcdctl`.
    #[command(subcommand)]
    Ctl(CtlCommand),
    /// Run a cluster member
    Server(DelegatedArgs),
    /// Run an agent that registers this host's services and runs their health checks
    Agent(DelegatedArgs),
    /// Run a load-balancing proxy for unmodified clients
    Proxy(DelegatedArgs),
    /// Run a local development cluster and inject faults
    Dev(DelegatedArgs),
    /// Run the server code in a deterministic simulation
    Sim(DelegatedArgs),
    /// Create and revoke TLS certificates
    Certs(DelegatedArgs),
}

/// Returns a `--write-out` parser for commands that support only text and JSON output.
pub(crate) fn is_json() -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::new(["simple", "json"]).map(|format| format == "json")
}
