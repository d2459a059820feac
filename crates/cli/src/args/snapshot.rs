//! Defines the arguments of `snapshot`, and of the commands that create a data directory from a file.

use super::consul::TokenArgs;
use clap::{Args, Subcommand, ValueEnum, value_parser};
use flags::KeyArgs;
use flags::{duration, value};
use offline::RevisionBump;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// `snapshot`.
#[derive(Subcommand, Debug)]
pub(crate) enum SnapshotCommand {
    /// Save a backup of all keyspaces, or of the one given by --keyspace
    Save(SaveArgs),
    /// Save backups to a directory at intervals, verify each, and delete the oldest
    ///
    /// A backup is deleted only after a newer one has been verified. A failed one is reported and retried.
    Schedule(ScheduleArgs),
    /// Verify a backup, ours or etcd's, and show its contents
    Status(FileArgs),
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
}

/// The format of a backup.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FileFormat {
    Trimaran,
    Etcd,
}

/// `snapshot save`.
#[derive(Args, Debug)]
pub(crate) struct SaveArgs {
    #[arg(hide = true, value_name = "FILE")]
    pub(crate) words: Vec<OsString>,
    /// File format; etcd's holds one keyspace of one shard, and for `default` the users [default: trimaran; as `etcdctl`, etcd]
    #[arg(long)]
    pub(crate) format: Option<FileFormat>,
    #[command(flatten)]
    pub(crate) recipients: RecipientArgs,
}

/// Who can read a backup.
#[derive(Args, Debug)]
pub(crate) struct RecipientArgs {
    /// Encrypt to this public key of age or SSH, or to those in this file; may be repeated; needs the program `age`
    #[arg(long, value_name = "RECIPIENT")]
    pub(crate) encrypt_to: Vec<String>,
}

/// How an encrypted backup is read.
#[derive(Args, Default, Debug)]
pub(crate) struct IdentityArgs {
    /// File with the private key of an encrypted backup; needs the program `age`
    #[arg(long, value_name = "FILE")]
    pub(crate) identity: Option<PathBuf>,
}

/// `snapshot schedule`.
#[derive(Args, Debug)]
pub(crate) struct ScheduleArgs {
    /// Directory for the backups; created if missing
    pub(crate) directory: PathBuf,
    /// Time between backups; without it, one is saved, as for cron or a systemd timer
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) every: Option<Duration>,
    /// Number of backups to keep
    #[arg(long, value_name = "COUNT", default_value = "24", value_parser = value_parser!(u16).range(1..))]
    pub(crate) keep: u16,
    /// File format; etcd's holds only `default` and the users
    #[arg(long, default_value = "trimaran")]
    pub(crate) format: FileFormat,
    #[command(flatten)]
    pub(crate) recipients: RecipientArgs,
    /// Shell command that gets each verified file as "$1"; the backup fails if it does
    #[arg(long, value_name = "COMMAND")]
    pub(crate) upload: Option<String>,
    /// Time after which that command is killed
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration::parse, requires = "upload")]
    pub(crate) upload_timeout: Duration,
}

/// `snapshot status`.
#[derive(Args, Debug)]
pub(crate) struct FileArgs {
    #[arg(hide = true, value_name = "FILE")]
    pub(crate) words: Vec<OsString>,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
}

/// `export`.
#[derive(Args, Debug)]
pub(crate) struct ExportArgs {
    /// A backup, or the data directory of a stopped node; of several directories, the newest state is used
    #[arg(value_name = "SOURCE", required_unless_present = "zookeeper_config")]
    pub(crate) sources: Vec<PathBuf>,
    /// ZooKeeper's dataDir, in which version-2 is written
    #[arg(long, value_name = "DIR", required_unless_present = "zookeeper_config")]
    pub(crate) into: Option<PathBuf>,
    /// A zoo.cfg. Without SOURCE, the data directory of its node is read; without --into, its dataDir and dataLogDir are
    /// written
    #[arg(long, value_name = "FILE")]
    pub(crate) zookeeper_config: Option<String>,
    #[command(flatten)]
    pub(crate) keys: KeyArgs,
}

/// `recover cluster` and `import`.
#[derive(Args, Default, Debug)]
pub(crate) struct RestoreArgs {
    #[arg(hide = true, value_name = "FILE")]
    pub(crate) words: Vec<OsString>,
    /// Data directory to create; must be empty or missing [default: NAME.trimaran; as `etcdutl`, NAME.etcd]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<String>,
    /// A zoo.cfg, which supplies the settings as it does for `server`. Without FILE, `import` reads its dataDir and
    /// dataLogDir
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
    /// Peer URLs of this member [default: its entry in --initial-cluster, or http://localhost:2380]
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
    /// Restore the backup of an encrypted cluster without a master key
    #[arg(long)]
    pub(crate) allow_plaintext: bool,
    /// Raise revisions by NUMBER, or to:NUMBER, and discard the history, so that no revision repeats; 0 keeps both [default for `recover cluster`: a safe value from the clock; otherwise 0]
    #[arg(long, value_name = "NUMBER", value_parser = revision_bump)]
    pub(crate) bump_revision: Option<RevisionBump>,
    /// etcd's tools require this with --bump-revision, which always discards the history.
    #[arg(long, hide = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = value::switch)]
    pub(crate) mark_compacted: Option<bool>,
    /// Accept a file of etcd without a valid SHA-256, such as a copy of its member/snap/db; ignore ZooKeeper's digest
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = value::switch)]
    pub(crate) skip_hash_check: Option<bool>,
    #[command(flatten)]
    pub(crate) keys: KeyArgs,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
    /// Accepted for etcdutl's scripts; there is no memory map.
    #[arg(long, hide = true)]
    pub(crate) initial_memory_map_size: Option<u64>,
    /// Refused: the log is always in the data directory.
    #[arg(long, hide = true)]
    pub(crate) wal_dir: Option<String>,
}

/// `snapshot import`.
#[derive(Args, Debug)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    pub(crate) restore: RestoreArgs,
    /// For Consul's export: replace keys that exist with another value or other flags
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
