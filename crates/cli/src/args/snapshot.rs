//! Defines the arguments of `snapshot`, and of the commands that create a data directory from a file.

use super::consul::TokenArgs;
use clap::{Args, Subcommand, ValueEnum, value_parser};
use flags::KeyArgs;
use flags::{duration, value};
use offline::RevisionBump;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// Subcommands of `snapshot`.
#[derive(Subcommand, Debug)]
pub(crate) enum SnapshotCommand {
    /// Back up all keyspaces, or only the one selected with --keyspace
    Save(SaveArgs),
    /// Save and verify backups periodically, and delete the oldest ones
    ///
    /// A backup is deleted only after a newer one has been verified. Failed backups are reported
    /// and retried.
    Schedule(ScheduleArgs),
    /// Verify a Trimaran or etcd backup and summarize its contents
    Status(FileArgs),
    /// Create a member's data directory from an etcd snapshot or a stopped etcd or ZooKeeper server
    ///
    /// An etcd import preserves history, revisions, leases, users and roles. A ZooKeeper import
    /// preserves znodes with their ACLs and Stats, but not sessions or ephemeral znodes. The result
    /// is verified, and FILE is not modified. Import every member from the same source, then start
    /// each member with the flags you used for its import.
    ///
    /// If FILE contains the JSON output of `consul kv export` (use `-` for stdin), its keys and
    /// flags are instead written to the running cluster at --endpoints and then verified. Existing
    /// keys are only replaced with --overwrite.
    Import(Box<ImportArgs>),
    /// Export data as ZooKeeper files, to migrate back to ZooKeeper
    ///
    /// The export preserves znodes with their ACLs and Stats, but not sessions or ephemeral znodes.
    /// Zxids continue in a later epoch. The result is verified, and SOURCE is not modified. The
    /// exports for all members of an ensemble must have the same hash.
    ///
    /// The ZooKeeper files that were originally imported are moved to a subdirectory. The export
    /// fails if the destination contains any other ZooKeeper files.
    Export(ExportArgs),
}

/// The file format of a backup.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FileFormat {
    Trimaran,
    Etcd,
}

/// Arguments of `snapshot save`.
#[derive(Args, Debug)]
pub(crate) struct SaveArgs {
    #[arg(hide = true, value_name = "FILE")]
    pub(crate) words: Vec<OsString>,
    /// File format; the etcd format holds one single-shard keyspace, plus the users if that
    /// keyspace is `default` [default: trimaran; etcd when run as `etcdctl`]
    #[arg(long)]
    pub(crate) format: Option<FileFormat>,
    #[command(flatten)]
    pub(crate) recipients: RecipientArgs,
}

/// Options for encrypting a backup.
#[derive(Args, Debug)]
pub(crate) struct RecipientArgs {
    /// Encrypt to this age or SSH public key, or to the keys listed in this file; may be repeated
    #[arg(long, value_name = "RECIPIENT")]
    pub(crate) encrypt_to: Vec<String>,
    /// Save an unencrypted backup even if the cluster encrypts its data at rest
    #[arg(long)]
    pub(crate) allow_plaintext: bool,
}

/// Options for decrypting a backup.
#[derive(Args, Default, Debug)]
pub(crate) struct IdentityArgs {
    /// Private key file for decrypting the backup
    #[arg(long, value_name = "FILE")]
    pub(crate) identity: Option<PathBuf>,
}

/// Arguments of `snapshot schedule`.
#[derive(Args, Debug)]
pub(crate) struct ScheduleArgs {
    /// Directory for the backups; created if missing
    pub(crate) directory: PathBuf,
    /// Interval between backups; if omitted, saves one backup and exits, for use with cron or a
    /// systemd timer
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) every: Option<Duration>,
    /// Number of backups to keep
    #[arg(long, value_name = "COUNT", default_value = "24", value_parser = value_parser!(u16).range(1..))]
    pub(crate) keep: u16,
    /// File format; the etcd format holds only the `default` keyspace and the users
    #[arg(long, default_value = "trimaran")]
    pub(crate) format: FileFormat,
    #[command(flatten)]
    pub(crate) recipients: RecipientArgs,
    /// Shell command to run on each verified backup, with the path in "$1"; if it fails, the backup
    /// counts as failed
    #[arg(long, value_name = "COMMAND")]
    pub(crate) upload: Option<String>,
    /// Kill the --upload command if it runs longer than this
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration::parse, requires = "upload")]
    pub(crate) upload_timeout: Duration,
}

/// Arguments of `snapshot status`.
#[derive(Args, Debug)]
pub(crate) struct FileArgs {
    #[arg(hide = true, value_name = "FILE")]
    pub(crate) words: Vec<OsString>,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
}

/// Arguments of `snapshot export`.
#[derive(Args, Debug)]
pub(crate) struct ExportArgs {
    /// Backup file or data directory of a stopped member; if several directories are given, the
    /// most recent state is used
    #[arg(value_name = "SOURCE", required_unless_present = "zookeeper_config")]
    pub(crate) sources: Vec<PathBuf>,
    /// ZooKeeper dataDir in which to create the version-2 directory
    #[arg(long, value_name = "DIR", required_unless_present = "zookeeper_config")]
    pub(crate) into: Option<PathBuf>,
    /// Path to a zoo.cfg; SOURCE defaults to that member's data directory, and --into to its
    /// dataDir and dataLogDir
    #[arg(long, value_name = "FILE")]
    pub(crate) zookeeper_config: Option<String>,
    /// Export the data of an encrypted cluster, although ZooKeeper's files are not encrypted
    #[arg(long)]
    pub(crate) allow_plaintext: bool,
    #[command(flatten)]
    pub(crate) keys: KeyArgs,
}

/// Arguments of `recover cluster` and `snapshot import`.
#[derive(Args, Default, Debug)]
pub(crate) struct RestoreArgs {
    #[arg(hide = true, value_name = "FILE")]
    pub(crate) words: Vec<OsString>,
    /// Data directory to create; must be empty or not exist [default: NAME.trimaran; NAME.etcd when
    /// run as `etcdutl`]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<String>,
    /// Read settings from this zoo.cfg, as `server` does; if FILE is omitted, `import` reads its
    /// dataDir and dataLogDir
    #[arg(long, value_name = "FILE")]
    pub(crate) zookeeper_config: Option<String>,
    /// Name of the member in the new cluster [default: default]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Members of the new cluster [default: only this member]
    #[arg(long, value_name = "NAME=URL,…")]
    pub(crate) initial_cluster: Option<String>,
    /// Token that distinguishes clusters restored from the same file [default: etcd-cluster]
    #[arg(long, value_name = "TEXT")]
    pub(crate) initial_cluster_token: Option<String>,
    /// Peer URLs of this member; Trimaran commands first look for them in --initial-cluster
    /// [default: http://localhost:2380]
    #[arg(long, value_name = "URL,…")]
    pub(crate) initial_advertise_peer_urls: Option<String>,
    /// Consensus protocol: raft, paxos or zab [default: raft]
    #[arg(long, value_name = "NAME")]
    pub(crate) protocol: Option<String>,
    /// Omit users and roles; the new cluster starts with authentication disabled
    #[arg(long)]
    pub(crate) without_users: bool,
    /// Restore an incomplete backup; the missing shards start empty
    #[arg(long)]
    pub(crate) allow_missing_shards: bool,
    /// Allow restoring an encrypted cluster's backup without a master key, which stores the data
    /// unencrypted
    #[arg(long)]
    pub(crate) allow_plaintext: bool,
    /// Raise revisions by NUMBER (or to a value, with to:NUMBER) and discard the history, so that
    /// no revision is reused; 0 preserves revisions and history [default: a safe value based on the
    /// clock for `recover cluster`, otherwise 0]
    #[arg(long, value_name = "NUMBER", value_parser = revision_bump)]
    pub(crate) bump_revision: Option<RevisionBump>,
    /// Discard the history; the etcd tools require this with --bump-revision, and Trimaran commands
    /// imply it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = value::switch)]
    pub(crate) mark_compacted: Option<bool>,
    /// Accept an etcd file without a valid SHA-256 hash, such as a copy of member/snap/db; for
    /// ZooKeeper, skip the digest check
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = value::switch)]
    pub(crate) skip_hash_check: Option<bool>,
    #[command(flatten)]
    pub(crate) keys: KeyArgs,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
    /// Accepted for compatibility with etcdutl and ignored. Trimaran does not use a memory map.
    #[arg(long, hide = true)]
    pub(crate) initial_memory_map_size: Option<u64>,
    /// Not supported, because the log is always stored in the data directory.
    #[arg(long, hide = true)]
    pub(crate) wal_dir: Option<String>,
}

/// Arguments of `snapshot import`.
#[derive(Args, Debug)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    pub(crate) restore: RestoreArgs,
    /// When importing a Consul export, replace existing keys that have a different value or flags
    #[arg(long)]
    pub(crate) overwrite: bool,
    #[command(flatten)]
    pub(crate) token: TokenArgs,
}

/// Parses `NUMBER` or `to:NUMBER`.
pub(super) fn revision_bump(text: &str) -> Result<RevisionBump, &'static str> {
    let number = |text: &str| text.parse().ok().filter(|it| *it < 1 << 61);
    let bump = match text.strip_prefix("to:") {
        Some(floor) => number(floor).filter(|it| *it > 0).map(RevisionBump::To),
        None => number(text).map(RevisionBump::By),
    };
    bump.ok_or("expected a number below 2^61, or to:NUMBER")
}
