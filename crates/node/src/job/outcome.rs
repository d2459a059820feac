//! What comes of a job, for the lane.

use super::state_restore::StateRestoreError;
use crate::keyspace::NewKeyspace;
use crate::machine::Machine;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{ChunkId, GroupId, NodeId, RequestId};
use bytes::Bytes;
use cluster::place::Placed;
use cluster::plan::PlanError;
use journal::checkpoint::{Chunk, Contents, Slot};
use journal::disk::DiskError;

/// What came of a job.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// The log's files are as it wanted.
    Maintenance,
    /// A checkpoint is on disk and current.
    Checkpoint(StoredCheckpoint),
    /// A checkpoint of this group was not needed any more.
    Cancelled(GroupId),
    /// A chunk for `to`; nothing if it cannot be read any more.
    Loaded { group: GroupId, to: NodeId, id: ChunkId, plain: Option<Bytes> },
    /// The chunks that are not here.
    Surveyed { group: GroupId, lacking: Vec<Chunk> },
    /// A chunk is on disk, or was not what its name says.
    Saved { group: GroupId, chunk: Chunk, good: bool },
    /// A state was built, and its checkpoint is current; or these chunks must be
    /// fetched again; or nothing can be made of them.
    Installed { group: GroupId, result: Result<(StoredCheckpoint, Box<Machine>), Unfit> },
    /// There was no room on the disk: nothing that counts has changed.
    NoRoom { wanted: Wanted, why: DiskError },
    /// This node is non-voting no more.
    VoteRegained,
    /// This node is whole again.
    Healed,
    /// Groups that are no more have no checkpoints any more.
    Cleared(BTreeSet<GroupId>),
    /// The shards of a new keyspace have their places, or there are none for them.
    Planned { id: RequestId, new: NewKeyspace, placed: Result<Vec<Placed>, PlanError> },
    /// These shards should be elsewhere, or have another leader.
    Balanced(Vec<(GroupId, Placed)>),
    /// There is nothing to tell.
    Nothing,
}

/// What found no room.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wanted {
    /// A file of the log.
    Maintenance,
    /// A checkpoint of a group; what was written of it is removed.
    Checkpoint(GroupId),
    /// A chunk of another node.
    Save(GroupId),
    /// The manifest that makes another node's checkpoint current.
    Install(GroupId),
}

/// A checkpoint on this node's disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoredCheckpoint {
    /// What it holds.
    pub(crate) contents: Contents,
    /// Where it is.
    pub(crate) slot: Slot,
}

/// Why fetched chunks make no state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Unfit {
    /// These are damaged or gone.
    Damaged(Vec<Chunk>),
    /// All are whole, and this version cannot read them.
    Unreadable(StateRestoreError),
}
