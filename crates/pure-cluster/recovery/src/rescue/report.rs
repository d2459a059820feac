//! Defines the options, results and errors for disaster recovery.

use crate::bump::RevisionBump;
use crate::import::ImportError;
use alloc::string::String;
use alloc::vec::Vec;
use base::cipher::MasterKeys;
use base::{ClusterId, GroupId, Index, NodeId, Revision};
use journal::disk::DiskError;
use journal::identity::IdentityError;
use metadata::bootstrap::MemberSpec;

/// The configuration of the new single-node cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RescueOptions {
    /// The name and peer URLs of the new cluster's only member.
    pub member: MemberSpec,
    /// How far to advance revisions beyond the newest known one.
    pub bump: RevisionBump,
    /// Whether to continue if some large values are missing from every directory. The affected keys
    /// are deleted.
    pub drops_lost_values: bool,
    /// The size of a log segment, in bytes.
    pub segment_bytes: u64,
    /// The random seed for the new cluster ID, node ID and incarnation.
    pub seed: u64,
    /// The keys that encrypt the new data directory, if any.
    pub master_keys: Option<MasterKeys>,
}

/// A summary of the data that a recovery would keep and lose.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RescuePlan {
    /// The state of the metadata group, which holds the keyspaces and users.
    pub metadata: CopySummary,
    /// True if a shard has seen access control that the recovered metadata lacks, and authentication
    /// is disabled there. The new cluster is then closed.
    pub lost_protection: bool,
    /// The state of each shard, beginning with `default`.
    pub shards: Vec<Chosen>,
    /// The groups that were created or put into service after the recovered metadata was written.
    /// They do not belong to any known keyspace, so their data is lost.
    pub unknown_groups: Vec<GroupId>,
    /// True if a keyspace returns to its earlier shards, although some of its current ones are usable.
    pub drops_newer_shards: bool,
    /// The names of the keyspaces that those groups belonged to, as far as the log entries that
    /// created them are still readable.
    pub lost_keyspaces: Vec<String>,
    /// Pairs of a keyspace that has lost shards, and a node whose directory still has data from before
    /// that keyspace was rebuilt. Such data can only be recovered with the older metadata.
    pub older_copies: Vec<(String, String)>,
    /// The shards with large values that are missing from every directory. The recovery needs
    /// [`RescueOptions::drops_lost_values`] if there are any.
    pub lost_values: Vec<LostValues>,
}

impl RescuePlan {
    /// Returns true if a shard would be left out of the new cluster, or would start empty or from a
    /// stale copy.
    #[must_use]
    pub fn has_missing_shards(&self) -> bool {
        let is_missing = |it: &Chosen| {
            it.held.as_ref().is_none_or(|it| it.is_emptied) || it.is_outdated || it.is_replaced
        };
        !self.unknown_groups.is_empty() || self.shards.iter().any(is_missing)
    }
}

/// The copy of a shard that the new cluster starts from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Chosen {
    /// The name of the keyspace.
    pub keyspace: String,
    /// The shard's number within the keyspace.
    pub shard: usize,
    /// The group that replicates the shard.
    pub group: GroupId,
    /// The surviving state, or `None` if no data directory has a copy. In that case, the shard
    /// starts empty.
    pub held: Option<CopySummary>,
    /// True if the node was no longer a replica of the shard, so its copy may be arbitrarily stale.
    pub is_outdated: bool,
    /// True if a rebuild has replaced the shard, and the newer shards cannot be recovered.
    pub is_replaced: bool,
}

/// A summary of a surviving copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopySummary {
    /// The name of the node that the copy came from.
    pub node: String,
    /// Whether the last entries come from a log that the node had quarantined.
    pub is_quarantined: bool,
    /// The index of the last recovered log entry.
    pub index: Index,
    /// The term of the last recovered log entry.
    pub term: u64,
    /// The latest revision.
    pub revision: Revision,
    /// The number of keys.
    pub keys: u64,
    /// The latest revision that is known to have been committed.
    pub committed_revision: Revision,
    /// The number of trailing entries that are kept even though they may never have been committed.
    pub unconfirmed_entries: u64,
    /// The number of later entries that are known to have existed but cannot be recovered. This is
    /// a lower bound, because destroyed records and missing directories may have held more.
    pub lost_entries: u64,
    /// True if entries are lost, and the remaining ones leave the shard without any keys.
    pub is_emptied: bool,
}

/// The data that a shard lost because large values were missing from every directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostValues {
    /// The name of the shard's keyspace.
    pub keyspace: String,
    /// The keys that are deleted, each with the revision of its value.
    pub keys: Vec<String>,
    /// The number of logged writes that are skipped because they needed a missing value.
    pub skipped_writes: u64,
}

/// The result of a successful recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rescued {
    /// The ID of the new cluster.
    pub cluster: ClusterId,
    /// The ID of the new cluster's only member.
    pub node: NodeId,
}

/// An error during disaster recovery.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RescueError {
    /// No data directory was given.
    #[error("at least one data directory is required")]
    NoSurvivors,
    /// The data directory has no identity file.
    #[error("not a data directory: no member has ever been started in it")]
    Empty,
    /// The identity file cannot be read.
    #[error("{0}")]
    Identity(IdentityError),
    /// The data directory uses an unknown protocol number.
    #[error("the data directory was written by a newer version of Trimaran (unknown protocol {0})")]
    Protocol(u8),
    /// The data directories belong to different clusters.
    #[error(
        "the data directories belong to different clusters, {0} and {1}, and cannot be combined"
    )]
    DifferentClusters(ClusterId, ClusterId),
    /// The data directories of these two nodes belong to different clusters that share an ID.
    #[error(
        "{0} and {1} belong to different clusters with the same ID, for example from before and after \
         a restore\n  try: run the command on the directories of each cluster separately"
    )]
    ReusedClusterId(String, String),
    /// A checkpoint or the log cannot be read.
    #[error("{0}")]
    Unreadable(String),
    /// A required large value is missing from every directory.
    #[error(
        "a large value is damaged in the data directory of {node}, and no other directory has a \
         copy\n  \
         try: add another member's data directory, restore a backup, or pass --drop-lost-values \
         to delete the affected key"
    )]
    LostValue {
        /// The node whose copy of the shard was chosen.
        node: String,
    },
    /// No copy of the metadata group lists any members.
    #[error(
        "none of the data directories contains the cluster membership, so no data was ever \
         written to this cluster"
    )]
    NoMetadata,
    /// The member list was lost because of the given damage.
    #[error(
        "the data is too damaged to recover the cluster: {0}\n  \
         try: restore the damaged files or a backup, or add another member's data directory"
    )]
    Damaged(String),
    /// The new data directory cannot be created.
    #[error("{0}")]
    Create(#[from] ImportError),
}

impl From<DiskError> for RescueError {
    fn from(why: DiskError) -> Self {
        Self::Create(ImportError::Disk(why))
    }
}
