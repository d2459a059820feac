//! Defines the etcdctl and etcdutl command trees.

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

/// Subcommands of `ctl` and of the `etcdctl` symlink.
#[derive(Subcommand, Debug)]
pub(crate) enum CtlCommand {
    #[command(flatten)]
    Key(KeyCommand),
    /// Run a transaction read from stdin
    ///
    /// The input has three sections, each terminated by an empty line: the comparisons, the
    /// requests to run if all comparisons are true, and the requests to run otherwise.
    ///
    /// A comparison looks like `value("k") = "v"` or `mod("k") > "5"`. You can also compare create,
    /// version and lease. A request is a put, get or del command with its options.
    Txn(TxnArgs),
    /// Manage leases; keys attached to a lease are deleted when it expires
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Campaign in a leader election, or observe one
    ///
    /// The command waits until it is elected, prints its leader key and PROPOSAL, and remains the
    /// leader until it is interrupted.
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
    /// Print the trimaran version and the API version
    Version(Ignored),
    /// Generate a shell completion script
    Completion(CompletionArgs),
    /// Print the client options
    #[command(hide = true)]
    Options(Ignored),
    /// Not supported; use `trimaran snapshot` to copy a cluster
    #[command(hide = true)]
    MakeMirror(DelegatedArgs),
    /// Not supported; see `trimaran upgrade`
    #[command(hide = true)]
    Downgrade(DelegatedArgs),
}

/// Subcommands of `ctl snapshot`.
#[derive(Subcommand, Debug)]
pub(crate) enum CtlSnapshotCommand {
    /// Save a backup from one endpoint
    Save(SaveArgs),
    #[command(flatten)]
    File(BackupFileCommand),
}

/// The etcd `snapshot` subcommands that work on files and do not need a running cluster.
#[derive(Subcommand, Debug)]
pub(crate) enum BackupFileCommand {
    /// Verify a Trimaran or etcd backup and summarize its contents
    Status(FileArgs),
    /// Restore a Trimaran or etcd backup into a data directory for a member of a new cluster
    ///
    /// As in etcd, the restored cluster reuses revision numbers unless you pass --bump-revision and
    /// --mark-compacted. `trimaran recover cluster` avoids this by default.
    Restore(Box<RestoreArgs>),
}

/// Trimaran's implementation of etcdutl, the offline tool for etcd data files
#[derive(Parser, Debug)]
#[command(name = "etcdutl", args_override_self = true, infer_subcommands = true)]
pub(crate) struct Etcdutl {
    /// Output format: simple, table, json or fields [default: simple]
    #[arg(short, long, global = true, value_name = "FORMAT")]
    pub(crate) write_out: Option<String>,
    /// Accepted for compatibility with etcdutl and ignored. If a file is in use, the command fails
    /// immediately.
    #[arg(long, global = true, hide = true, value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
    #[command(subcommand)]
    pub(crate) command: EtcdutlCommand,
}

/// Subcommands of `etcdutl`.
#[derive(Subcommand, Debug)]
pub(crate) enum EtcdutlCommand {
    /// Inspect and restore backups
    #[command(subcommand)]
    Snapshot(BackupFileCommand),
    /// Check that a data directory is not in use; only running members can be defragmented
    Defrag {
        /// Data directory of a stopped member
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
    /// Print the version
    Version(Ignored),
    /// Generate a shell completion script
    Completion(CompletionArgs),
    /// Not supported; use `etcdctl endpoint hashkv` to compare running members
    Hashkv(DelegatedArgs),
    /// Not supported; see `trimaran upgrade`
    Migrate(DelegatedArgs),
}

/// Arguments of `completion`.
#[derive(Args, Debug)]
pub(crate) struct CompletionArgs {
    /// Shell to generate the script for
    pub(crate) shell: clap_complete::Shell,
}

/// Unparsed arguments, for commands that have their own parser or are not supported.
#[derive(Args, Debug)]
pub(crate) struct DelegatedArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    pub(crate) words: Vec<OsString>,
}
