//! Defines the arguments of `recover`, which has every command that gets data back.

use super::keyspace::ConsentArgs;
use super::kv::RevertArgs;
use super::snapshot::{IdentityArgs, RestoreArgs, revision_bump};
use clap::{Args, Subcommand, value_parser};
use flags::{KeyArgs, duration};
use offline::RevisionBump;
use std::path::PathBuf;
use std::time::Duration;

/// `recover`.
#[derive(Subcommand, Debug)]
pub(crate) enum RecoverCommand {
    /// Undo a mistaken write or deletion
    ///
    /// Without --to-revision or --from-keyspace, lists the last revisions of the range. With them, shows what would
    /// change, and --yes writes it. Keys that have changed after the mistake are skipped, so the command can be repeated.
    ///
    /// Without --yes or --dry-run, it exits with code 1 if something would change. With --yes, it exits with code 0 if the range is as it was, and with 5 if only skipped keys differ or a copy could not be verified.
    Keys(RevertArgs),
    /// Restore one keyspace from a backup into the running cluster
    ///
    /// The keyspace serves its present data until the backup is uploaded and verified. Users and other keyspaces do not change.
    /// If this command is interrupted during the upload, run it again; later, the cluster finishes the restore.
    Keyspace(RecoverKeyspaceArgs),
    /// Rebuild shards that have permanently lost their quorum, from their best replicas or a backup
    ///
    /// Acknowledged writes may be lost. If the missing members can be started again, do that instead. Without --yes, this shows
    /// the plan and changes nothing.
    Shards(RecoverShardsArgs),
    /// Create a new cluster from the surviving members after most voters are lost (unsafe)
    ///
    /// Acknowledged writes that only the lost members had are lost, and this command cannot detect them.
    ///
    /// Stop the surviving members and copy their data directories to one machine, including damaged ones. Their data is
    /// not modified. Without --into or --in-place, the command only shows what it would keep and lose.
    Quorum(RecoverQuorumArgs),
    /// Create a new cluster from a backup, ours or etcd's
    ///
    /// Stop the old members first. This command creates the data directory of one new member. Start that member with the same
    /// --name, --data-dir and --initial-cluster.
    ///
    /// Revisions are raised above any that clients have seen, and the history is discarded. All members need the same
    /// revision, so if --initial-cluster lists several, the command restores nothing: it prints what to run on each of them,
    /// and exits with code 1.
    Cluster(Box<RestoreArgs>),
}

/// What protects clients from the loss of acknowledged writes.
#[derive(Args, Debug)]
pub(crate) struct LossArgs {
    /// Raise revisions by NUMBER, or to:NUMBER, so that none repeats [default: a safe value from the clock; 0 under a new name]
    #[arg(long, value_name = "NUMBER", value_parser = revision_bump)]
    pub(crate) bump_revision: Option<RevisionBump>,
    /// Time for which no lock is granted; required if the default exceeds 10m [default: the longest TTL of a lease or session, and at least 60s if some are unknown]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) lock_delay: Option<Duration>,
}

/// `recover keyspace`.
#[derive(Args, Debug)]
pub(crate) struct RecoverKeyspaceArgs {
    /// Name of the keyspace in the backup
    pub(crate) name: String,
    /// The backup, ours or etcd's
    #[arg(long, value_name = "FILE")]
    pub(crate) from: PathBuf,
    /// Restore it under this name; required for `default`
    #[arg(long = "as", value_name = "NEW")]
    pub(crate) new_name: Option<String>,
    /// Restore a shard of etcd's API as it was at this revision, which must be in the history of the backup
    #[arg(long, value_name = "REVISION", value_parser = value_parser!(u64).range(1..))]
    pub(crate) to_revision: Option<u64>,
    /// The shard that --to-revision is of, if the backup has several; the others are restored as they were saved
    #[arg(long, value_name = "NUMBER", requires = "to_revision")]
    pub(crate) shard: Option<usize>,
    /// Restore it even if that switches its ACLs off, or lets callers without a token read or write
    #[arg(long)]
    pub(crate) allow_weaker_acls: bool,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
    #[command(flatten)]
    pub(crate) loss: LossArgs,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// `recover shards`.
#[derive(Args, Debug)]
pub(crate) struct RecoverShardsArgs {
    /// Name of the keyspace; all its shards without a quorum are recovered
    #[arg(id = "name", value_name = "KEYSPACE")]
    pub(crate) name: String,
    /// Remove these members, which must be all the missing holders of those shards, and permanently stopped
    #[arg(long, value_name = "MEMBER,…", value_delimiter = ',')]
    pub(crate) remove: Vec<String>,
    /// A backup, for the shards that have no surviving replica or only an older one
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Let a shard start empty if it has neither a replica nor a backup
    #[arg(long)]
    pub(crate) allow_missing_shards: bool,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
    #[command(flatten)]
    pub(crate) loss: LossArgs,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// `recover quorum`.
#[derive(Args, Debug)]
pub(crate) struct RecoverQuorumArgs {
    /// Data directories of the stopped survivors
    #[arg(required = true, value_name = "DIR")]
    pub(crate) directories: Vec<PathBuf>,
    /// Create this data directory for the first member of the new cluster
    #[arg(long, value_name = "DIR")]
    pub(crate) into: Option<PathBuf>,
    /// Put the new member into the first directory, and keep the old one in its folder before-recovery
    #[arg(long, conflicts_with = "into")]
    pub(crate) in_place: bool,
    /// Name of the new member
    #[arg(long, default_value = "default")]
    pub(crate) name: String,
    /// Peer URLs of the new member
    #[arg(
        long,
        default_value = "http://localhost:2380",
        value_name = "URL,…",
        value_delimiter = ',',
        overrides_with = "initial_advertise_peer_urls"
    )]
    pub(crate) initial_advertise_peer_urls: Vec<String>,
    /// Raise revisions by NUMBER, or to:NUMBER, so that none repeats [default: a safe value from the clock]
    #[arg(long, value_name = "NUMBER", value_parser = revision_bump)]
    pub(crate) bump_revision: Option<RevisionBump>,
    /// Delete and list the keys whose large values are damaged in every directory, and leave out the writes that need them
    #[arg(long)]
    pub(crate) drop_lost_values: bool,
    #[command(flatten)]
    pub(crate) keys: KeyArgs,
}
