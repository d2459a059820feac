//! Defines the arguments of `recover`, which groups all data recovery commands.

use super::keyspace::ConsentArgs;
use super::kv::RevertArgs;
use super::snapshot::{IdentityArgs, RestoreArgs, revision_bump};
use clap::{Args, Subcommand, value_parser};
use flags::{KeyArgs, duration};
use offline::RevisionBump;
use std::path::PathBuf;
use std::time::Duration;

/// Subcommands of `recover`.
#[derive(Subcommand, Debug)]
pub(crate) enum RecoverCommand {
    /// Undo an accidental write or deletion
    ///
    /// Without --to-revision or --from-keyspace, lists the most recent revisions that changed the
    /// range. With either flag, shows what would change; add --yes to apply the changes. Keys that
    /// were modified after the mistake are skipped, so it is safe to run the command again.
    ///
    /// Without --yes or --dry-run, exits with code 1 if there are changes to apply. With --yes,
    /// exits with code 0 if the range was fully restored, or with code 5 if some keys were skipped
    /// or a copy could not be verified.
    Keys(RevertArgs),
    /// Restore one keyspace from a backup into the running cluster
    ///
    /// The keyspace keeps serving its current data until the backup has been uploaded and verified.
    /// Users and other keyspaces are not affected. If this command is interrupted during the
    /// upload, run it again. After the upload, the cluster finishes the restore automatically.
    Keyspace(RecoverKeyspaceArgs),
    /// Rebuild shards that have permanently lost quorum, from their most up-to-date replicas or a
    /// backup
    ///
    /// Acknowledged writes may be lost, so restart the missing members instead if you can. Without
    /// --yes, this command only shows the plan.
    Shards(RecoverShardsArgs),
    /// Create a new cluster from the surviving members after losing a majority of voters (unsafe)
    ///
    /// Acknowledged writes that were stored only on the lost members will be missing, and this
    /// command cannot detect them.
    ///
    /// Stop the surviving members and copy their data directories, including damaged ones, to one
    /// machine. The command does not modify their data. Without --into or --in-place, it only
    /// reports what would be kept and lost.
    Quorum(RecoverQuorumArgs),
    /// Create a new cluster from a Trimaran or etcd backup
    ///
    /// Stop the old members first. This command creates the data directory for one new member.
    /// Start that member with the same --name, --data-dir and --initial-cluster.
    ///
    /// Revisions are raised above any that clients have seen, and the history is discarded. All
    /// members must start at the same revision, so if --initial-cluster lists several members, this
    /// command does not restore anything. Instead, it prints the command to run on each member and
    /// exits with code 1.
    Cluster(Box<RestoreArgs>),
}

/// Options that protect clients from the effects of losing acknowledged writes.
#[derive(Args, Debug)]
pub(crate) struct LossArgs {
    /// Raise revisions by NUMBER (or to a value, with to:NUMBER) so that none is reused [default: a
    /// safe value based on the clock; 0 when restoring under a new name]
    #[arg(long, value_name = "NUMBER", value_parser = revision_bump)]
    pub(crate) bump_revision: Option<RevisionBump>,
    /// How long to wait before granting locks; required if the default exceeds 10m [default: the
    /// longest lease or session TTL, and at least 60s if some TTLs are unknown]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) lock_delay: Option<Duration>,
}

/// Arguments of `recover keyspace`.
#[derive(Args, Debug)]
pub(crate) struct RecoverKeyspaceArgs {
    /// Name of the keyspace in the backup
    pub(crate) name: String,
    /// Trimaran or etcd backup to restore from
    #[arg(long, value_name = "FILE")]
    pub(crate) from: PathBuf,
    /// Restore the keyspace under this name; required for `default`
    #[arg(long = "as", value_name = "NEW")]
    pub(crate) new_name: Option<String>,
    /// Restore an etcd API shard to this revision, which must be within the backup's history
    #[arg(long, value_name = "REVISION", value_parser = value_parser!(u64).range(1..))]
    pub(crate) to_revision: Option<u64>,
    /// Shard that --to-revision applies to, if the keyspace has several; the other shards are
    /// restored in full
    #[arg(long, value_name = "NUMBER", requires = "to_revision")]
    pub(crate) shard: Option<usize>,
    /// Restore the keyspace even if that disables its ACLs or allows reads or writes without a
    /// token
    #[arg(long)]
    pub(crate) allow_weaker_acls: bool,
    /// Use a backup of an encrypted cluster even if this cluster is not encrypted
    #[arg(long)]
    pub(crate) allow_plaintext: bool,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
    #[command(flatten)]
    pub(crate) loss: LossArgs,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// Arguments of `recover shards`.
#[derive(Args, Debug)]
pub(crate) struct RecoverShardsArgs {
    /// Name of the keyspace; every shard that has lost quorum is recovered
    #[arg(id = "name", value_name = "KEYSPACE")]
    pub(crate) name: String,
    /// Members to remove; must list every missing member that holds one of these shards, and they
    /// must never be started again
    #[arg(long, value_name = "MEMBER,…", value_delimiter = ',')]
    pub(crate) remove: Vec<String>,
    /// Backup to use for shards whose replicas are all lost or older than the backup
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Recreate a shard as empty if it has neither a replica nor a backup
    #[arg(long)]
    pub(crate) allow_missing_shards: bool,
    /// Use a backup of an encrypted cluster even if this cluster is not encrypted
    #[arg(long)]
    pub(crate) allow_plaintext: bool,
    #[command(flatten)]
    pub(crate) decryption: IdentityArgs,
    #[command(flatten)]
    pub(crate) loss: LossArgs,
    #[command(flatten)]
    pub(crate) consent: ConsentArgs,
}

/// Arguments of `recover quorum`.
#[derive(Args, Debug)]
pub(crate) struct RecoverQuorumArgs {
    /// Data directories of the surviving members, which must be stopped
    #[arg(required = true, value_name = "DIR")]
    pub(crate) directories: Vec<PathBuf>,
    /// Data directory to create for the first member of the new cluster
    #[arg(long, value_name = "DIR")]
    pub(crate) into: Option<PathBuf>,
    /// Create the new member in the first DIR, and move the old data to its before-recovery
    /// subdirectory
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
    /// Raise revisions by NUMBER (or to a value, with to:NUMBER) so that none is reused [default: a
    /// safe value based on the clock]
    #[arg(long, value_name = "NUMBER", value_parser = revision_bump)]
    pub(crate) bump_revision: Option<RevisionBump>,
    /// Create the cluster even if a shard has no current copy, or a keyspace would be missing
    #[arg(long)]
    pub(crate) allow_missing_shards: bool,
    /// Delete and list keys whose large values are damaged in every directory, and skip writes that
    /// depend on those values
    #[arg(long)]
    pub(crate) drop_lost_values: bool,
    #[command(flatten)]
    pub(crate) keys: KeyArgs,
}
