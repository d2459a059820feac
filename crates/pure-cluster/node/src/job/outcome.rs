//! The results that background jobs report to the lane.

use super::values::{CheckedChunk, ReadValue, StoredValues, ValueChunks};
use crate::request::admission::QueuedResponse;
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
    /// A checkpoint is on disk and current.
    Checkpoint(StoredCheckpoint, StoredValues),
    /// The values of the job with this number were read.
    ValuesRead { job: u64, values: Vec<ReadValue> },
    /// A costly read has run.
    Queried(Box<QueuedResponse>),
    /// A chunk of values was checked.
    Checked(CheckedChunk),
    /// The first checkpoints of these new replicas are on disk.
    Created(Vec<StoredCheckpoint>),
    /// A checkpoint of this group was not needed any more.
    Cancelled(GroupId),
    /// The older checkpoints were read, and these chunks of them are damaged.
    Verified(Vec<(GroupId, Slot, ChunkId)>),
    /// A chunk for `to`; nothing if it cannot be read any more. A chunk of values has no slot.
    Loaded { group: GroupId, to: NodeId, id: ChunkId, slot: Option<Slot>, plain: Option<Bytes> },
    /// The chunks that are missing from the local disk.
    MissingChunks { group: GroupId, lacking: Vec<Chunk> },
    /// A fetched chunk was written, or (unless `good`) did not match its id.
    Saved { group: GroupId, chunk: Chunk, good: bool },
    /// A fetched checkpoint is on disk and current; its state is still to be built.
    Fetched(StoredCheckpoint),
    /// A fetched checkpoint was installed, or could not be.
    Installed { group: GroupId, result: Result<BuiltState, InstallError> },
    /// The disk is full. No retained data has changed.
    DiskFull { wanted: FailedWrite, why: DiskError },
    /// The disk was measured.
    Measured(Option<DiskUsage>),
    /// This node may vote again.
    VoteRegained,
    /// A marker file is on disk.
    Marked,
    /// This node's repair is complete.
    Healed,
    /// The checkpoints of these removed groups are deleted.
    Cleared(BTreeSet<GroupId>),
    /// The fetched chunks of this group are deleted.
    Discarded(GroupId),
    /// The placement of a new keyspace's shards, or why there is none.
    Planned { id: RequestId, new: Unplanned, placed: Result<Vec<Placed>, KeyspaceError> },
    /// These shards should move or change their leader.
    Balanced(Vec<(GroupId, Placed)>),
    /// The key file is on disk.
    KeysStored,
    /// These files are not under the current data key.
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
    /// A file of the log.
    Maintenance,
    /// A checkpoint of a group, which would have had `bytes` without its large values. What was written of it is removed.
    Checkpoint { group: GroupId, bytes: u64 },
    /// A marker file.
    Marker,
    /// The key file.
    Keys,
    /// A copy of a chunk of values.
    ValueCopy,
    /// A chunk fetched from another node.
    Save(GroupId),
    /// The manifest that makes another node's checkpoint current.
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
    /// [`Contents::value_bytes`].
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

/// Why fetched chunks do not form a state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum InstallError {
    /// These chunks are corrupt or missing.
    Damaged(Vec<Chunk>),
    /// All chunks are intact, but this version cannot decode them.
    Unreadable(StateRestoreError),
}

impl InstallError {
    /// The same as a failure of the disk, for a checkpoint that was verified a moment ago.
    pub(crate) fn of_disk(&self, group: GroupId) -> DiskError {
        let why = match self {
            Self::Damaged(chunks) => format!("{} chunks cannot be read again", chunks.len()),
            Self::Unreadable(why) => format!("{why}"),
        };
        DiskError { what: format!("load the fetched checkpoint of {group}"), why, full: false }
    }
}

/// A keyspace whose shards are to be placed.
#[derive(Clone, Debug)]
pub(crate) struct Unplanned {
    pub(crate) keyspace: NewKeyspace,
    /// Set if they are the new shards of a rebuild.
    pub(crate) rebuild: Option<Box<RebuildPlan>>,
    pub(crate) check: SpaceCheck,
}
