//! Knows which replicas have large values without a readable copy, and reports when that begins and when it ends.
//!
//! Such a replica serves its other keys and looks healthy, so an operator could remove the peer that has the last good
//! copy. A chunk counts as damaged until a copy proves whole or no value is left in it.

use crate::event::{Action, Note};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use base::{ChunkId, GroupId};
use model::value::ValueChunk;

/// The chunks of values that have no whole copy. One counts until none of its values is left in it: each was moved, supplied
/// by a peer, or compacted.
#[derive(Default, Debug)]
pub(crate) struct DamagedChunks {
    /// A group stays until the next report, so that damage is reported however soon it is repaired.
    by_group: BTreeMap<GroupId, BTreeMap<ChunkId, Weak<ValueChunk>>>,
    reported: BTreeSet<GroupId>,
}

impl DamagedChunks {
    /// Records that no copy of a chunk is whole. The files of a removed replica are gone on purpose.
    pub(crate) fn insert(&mut self, chunk: &Arc<ValueChunk>) {
        if !chunk.is_deleted() {
            self.by_group.entry(chunk.group).or_default().insert(chunk.id, Arc::downgrade(chunk));
        }
    }

    /// Records that a copy is whole after all: the disk had failed only for a while.
    pub(crate) fn remove(&mut self, chunk: &ValueChunk) {
        if let Some(chunks) = self.by_group.get_mut(&chunk.group) {
            chunks.remove(&chunk.id);
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.by_group.values().map(BTreeMap::len).sum()
    }

    /// Forgets the chunks that are out of use, and reports what has changed. Runs once per heartbeat interval.
    pub(crate) fn report(&mut self, out: &mut Vec<Action>) {
        self.by_group.retain(|&group, chunks| {
            if self.reported.insert(group) {
                out.push(Action::Note(Note::ValuesMissing { group }));
            }
            chunks.retain(|_, it| it.upgrade().is_some_and(|it| !it.is_deleted()));
            if chunks.is_empty() {
                self.reported.remove(&group);
                out.push(Action::Note(Note::ValuesComplete { group }));
            }
            !chunks.is_empty()
        });
    }
}
