//! The options, results and errors of a rescue.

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
    /// Its name and where other nodes will reach it.
    pub member: MemberSpec,
    /// How far to advance revisions beyond the newest known one.
    pub bump: RevisionBump,
    /// Whether to go on without the large values that no directory has.
    pub drops_lost_values: bool,
    /// The size of a segment of the log, in bytes.
    pub segment_bytes: u64,
    /// Seeds the cluster id, the node id and the incarnation of the new data directory.
    pub seed: u64,
    /// The keys that encrypt that directory, if any.
    pub master_keys: Option<MasterKeys>,
}

/// What a recovery would keep and lose.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RescuePlan {
    /// The state of the metadata group, which has the keyspaces and the users.
    pub metadata: CopySummary,
    /// Whether authentication is enabled in that state.
    pub has_authentication: bool,
    /// The state of each shard, beginning with `default`.
    pub shards: Vec<Chosen>,
    /// The groups whose files are newer than the recovered metadata. No keyspace names them, so their data is lost.
    pub unknown_groups: Vec<GroupId>,
}

/// The copy of one shard with which the new cluster starts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Chosen {
    /// The name of the keyspace.
    pub keyspace: String,
    /// Which shard it is.
    pub shard: usize,
    /// Its group.
    pub group: GroupId,
    /// The surviving state. `None` if no data directory has any: the shard then starts empty.
    pub held: Option<CopySummary>,
    /// The node had stopped holding the shard, so its copy may be of any age.
    pub is_outdated: bool,
}

/// A summary of a surviving copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopySummary {
    /// The name of the node that it came from.
    pub node: String,
    /// Whether its last entries come from a log that the node had quarantined.
    pub is_quarantined: bool,
    /// The last entry of its log.
    pub index: Index,
    /// The term of that entry.
    pub term: u64,
    /// Its newest revision.
    pub revision: Revision,
    /// How many keys it has.
    pub keys: u64,
    /// The revision up to which its writes are known to have been committed.
    pub committed_revision: Revision,
    /// The number of entries at its end that are kept, although they may never have been committed.
    pub unconfirmed_entries: u64,
    /// The number of later entries that the logs prove to have existed, and that cannot be recovered. This is a lower
    /// bound: destroyed records and missing directories may have had more.
    pub lost_entries: u64,
}

/// What a shard has lost with the large values that no directory has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostValues {
    /// The name of its keyspace.
    pub keyspace: String,
    /// The keys that were deleted, each with the revision of its value.
    pub keys: Vec<String>,
    /// How many writes in its log needed such a value, and were left out.
    pub skipped_writes: u64,
}

/// The new cluster and its member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rescued {
    /// The new cluster.
    pub cluster: ClusterId,
    /// Its only member.
    pub node: NodeId,
    /// The shards that have lost large values.
    pub lost: Vec<LostValues>,
}

/// Why a rescue failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RescueError {
    /// No data directory was given.
    #[error("name at least one data directory")]
    NoSurvivors,
    /// The data directory has no identity file.
    #[error("it is no data directory: no node has ever started there")]
    Empty,
    /// The identity file cannot be read.
    #[error("{0}")]
    Identity(IdentityError),
    /// This version does not know the protocol with this number.
    #[error("a newer version wrote it: protocol {0} is not known here")]
    Protocol(u8),
    /// The data directories belong to different clusters.
    #[error(
        "they are of different clusters, {0} and {1}: what one holds says nothing of \
         the other"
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
    /// No directory has a large value that is needed.
    #[error(
        "a large value is damaged in the directory of {node}, and no other directory has it\n  \
         try: another member's directory, a backup, or --drop-lost-values, which deletes its key"
    )]
    LostValue {
        /// The node whose copy of the shard was chosen.
        node: String,
    },
    /// No copy of the metadata group lists any members.
    #[error("none of them has read yet who belongs to the cluster: nothing was written in it")]
    NoMetadata,
    /// The list of members was lost with this damage.
    #[error(
        "too much is damaged to recover a cluster: {0}\n  try: restore the damaged files or a \
         backup, or name another member's data directory"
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
