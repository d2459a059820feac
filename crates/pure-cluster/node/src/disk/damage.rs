//! Tracks which replicas have large values with no readable local copy, and reports when that
//! condition starts and ends.
//!
//! Such a replica still serves its other keys and looks healthy, so an operator might remove the
//! peer that has the last good copy.

use crate::event::{Action, Note};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use base::{ChunkId, GroupId};
use model::value::ValueChunk;

/// The value chunks that have no intact copy. A chunk stays in this set until a copy turns out to
/// be intact, or until all of its values have been moved, fetched from a peer or compacted.
#[derive(Default, Debug)]
pub(crate) struct DamagedChunks {
    /// The damaged chunks of each group. A group stays in the map until the next report, so that
    /// damage is reported even if it is repaired immediately.
    by_group: BTreeMap<GroupId, BTreeMap<ChunkId, Weak<ValueChunk>>>,
    reported: BTreeSet<GroupId>,
}

impl DamagedChunks {
    /// Records that a chunk has no intact copy. Chunks of removed replicas are ignored, because
    /// their files were deleted on purpose.
    pub(crate) fn insert(&mut self, chunk: &Arc<ValueChunk>) {
        if !chunk.is_deleted() {
            self.by_group.entry(chunk.group).or_default().insert(chunk.id, Arc::downgrade(chunk));
        }
    }

    /// Records that a chunk has an intact copy after all, because the read error was transient.
    pub(crate) fn remove(&mut self, chunk: &ValueChunk) {
        if let Some(chunks) = self.by_group.get_mut(&chunk.group) {
            chunks.remove(&chunk.id);
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.by_group.values().map(BTreeMap::len).sum()
    }

    /// Drops the chunks that are no longer in use, and reports any changes. Called once per
    /// heartbeat interval.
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
