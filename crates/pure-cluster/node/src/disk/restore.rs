//! Restores a group's state from its newest checkpoint, or from the older one if the newest is
//! damaged.
//!
//! A bad sector should only result in a longer log replay, not in the loss of the replica. Every
//! chunk is verified before it is decoded, except for large value chunks, which stay on disk.
//!
//! If a chunk has the correct hash but cannot be decoded, it was written by a different release. In
//! that case startup fails, because treating the chunk as damaged would discard good data.

use crate::disk::checkpoints::StoredCheckpoints;
use crate::job::StoredCheckpoint;
use crate::job::values::ValueChunks;
use crate::state::machine::GroupMachine;
use crate::state::restore::StateRestore;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::{Ballot, GroupId, Index};
use bytes::Bytes;
use consensus::entry::Place;
use consensus::kind::ProtocolKind;
use consensus::members::Members;
use journal::checkpoint::{self, ChunkFile, Contents, FoundCheckpoint};
use journal::disk::{Disk, DiskDone, DiskError};
use journal::record::Owner;
use metadata::keyspace::ServiceKind;

/// A group's state, restored from a checkpoint.
#[derive(Debug)]
pub struct Restored {
    /// The state machine, which is empty if there is no checkpoint.
    pub machine: GroupMachine,
    /// The position of the last log entry that the state includes.
    pub place: Place,
    /// The log time at that position.
    pub log_time: u64,
    /// The protocol recorded in the checkpoint. `None` means the cluster's bootstrap protocol.
    pub protocol: Option<ProtocolKind>,
    /// The group's membership, if the checkpoint records it.
    pub members: Option<Members>,
    /// The group's usable checkpoints.
    pub(crate) stored: StoredCheckpoints,
    /// Descriptions of unusable checkpoints, for operators.
    pub(crate) damaged: Vec<String>,
}

impl Restored {
    /// Returns the index of the checkpoint that the state was restored from. The state is ahead of
    /// it if entries were applied while the log was read.
    pub(crate) fn checkpoint_index(&self) -> Index {
        self.stored.newest().map_or(Index::ZERO, |it| it.contents.index)
    }

    /// Returns the state of a group that has no usable checkpoint.
    pub(crate) fn empty(group: GroupId, damaged: Vec<String>) -> Self {
        let machine = GroupMachine::new(group, ServiceKind::default());
        let place = Place { ballot: Ballot::ZERO, index: Index::ZERO };
        let stored = StoredCheckpoints::default();
        Self { machine, place, log_time: 0, protocol: None, members: None, stored, damaged }
    }
}

/// An error in restoring a checkpoint that must prevent the node from starting.
#[derive(Debug)]
pub(crate) enum RestoreError {
    /// A disk operation failed.
    Disk(DiskError),
    /// A chunk has the correct hash but cannot be decoded, so it was written by a different
    /// release. Treating it as damaged would discard good data.
    Newer(String),
}

impl From<DiskError> for RestoreError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// Restores a group from the first usable checkpoint in `found`, which is ordered newest first. The
/// chunks of the fallback checkpoint are not read here. A background job verifies them once the
/// node is running.
pub(crate) fn restore(
    disk: &mut dyn Disk,
    owner: &Owner,
    group: GroupId,
    found: Vec<FoundCheckpoint>,
) -> Result<Restored, RestoreError> {
    let mut damaged = Vec::new();
    let mut found = found.into_iter();
    while let Some(next) = found.next() {
        let Some(kept) = usable(next, &mut damaged) else {
            base::sometimes!(CheckpointFellBack);
            continue;
        };
        let mut value_chunks = ValueChunks::default();
        match read(disk, owner, &kept, &mut value_chunks)? {
            Ok(machine) => {
                let older = found.next().and_then(|it| usable(it, &mut damaged));
                let mut restored = restored(machine, kept, older, damaged);
                restored.stored.value_chunks = value_chunks;
                return Ok(restored);
            }
            Err(why) => {
                base::sometimes!(CheckpointFellBack);
                damaged.push(why);
            }
        }
    }
    // Among shards, only `default` starts without a checkpoint. Any other shard is damaged, and the
    // caller must get its data model from the metadata.
    Ok(Restored::empty(group, damaged))
}

/// Builds the result for a state machine that was restored from the checkpoint `kept`.
pub(crate) fn restored(
    machine: GroupMachine,
    kept: StoredCheckpoint,
    older: Option<StoredCheckpoint>,
    damaged: Vec<String>,
) -> Restored {
    let Contents { index, ballot, log_time, protocol, .. } = kept.contents;
    let protocol = ProtocolKind::from_u8(protocol);
    let members = Members::decode(&kept.contents.members).ok();
    let stored = StoredCheckpoints::found(Some(kept), older);
    let place = Place { ballot, index };
    Restored { machine, place, log_time, protocol, members, stored, damaged }
}

/// Returns the checkpoint if all of its files exist. Otherwise adds a description of the problem to
/// `damaged`.
fn usable(found: FoundCheckpoint, damaged: &mut Vec<String>) -> Option<StoredCheckpoint> {
    match found {
        FoundCheckpoint::Good { slot, key, installed, contents } => {
            Some(StoredCheckpoint::in_slot(slot, key, installed, contents))
        }
        FoundCheckpoint::Damaged { file, why, .. } => {
            damaged.push(format!("{file}: {why}"));
            None
        }
    }
}

/// Reads and verifies a chunk. The inner error describes the damage.
fn read_chunk(disk: &mut dyn Disk, file: &ChunkFile) -> Result<Result<Bytes, String>, DiskError> {
    let content = match disk.perform(file.read()) {
        DiskDone::Read(file) => file,
        DiskDone::Failed(error) => return Err(error),
        DiskDone::Listed(_) | DiskDone::Measured(_) | DiskDone::Synced => Bytes::new(),
    };
    Ok(file.open(&content).map_err(|why| format!("{}: {why}", file.name())))
}

/// Builds the state from one checkpoint. The inner error describes the damage.
fn read(
    disk: &mut dyn Disk,
    owner: &Owner,
    kept: &StoredCheckpoint,

    value_chunks: &mut ValueChunks,
) -> Result<Result<GroupMachine, String>, RestoreError> {
    let StoredCheckpoint { contents, slot, .. } = kept;
    let files = kept.files(*owner);
    let mut restoring = StateRestore::new(contents.group, contents.service);
    for chunk in &contents.chunks {
        let name = || files.chunk_name(chunk.id);
        let plain = match read_chunk(disk, &files.file(*chunk))? {
            Ok(plain) => plain,
            Err(why) => return Ok(Err(why)),
        };
        if let Err(why) = restoring.add(&plain) {
            return Err(RestoreError::Newer(format!("{}: {why}", name())));
        }
    }
    // All chunks are intact, so the remaining errors are attributed to the manifest.
    let name = || checkpoint::manifest_name(contents.group, *slot);
    for chunk in &contents.values {
        if let Err(why) = restoring.add_stored(&value_chunks.add(contents.group, *chunk), None) {
            return Ok(Err(format!("{}: {why}", name())));
        }
    }
    if !contents.members.is_empty()
        && let Err(why) = Members::decode(&contents.members)
    {
        return Ok(Err(format!("{}: {why}", name())));
    }
    if ProtocolKind::from_u8(contents.protocol).is_none() {
        let number = contents.protocol;
        return Ok(Err(format!(
            "{}: written by a newer version (unknown protocol {number})",
            name()
        )));
    }
    // The initial checkpoint of a shard replica has no chunks.
    if contents.index == Index::ZERO
        && contents.chunks.is_empty()
        && let Some(service) = ServiceKind::from_u8(contents.service)
    {
        return Ok(Ok(GroupMachine::new(contents.group, service)));
    }
    Ok(restoring.finish(contents.index).map_err(|why| format!("{}: {why}", name())))
}
