//! Defines the arguments of the client commands: our own tree, and etcdctl's under `ctl`. The crate `flags` parses
//! values and environment variables. Uses `failure` and `os`.
//!
//! The doc comments are the help texts; `help` adds the examples. A field `words` holds positional arguments that the
//! command counts itself, so that its errors match those of etcdctl.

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

/// The top-level commands. Each must be listed in a group of `help`.
#[derive(Subcommand, Debug)]
pub(crate) enum RootCommand {
    #[command(flatten)]
    Key(KeyCommand),
    /// List, register and deregister services
    ///
    /// These are the services of Consul's API, so the members need --listen-consul-urls. An instance belongs to the agent
    /// at which it was registered. Each server has one; that of another host is usually at --endpoints 127.0.0.1:8500.
    Service(ServiceArgs),
    /// Show the health of the cluster and how many members can fail
    ///
    /// For each member, LEADS counts the shards that it leads, and BEHIND the log entries that it has yet to apply; `trimaran member
    /// list --help` explains ROLE, HEALTH and MODE. For each keyspace, LED counts the shards that have a leader, and SPARE the
    /// further member failures that it can tolerate.
    ///
    /// Exits with code 5 if some keys cannot be written, if that is unknown, or if more than one cluster responds.
    Status(ClusterStatusArgs),
    /// Check the cluster or this machine for problems and suggest fixes
    ///
    /// Changes nothing. Each finding is `critical`, a `warning` or a `notice`. Exits with code 5 if one is critical.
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
    /// Get data back: undo a mistake, restore a backup, or recover from a lost quorum
    #[command(subcommand, long_about = include_str!("../help/recover.txt").trim_end())]
    Recover(RecoverCommand),
    /// Manage authentication, users and roles
    #[command(subcommand)]
    Auth(AuthCommand),
    /// Show and rotate the keys that encrypt the members' files
    #[command(subcommand)]
    Encryption(EncryptionCommand),
    /// Measure throughput and latency
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Run the commands of etcdctl, such as txn, lease, endpoint and defrag
    ///
    /// They have etcdctl's flags and output. A symlink named `etcdctl` runs them too.
    #[command(subcommand)]
    Ctl(CtlCommand),
    /// Run a member of a cluster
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
}

/// Parses `--write-out` for the commands that print only text or JSON.
pub(crate) fn is_json() -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::new(["simple", "json"]).map(|format| format == "json")
}
