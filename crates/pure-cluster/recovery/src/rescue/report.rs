//! The options, results and errors of a rescue.

use crate::import::ImportError;
use alloc::string::String;
use alloc::vec::Vec;
use base::cipher::MasterKeys;
use base::{ClusterId, GroupId, Index, NodeId, Revision};
use core::fmt;
use journal::disk::DiskError;
use journal::identity::IdentityError;
use metadata::bootstrap::MemberSpec;

/// The configuration of the new single-node cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RescueOptions {
    /// Its name and where other nodes will reach it.
    pub member: MemberSpec,
    /// How far to advance revisions beyond the newest known one.
    pub raise: u64,
    /// Whether to go on without the large values that no directory has.
    pub drops_lost_values: bool,
    /// The size of a segment of the log, in bytes.
    pub segment_bytes: u64,
    /// Seeds the cluster id, the node id and the incarnation of the new data directory.
    pub seed: u64,
    /// The keys that encrypt that directory, if any.
    pub master_keys: Option<MasterKeys>,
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
    /// The last entry of its log.
    pub index: Index,
    /// The term of that entry.
    pub term: u64,
    /// Its newest revision.
    pub revision: Revision,
    /// How many keys it has.
    pub keys: u64,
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
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RescueError {
    /// No data directory was given.
    NoSurvivors,
    /// The data directory has no identity file.
    Empty,
    /// The identity file cannot be read.
    Identity(IdentityError),
    /// This version does not know the protocol with this number.
    Protocol(u8),
    /// The data directories belong to different clusters.
    DifferentClusters(ClusterId, ClusterId),
    /// A checkpoint or the log cannot be read.
    Unreadable(String),
    /// No directory has a large value that is needed.
    LostValue {
        /// The node whose copy of the shard was chosen.
        node: String,
    },
    /// No copy of the metadata group lists any members.
    NoMetadata,
    /// The list of members was lost with this damage.
    Damaged(String),
    /// The new data directory cannot be created.
    Create(ImportError),
}

impl fmt::Display for RescueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSurvivors => f.write_str("name at least one data directory"),
            Self::Empty => f.write_str("it is no data directory: no node has ever started there"),
            Self::Identity(why) => why.fmt(f),
            Self::Protocol(number) => {
                write!(f, "a newer version wrote it: protocol {number} is not known here")
            }
            Self::DifferentClusters(one, other) => write!(
                f,
                "they are of different clusters, {one} and {other}: what one holds says nothing of \
                 the other"
            ),
            Self::Unreadable(why) => f.write_str(why),
            Self::LostValue { node } => write!(
                f,
                "a large value is damaged in the directory of {node}, and no other directory has it\n  \
                 try: another member's directory, a backup, or --drop-lost-values, which deletes its key"
            ),
            Self::NoMetadata => f.write_str(
                "none of them has read yet who belongs to the cluster: nothing was written in it",
            ),
            Self::Damaged(why) => write!(
                f,
                "too much is damaged to recover a cluster: {why}\n  try: restore the damaged files or a \
                 backup, or name another member's data directory"
            ),
            Self::Create(why) => why.fmt(f),
        }
    }
}

impl core::error::Error for RescueError {}

impl From<DiskError> for RescueError {
    fn from(why: DiskError) -> Self {
        Self::Create(ImportError::Disk(why))
    }
}

impl From<ImportError> for RescueError {
    fn from(why: ImportError) -> Self {
        Self::Create(why)
    }
}
