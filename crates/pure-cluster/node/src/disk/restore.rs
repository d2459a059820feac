//! Restores a group's state from its newest checkpoint, or from the older one if the newest is corrupt.
//!
//! One bad sector should cost a longer replay and not the replica. Every chunk is verified before it is decoded, except
//! those of large values, which stay on disk. A chunk that has the right hash and cannot be decoded comes from another
//! release. It stops the start, because treating it as damage would discard good data.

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
    /// The state; the empty one if there is no checkpoint.
    pub machine: GroupMachine,
    /// The log position of the state.
    pub place: Place,
    /// The log time there.
    pub log_time: u64,
    /// The protocol named by the checkpoint; `None` means the cluster's bootstrap protocol.
    pub protocol: Option<ProtocolKind>,
    /// The members, if a checkpoint records them.
    pub members: Option<Members>,
    /// The checkpoints.
    pub(crate) stored: StoredCheckpoints,
    /// Descriptions of unusable checkpoints, for operators.
    pub(crate) damaged: Vec<String>,
}

impl Restored {
    /// The state of a group that has no usable checkpoint.
    pub(crate) fn empty(group: GroupId, damaged: Vec<String>) -> Self {
        let machine = GroupMachine::new(group, ServiceKind::default());
        let place = Place { ballot: Ballot::ZERO, index: Index::ZERO };
        let stored = StoredCheckpoints::default();
        Self { machine, place, log_time: 0, protocol: None, members: None, stored, damaged }
    }
}

/// Why a node must not start from its checkpoints.
#[derive(Debug)]
pub(crate) enum RestoreError {
    /// The disk failed.
    Disk(DiskError),
    /// A chunk has the right hash and cannot be decoded, so another release wrote it. If it counted as damaged, the
    /// node would discard good data.
    Newer(String),
}

impl From<DiskError> for RestoreError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// Reads the checkpoints of a group, `found` being the newest first. The chunks of a checkpoint that is not
/// needed are not read here, but by a job of the running node.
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
    // Only `default` begins without a checkpoint. Any other shard is damaged, and the caller must take its service from the metadata.
    Ok(Restored::empty(group, damaged))
}

/// The state of the checkpoint `kept`.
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

/// The checkpoint if it has all its files. Otherwise adds what is wrong to `damaged`.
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

/// The verified content of a chunk, or what is wrong with it.
fn read_chunk(disk: &mut dyn Disk, file: &ChunkFile) -> Result<Result<Bytes, String>, DiskError> {
    let content = match disk.perform(file.read()) {
        DiskDone::Read(file) => file,
        DiskDone::Failed(error) => return Err(error),
        DiskDone::Listed(_) | DiskDone::Measured(_) | DiskDone::Synced => Bytes::new(),
    };
    Ok(file.open(&content).map_err(|why| format!("{}: {why}", file.name())))
}

/// The state of one checkpoint, or what is wrong with it.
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
        return Ok(Err(format!("{}: a newer version wrote it, protocol {number}", name())));
    }
    // The first checkpoint of a shard's replica has no chunks.
    if contents.index == Index::ZERO
        && contents.chunks.is_empty()
        && let Some(service) = ServiceKind::from_u8(contents.service)
    {
        return Ok(Ok(GroupMachine::new(contents.group, service)));
    }
    Ok(restoring.finish(contents.index).map_err(|why| format!("{}: {why}", name())))
}
