//! Which checkpoints of a group are on this disk, and when the next one is due.

use crate::job::StoredCheckpoint;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::{ChunkId, Index};
use core::sync::atomic::{AtomicBool, Ordering};
use journal::checkpoint::{Chunk, Contents, Slot};

/// The checkpoints of one group.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredCheckpoints {
    /// I79: newest.index >= older.index, and they are in different slots.
    newest: Option<StoredCheckpoint>,
    older: Option<StoredCheckpoint>,
    /// The one that is being made.
    writing: Option<Writing>,
    /// What the entries behind the newest take in the log.
    since: u64,
}

/// A checkpoint that is being made.
#[derive(Clone, Debug, Default)]
struct Writing {
    /// What the entries behind it take in the log.
    since: u64,
    /// Tells its job to stop.
    cancelled: Arc<AtomicBool>,
}

impl StoredCheckpoints {
    /// What was found on disk: what the state was made from, and the other one
    /// if it can be fallen back to.
    pub(crate) const fn found(
        newest: Option<StoredCheckpoint>,
        older: Option<StoredCheckpoint>,
    ) -> Self {
        Self { newest, older, writing: None, since: 0 }
    }

    /// An entry whose body has so many bytes went to the log. Where writes are small, most of
    /// what they take there is not their bodies.
    pub(crate) const fn on_entry(&mut self, body: usize) {
        let bytes = journal::record::stored_bytes(body) as u64;
        self.since = self.since.saturating_add(bytes);
        if let Some(writing) = &mut self.writing {
            writing.since = writing.since.saturating_add(bytes);
        }
    }

    /// What the entries behind the newest checkpoint take in the log.
    pub(crate) const fn since(&self) -> u64 {
        self.since
    }

    /// Whether one is being made.
    pub(crate) const fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Whether both kept checkpoints hold all of the log that there is: another
    /// one would change nothing.
    pub(crate) fn is_settled(&self, applied: Index) -> bool {
        let holds = |kept: &Option<StoredCheckpoint>| {
            kept.as_ref().is_some_and(|it| it.contents.index == applied)
        };
        holds(&self.newest) && holds(&self.older)
    }

    /// Where the next one goes: over the older one.
    pub(crate) fn next_slot(&self) -> Slot {
        self.newest.as_ref().map_or(Slot::A, |newest| newest.slot.other())
    }

    /// One is being made from the state as it is now. The slot's files change
    /// from now on: what was there counts until the manifest is replaced. Returns what tells
    /// the job to stop.
    pub(crate) fn begin(&mut self) -> Arc<AtomicBool> {
        let writing = self.writing.insert(Writing::default());
        Arc::clone(&writing.cancelled)
    }

    /// The one that is being made is not needed any more: its job ends soon.
    pub(crate) fn cancel(&self) {
        if let Some(writing) = &self.writing {
            writing.cancelled.store(true, Ordering::Relaxed);
        }
    }

    /// It came to nothing: both that are kept are as they were.
    pub(crate) fn abandon(&mut self) {
        self.writing = None;
    }

    /// The chunks of the checkpoint that the next one takes the place of; none if
    /// none is kept there, whatever the disk holds: a damaged one, or one from
    /// before another node's was taken over.
    pub(crate) fn next_in_place_of(&self) -> Option<Vec<Chunk>> {
        let slot = self.next_slot();
        let older = self.older.as_ref().filter(|older| older.slot == slot)?;
        Some(older.contents.chunks.clone())
    }

    /// It is on disk and current.
    pub(crate) fn on_written(&mut self, kept: StoredCheckpoint) {
        self.since = self.writing.take().map_or(self.since, |writing| writing.since);
        if self.newest.as_ref().is_none_or(|newest| newest.contents.index <= kept.contents.index) {
            self.older = self.newest.replace(kept);
        }
        if let (Some(newest), Some(older)) = (&self.newest, &self.older) {
            base::invariant!(I79, newest.contents.index >= older.contents.index);
            base::invariant!(I79, newest.slot != older.slot, "both are in one slot");
        }
    }

    /// One of another node was taken over. The log between the older one and it
    /// is not here, so the older one is of no use.
    pub(crate) fn on_installed(&mut self, kept: StoredCheckpoint) {
        (self.newest, self.older) = (Some(kept), None);
        self.since = 0;
    }

    /// The newest.
    pub(crate) const fn newest(&self) -> Option<&StoredCheckpoint> {
        self.newest.as_ref()
    }

    /// Up to here the log is not needed any more, whichever of the two must be
    /// used: zero as long as there is only one that the log reaches back behind.
    pub(crate) fn released(&self) -> Index {
        let index = |kept: &Option<StoredCheckpoint>| {
            kept.as_ref().map_or(Index::ZERO, |it| it.contents.index)
        };
        base::mutant!(LogReleasedToNewest, index(&self.older), index(&self.newest))
    }

    /// Where a chunk of a kept checkpoint is.
    pub(crate) fn find(&self, id: ChunkId) -> Option<(Slot, Chunk)> {
        [&self.newest, &self.older].into_iter().flatten().find_map(|kept| {
            let chunk = kept.contents.chunks.iter().find(|chunk| chunk.id == id)?;
            Some((kept.slot, *chunk))
        })
    }

    /// The contents of a kept checkpoint that have this name.
    pub(crate) fn contents(&self, id: ChunkId) -> Option<&Contents> {
        let kept = [&self.newest, &self.older].into_iter().flatten();
        kept.map(|kept| &kept.contents).find(|contents| contents.id() == id)
    }
}
