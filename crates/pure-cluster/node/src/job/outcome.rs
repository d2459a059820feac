//! Defines the results that background jobs report to the lane.

use super::values::{CheckedChunk, ReadValue, StoredValues, ValueChunks};
use crate::request::admission::QueuedResponse;
use crate::state::describe_group;
use crate::state::machine::GroupMachine;
use crate::state::restore::StateRestoreError;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use base::{ChunkId, GroupId, Index, NodeId, RequestId};
use bytes::Bytes;
use journal::checkpoint::{Chunk, Contents, Slot, SlotFiles};
use journal::disk::{DiskError, DiskUsage};
use journal::keyring::DataKey;
use journal::record::Owner;
use journal::survey::Findings;
use metadata::keyspace::{KeyspaceError, NewKeyspace};
use metadata::rebuild::{RebuildPlan, SpaceCheck};
use placement::place::Placed;

/// The result of a job.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// Log file maintenance is complete.
    Maintenance,
    /// A local checkpoint was committed to disk.
    Checkpoint(StoredCheckpoint, StoredValues),
    /// The read job with this number has finished.
    ValuesRead { job: u64, values: Vec<ReadValue> },
    /// An expensive read has finished.
    Queried(Box<QueuedResponse>),
    /// A value chunk was checked.
    Checked(CheckedChunk),
    /// The initial checkpoints of these new replicas are durable.
    Created(Vec<StoredCheckpoint>),
    /// This group's checkpoint was cancelled.
    Cancelled(GroupId),
    /// The fallback checkpoints were verified, and these chunks are damaged.
    Verified(Vec<(GroupId, Slot, ChunkId)>),
    /// A chunk was read for the peer `to`. `plain` is `None` if the read failed, and `slot` is
    /// `None` for a value chunk.
    Loaded { group: GroupId, to: NodeId, id: ChunkId, slot: Option<Slot>, plain: Option<Bytes> },
    /// The chunks that are missing from the local disk.
    MissingChunks { group: GroupId, missing: Vec<Chunk> },
    /// A fetched chunk was processed. If `good` is false, it did not match its ID and was not
    /// written.
    Saved { group: GroupId, chunk: Chunk, good: bool },
    /// A fetched checkpoint was committed to disk, but its state has not been built yet.
    Fetched(StoredCheckpoint),
    /// The installation of a fetched checkpoint has succeeded or failed.
    Installed { group: GroupId, result: Result<BuiltState, InstallError> },
    /// The disk is full. No retained data has changed.
    DiskFull { wanted: FailedWrite, why: DiskError },
    /// Disk usage was measured.
    Measured(Option<DiskUsage>),
    /// The non-voting marker was deleted, so this node may vote.
    VoteRegained,
    /// A marker file is durable.
    Marked,
    /// The quarantined log and the repair marker were deleted, which completes the repair.
    RepairFinished,
    /// The checkpoints of these removed groups were deleted.
    Cleared(BTreeSet<GroupId>),
    /// This group's fetched chunks were deleted.
    Discarded(GroupId),
    /// The shards of a new keyspace were placed, or placement failed.
    Planned { id: RequestId, new: Unplanned, placed: Result<Vec<Placed>, KeyspaceError> },
    /// These shards should be moved or should change their leader.
    Balanced(Vec<(GroupId, Placed)>),
    /// The key file is durable.
    KeysStored,
    /// These files are not encrypted with the current data key.
    Surveyed(Findings),
    /// There is nothing to report.
    Nothing,
}

/// A fetched checkpoint and its state.
#[derive(Clone, Debug)]
pub(crate) struct BuiltState {
    pub(crate) kept: StoredCheckpoint,
    pub(crate) machine: Box<GroupMachine>,
    pub(crate) value_chunks: ValueChunks,
}

/// The write that failed because the disk was full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FailedWrite {
    /// A WAL file.
    Maintenance,
    /// A group's checkpoint. `bytes` is its full size, excluding large values. The partially
    /// written files have been deleted.
    Checkpoint { group: GroupId, bytes: u64 },
    /// A marker file.
    Marker,
    /// The files that allow the node to vote.
    Eligibility,
    /// The key file.
    Keys,
    /// A copy of a value chunk.
    ValueCopy,
    /// A chunk fetched from another node.
    Save(GroupId),
    /// The manifest that commits a fetched checkpoint.
    Install(GroupId),
}

/// A checkpoint on this node's disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoredCheckpoint {
    pub(crate) contents: Contents,
    pub(crate) slot: Slot,
    pub(crate) key: DataKey,
    /// See [`SlotFiles::installed`].
    pub(crate) installed: Option<Index>,
    /// The cached result of [`Contents::value_bytes`].
    pub(crate) value_bytes: u64,
}

impl StoredCheckpoint {
    pub(crate) fn new(files: SlotFiles, contents: Contents) -> Self {
        Self::in_slot(files.slot, files.key, files.installed, contents)
    }

    pub(crate) fn in_slot(
        slot: Slot,
        key: DataKey,
        installed: Option<Index>,
        contents: Contents,
    ) -> Self {
        Self { value_bytes: contents.value_bytes(), contents, slot, key, installed }
    }

    pub(crate) fn files(&self, owner: Owner) -> SlotFiles {
        SlotFiles {
            owner,
            group: self.contents.group,
            slot: self.slot,
            key: self.key.clone(),
            installed: self.installed,
        }
    }
}

/// The reason why a state could not be built from fetched chunks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum InstallError {
    /// These chunks are damaged or missing.
    Damaged(Vec<Chunk>),
    /// All chunks are intact, but this release cannot decode them.
    Unreadable(StateRestoreError),
}

impl InstallError {
    /// Converts this error into a disk error, for a checkpoint that had just been verified.
    pub(crate) fn to_disk_error(&self, group: GroupId) -> DiskError {
        let why = match self {
            Self::Damaged(chunks) => {
                format!("{} chunks became unreadable after they were verified", chunks.len())
            }
            Self::Unreadable(why) => format!("{why}"),
        };
        let what = format!("load the fetched checkpoint of {}", describe_group(group));
        DiskError { what, why, full: false }
    }
}

/// A keyspace whose shards have not been placed yet.
#[derive(Clone, Debug)]
pub(crate) struct Unplanned {
    pub(crate) keyspace: NewKeyspace,
    /// The rebuild plan, if the shards are being created for a rebuild.
    pub(crate) rebuild: Option<Box<RebuildPlan>>,
    pub(crate) check: SpaceCheck,
}
