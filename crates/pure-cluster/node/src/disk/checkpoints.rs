//! Tracks a group's checkpoints on disk, and the log growth that triggers the next one.
//!
//! If the log were trimmed up to the newest checkpoint, one bad sector in that checkpoint would lose the replica. So a
//! group keeps two, in different slots (I79). The next one replaces the older, and the log is released only up to the
//! older. After an install, or when a full disk needs the space, a group lacks that fallback until its next checkpoint.

use crate::job::values::ValueChunks;
use crate::job::{CheckpointControl, StoredCheckpoint};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::cipher::KeyId;
use base::{ChunkId, GroupId, Index};
use core::sync::atomic::Ordering;
use journal::checkpoint::{Chunk, Contents, Slot};

/// A running checkpoint admits one byte of new writes for so many bytes of its own work. Storing a byte costs at most five (two
/// copies, and as much again that is read and moved), so the next checkpoint is smaller than this one.
const WORK_PER_LOG_BYTE: u64 = 8;

/// Whether a size has fallen by more than sessions and other small changes make it vary.
pub(crate) const fn is_clearly_less(now: u64, before: u64) -> bool {
    now < before - before / 64
}

/// The checkpoints of one group.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredCheckpoints {
    /// I79: newest.index >= older.index, and they are in different slots.
    newest: Option<StoredCheckpoint>,
    older: Option<StoredCheckpoint>,
    /// The slots whose checkpoints were found damaged while the node ran, and are not replaced yet.
    damaged: Vec<Slot>,
    /// The slots that have files under a former data key.
    under_former_key: Vec<Slot>,
    /// The slot of an installed checkpoint, if it still has the chunks of a larger one. Only a local checkpoint removes those.
    with_leftovers: Option<Slot>,
    /// The log does not go back to the older checkpoint, or to the empty state if there is none.
    lacks_fallback: bool,
    /// I221: the one that is being made. A second job would remove the files of the first as leftovers.
    writing: Option<CheckpointInProgress>,
    /// Log bytes written since the newest checkpoint.
    since: u64,
    /// I224: all chunks of large values that the state, or what is left of an earlier one, may use. The next checkpoint
    /// removes any other that no manifest lists.
    pub(crate) value_chunks: ValueChunks,
    /// A checkpoint must store or remove large values, although the state may not have changed.
    is_requested: bool,
    /// The size of the last checkpoint without its values, if it did not fit.
    failed_bytes: Option<u64>,
}

/// A checkpoint that is being made.
#[derive(Clone, Debug)]
struct CheckpointInProgress {
    /// Log bytes written since it started.
    since: u64,
    control: Arc<CheckpointControl>,
    was_requested: bool,
    key: KeyId,
}

impl StoredCheckpoints {
    /// Starts with the checkpoint that the state was restored from, and its fallback if that is usable.
    pub(crate) fn found(newest: Option<StoredCheckpoint>, older: Option<StoredCheckpoint>) -> Self {
        Self { newest, older, ..Self::default() }
    }

    /// Records, at a start, that the log has no entries up to `base`.
    pub(crate) fn on_log_opened(&mut self, base: Index) {
        self.lacks_fallback =
            base > self.older.as_ref().map_or(Index::ZERO, |it| it.contents.index);
    }

    /// Whether damage to the newest checkpoint would lose the state, as after a restore, an install or a repair.
    pub(crate) const fn lacks_fallback(&self) -> bool {
        self.lacks_fallback
    }

    /// Counts an appended entry with `body` bytes. Includes the record overhead, which dominates for small writes.
    pub(crate) const fn on_entry(&mut self, body: usize) {
        self.on_bytes(journal::record::stored_bytes(body) as u64);
    }

    /// Counts bytes as if they were written to the log.
    pub(crate) const fn on_bytes(&mut self, bytes: u64) {
        self.since = self.since.saturating_add(bytes);
        if let Some(writing) = &mut self.writing {
            writing.since = writing.since.saturating_add(bytes);
        }
    }

    /// Log bytes written since the newest checkpoint.
    pub(crate) const fn since(&self) -> u64 {
        self.since
    }

    pub(crate) const fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Whether both checkpoints are at `applied`, so that another would change nothing.
    pub(crate) fn is_settled(&self, applied: Index) -> bool {
        let holds = |kept: &Option<StoredCheckpoint>| {
            kept.as_ref().is_some_and(|it| it.contents.index == applied)
        };
        holds(&self.newest)
            && holds(&self.older)
            && !self.is_damaged()
            && self.under_former_key.is_empty()
            && !self.is_requested
    }

    /// Makes a checkpoint due, so that it stores or removes large values.
    pub(crate) const fn request(&mut self) {
        self.is_requested = true;
    }

    pub(crate) const fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// The log bytes since the running checkpoint began that its progress has not made up for.
    pub(crate) fn unpaced_bytes(&self) -> u64 {
        let earned = |it: &CheckpointInProgress| {
            it.control.done_bytes.load(Ordering::Relaxed) / WORK_PER_LOG_BYTE
        };
        self.writing.as_ref().map_or(0, |it| it.since.saturating_sub(earned(it)))
    }

    /// Whether the running checkpoint began under another key. It would remove the files under this one as leftovers.
    pub(crate) fn is_writing_without(&self, key: KeyId) -> bool {
        self.writing.as_ref().is_some_and(|it| it.key != key)
    }

    /// Records that a slot must be written again for a rotation of the data key to end.
    pub(crate) fn on_former_key(&mut self, slot: Slot) {
        if !self.under_former_key.contains(&slot) {
            self.under_former_key.push(slot);
        }
    }

    /// Whether a checkpoint must be replaced because it is damaged.
    pub(crate) const fn is_damaged(&self) -> bool {
        !self.damaged.is_empty()
    }

    /// Records that a chunk cannot be read. Returns its checkpoint if that is news: it may have been removed since.
    pub(crate) fn on_unreadable(&mut self, slot: Slot, id: ChunkId) -> Option<&StoredCheckpoint> {
        let is_replaced = self.is_writing() && slot == self.next_slot();
        let mut kept = [&self.newest, &self.older].into_iter().flatten();
        let needed =
            kept.find(|it| it.slot == slot && it.contents.chunks.iter().any(|it| it.id == id));
        let news = needed.filter(|_| !is_replaced && !self.damaged.contains(&slot))?;
        self.damaged.push(slot);
        Some(news)
    }

    /// The slot for the next checkpoint, which replaces the older one.
    pub(crate) fn next_slot(&self) -> Slot {
        self.newest.as_ref().map_or(Slot::A, |newest| newest.slot.other())
    }

    /// Starts a checkpoint of the current state and returns what controls its job. The slot's old checkpoint stays
    /// valid until the manifest is replaced.
    pub(crate) fn begin(&mut self, key: KeyId) -> Arc<CheckpointControl> {
        base::invariant!(I221, self.writing.is_none(), "a checkpoint is being written");
        let was_requested = core::mem::take(&mut self.is_requested);
        let writing =
            CheckpointInProgress { since: 0, control: Arc::default(), was_requested, key };
        Arc::clone(&self.writing.insert(writing).control)
    }

    /// Cancels the checkpoint in progress. Its job ends soon.
    pub(crate) fn cancel(&self) {
        if let Some(writing) = &self.writing {
            writing.control.is_cancelled.store(true, Ordering::Relaxed);
        }
    }

    /// Forgets an unfinished checkpoint. The stored ones are unchanged.
    pub(crate) fn abandon(&mut self) {
        self.is_requested |= self.writing.take().is_some_and(|it| it.was_requested);
    }

    /// Forgets a checkpoint that did not fit, and records its size.
    pub(crate) fn on_no_space(&mut self, bytes: u64) {
        self.abandon();
        self.failed_bytes = Some(bytes);
    }

    /// The size of the last checkpoint without its values, whether it has fitted or not.
    pub(crate) fn last_bytes(&self) -> u64 {
        self.failed_bytes.unwrap_or_else(|| self.newest().map_or(0, |it| it.contents.bytes()))
    }

    /// The checkpoint that the next one replaces. `None` if the slot has no tracked checkpoint, even if
    /// the disk holds a corrupt one or one from before an install.
    pub(crate) fn next_in_place_of(&self) -> Option<StoredCheckpoint> {
        self.older.clone().filter(|older| older.slot == self.next_slot())
    }

    /// Records a checkpoint that has become durable.
    pub(crate) fn on_written(&mut self, kept: StoredCheckpoint) {
        self.since = self.writing.take().map_or(self.since, |writing| writing.since);
        self.failed_bytes = None;
        self.damaged.retain(|slot| *slot != kept.slot);
        self.under_former_key.retain(|slot| *slot != kept.slot);
        self.with_leftovers.take_if(|slot| *slot == kept.slot);
        self.is_requested |= self.with_leftovers.is_some();
        if self.newest.as_ref().is_none_or(|newest| newest.contents.index <= kept.contents.index) {
            self.older = self.newest.replace(kept);
            self.lacks_fallback = false;
        }
        self.assert_order();
    }

    fn assert_order(&self) {
        if let (Some(newest), Some(older)) = (&self.newest, &self.older) {
            base::invariant!(I79, newest.contents.index >= older.contents.index);
            base::invariant!(I79, newest.slot != older.slot, "both are in one slot");
        }
    }

    /// Records a fetched checkpoint. Older ones are useless, because the log between them and it is missing.
    pub(crate) fn on_installed(&mut self, kept: StoredCheckpoint) {
        let has_shrunk = is_clearly_less(kept.contents.bytes(), self.key_bytes());
        self.with_leftovers = has_shrunk.then_some(kept.slot);
        self.newest = Some(kept);
        self.older = None;
        self.failed_bytes = None;
        self.damaged.clear();
        self.lacks_fallback = true;
        self.since = 0;
    }

    /// The index of the last install, which a local checkpoint inherits (I220). A checkpoint that records none may have
    /// been installed itself.
    pub(crate) fn last_install(&self) -> Index {
        self.newest().map_or(Index::ZERO, |it| it.installed.unwrap_or(it.contents.index))
    }

    pub(crate) const fn newest(&self) -> Option<&StoredCheckpoint> {
        self.newest.as_ref()
    }

    pub(crate) const fn older(&self) -> Option<&StoredCheckpoint> {
        self.older.as_ref()
    }

    /// Both checkpoints, the newest first.
    fn kept(&self) -> impl Iterator<Item = &StoredCheckpoint> {
        self.newest.iter().chain(&self.older)
    }

    /// The newest checkpoint, unless it is known to be damaged.
    pub(crate) fn newest_intact(&self) -> Option<&StoredCheckpoint> {
        self.newest().filter(|newest| !self.damaged.contains(&newest.slot))
    }

    /// The index up to which the log can be discarded while either checkpoint stays usable. Zero until there are two.
    pub(crate) fn released(&self) -> Index {
        let index = |kept: &Option<StoredCheckpoint>| {
            kept.as_ref().map_or(Index::ZERO, |it| it.contents.index)
        };
        base::mutant!(LogReleasedToNewest, index(&self.older), index(&self.newest))
    }

    /// Where a chunk of a kept checkpoint is.
    pub(crate) fn find(&self, id: ChunkId) -> Option<(&StoredCheckpoint, Chunk)> {
        self.kept().find_map(|kept| {
            let chunk = kept.contents.chunks.iter().find(|chunk| chunk.id == id)?;
            Some((kept, *chunk))
        })
    }

    /// A chunk of values that a kept checkpoint lists.
    pub(crate) fn find_values(&self, id: ChunkId) -> Option<Chunk> {
        self.kept().flat_map(|it| &it.contents.values).find(|it| it.id == id).copied()
    }

    /// The size of the chunks of values in the kept checkpoint that has most.
    pub(crate) fn value_bytes(&self) -> u64 {
        self.kept().map(|it| it.value_bytes).max().unwrap_or(0)
    }

    /// The size of the kept checkpoint that is larger, without its values.
    pub(crate) fn key_bytes(&self) -> u64 {
        self.kept().map(|it| it.contents.bytes()).max().unwrap_or(0)
    }

    /// The size of both checkpoints, with one copy of their values.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.kept().map(|it| it.contents.bytes()).sum::<u64>() + self.value_bytes()
    }

    /// Stops keeping the older checkpoint, so that the next one may take its space. Returns the index of the newest one, before
    /// which the log is then useless, or `None` if there is no intact checkpoint to rely on.
    pub(crate) fn give_up_fallback(&mut self) -> Option<Index> {
        let index =
            self.newest_intact().map(|it| it.contents.index).filter(|it| *it > Index::ZERO)?;
        base::sometimes!(FallbackGivenUp);
        self.older = None;
        self.lacks_fallback = true;
        Some(index)
    }

    /// The table of contents with this id.
    pub(crate) fn contents(&self, id: ChunkId) -> Option<&Contents> {
        self.kept().map(|kept| &kept.contents).find(|contents| contents.id() == id)
    }

    /// Stops the process on a violation. For tests and the simulator.
    pub(crate) fn validate(&self, group: GroupId, is_fetching: bool) {
        self.assert_order();
        base::invariant!(I79, self.newest.is_some() || self.older.is_none());
        base::invariant!(I79, self.kept().all(|it| it.contents.group == group));
        if is_fetching && let Some(writing) = &self.writing {
            base::invariant!(I221, writing.control.is_cancelled.load(Ordering::Relaxed));
        }
    }
}
