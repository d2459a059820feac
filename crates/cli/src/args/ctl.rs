//! Defines the command trees of etcdctl and etcdutl.

use super::kv::{CompactionArgs, ElectArgs, KeyCommand, LeaseCommand, TxnArgs};
use super::maintenance::{AlarmCommand, CheckCommand, DefragArgs, EndpointArgs, Ignored};
use super::member::{CtlMemberCommand, MemberArgs};
use super::security::{AuthSwitchCommand, RoleCommand, UserCommand, hidden};
use super::snapshot::{FileArgs, RestoreArgs, SaveArgs};
use clap::{Args, Parser, Subcommand};
use flags::duration;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// `ctl`, and the `etcdctl` symlink.
#[derive(Subcommand, Debug)]
pub(crate) enum CtlCommand {
    #[command(flatten)]
    Key(KeyCommand),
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
    /// Campaign in a leader election, or observe it
    ///
    /// Waits until it is elected, prints its key and PROPOSAL, and leads until interrupted.
    Elect(ElectArgs),
    /// Discard the history before a revision
    Compaction(CompactionArgs),
    /// List and disarm alarms
    #[command(subcommand)]
    Alarm(AlarmCommand),
    /// Transfer leadership to another member
    ///
    /// MEMBER is a name or a hexadecimal ID. The current leader must be among --endpoints.
    MoveLeader(MemberArgs),
    /// Query the status, health or data hash of individual endpoints
    Endpoint(EndpointArgs),
    /// Manage the members of the cluster
    #[command(subcommand)]
    Member(CtlMemberCommand),
    /// Enable or disable authentication
    #[command(subcommand)]
    Auth(AuthSwitchCommand),
    /// Manage users
    #[command(subcommand, mut_subcommand("remove", hidden))]
    User(UserCommand),
    /// Manage roles and their permissions
    #[command(subcommand, mut_subcommand("remove", hidden))]
    Role(RoleCommand),
    /// Defragment the storage of members
    Defrag(DefragArgs),
    /// Save, inspect and restore backups
    #[command(subcommand)]
    Snapshot(CtlSnapshotCommand),
    /// Check the performance of the cluster
    #[command(subcommand)]
    Check(CheckCommand),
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
}

/// `ctl snapshot`.
#[derive(Subcommand, Debug)]
pub(crate) enum CtlSnapshotCommand {
    /// Save a backup from one endpoint
    Save(SaveArgs),
    #[command(flatten)]
    File(BackupFileCommand),
}

/// The subcommands of etcd's `snapshot` that need no cluster.
#[derive(Subcommand, Debug)]
pub(crate) enum BackupFileCommand {
    /// Verify a backup, ours or etcd's, and show its contents
    Status(FileArgs),
    /// Create the data directory of a new cluster's member from a backup, ours or etcd's
    ///
    /// As in etcd, revisions repeat unless you pass --bump-revision and --mark-compacted. `trimaran recover cluster` has a safe
    /// default.
    Restore(Box<RestoreArgs>),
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
