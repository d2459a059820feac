//! Tracks a group's checkpoints on disk, and the log growth that triggers the next one.
//!
//! If the log were truncated up to the newest checkpoint, a single bad sector in that checkpoint
//! would destroy the replica. Each group therefore keeps two checkpoints in separate *slots* (I79),
//! and only releases the log up to the older one. Each new checkpoint replaces the older one.
//!
//! ```text
//!            slot A: older      slot B: newest
//!                  v                  v
//! log:  released   | 101 ........ 200 | 201 ........ 230
//! ```
//!
//! If slot B is damaged, the replica restores slot A and replays the log from entry 101. A group
//! has no such *fallback* after it installs a fetched checkpoint or gives up the older one to free
//! disk space. The fallback returns with the next checkpoint.

use crate::job::values::ValueChunks;
use crate::job::{CheckpointControl, StoredCheckpoint};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::cipher::KeyId;
use base::limits::LARGE_VALUE_BYTES;
use base::{ChunkId, GroupId, Index};
use core::sync::atomic::Ordering;
use journal::checkpoint::{Chunk, Contents, Slot};

/// The number of bytes that a running checkpoint must process for each byte of new writes that it
/// admits. Storing one byte costs at most five bytes of work (two copies, plus reading and moving
/// as much again), so each checkpoint is smaller than the previous one.
const WORK_PER_LOG_BYTE: u64 = 8;

/// Returns true if a size has decreased by more than the normal fluctuation from sessions and other
/// small changes.
pub(crate) const fn is_clearly_less(now: u64, before: u64) -> bool {
    now < before - before / 64
}

/// The checkpoints of one group.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredCheckpoints {
    /// The newest checkpoint. It is never behind `older`, and is in a different slot (I79).
    newest: Option<StoredCheckpoint>,
    older: Option<StoredCheckpoint>,
    /// The slots whose checkpoints were found to be damaged at runtime, and have not been replaced
    /// yet.
    damaged: Vec<Slot>,
    /// The slots that contain files encrypted with an old data key.
    under_former_key: Vec<Slot>,
    /// The slot of an installed checkpoint, if it still contains chunks from a larger, earlier
    /// checkpoint. Only a local checkpoint deletes those chunks.
    with_leftovers: Option<Slot>,
    /// True if the log does not reach back to the older checkpoint, or to the empty state if there
    /// is no older checkpoint.
    is_missing_fallback: bool,
    /// The index of the latest *milestone*: an entry whose loss would cost much more than the writes
    /// that follow it, such as the creation of a keyspace. It gets a checkpoint right away, so that
    /// it does not depend on a single log record.
    milestone: Index,
    /// True while there is no space for the milestone's checkpoint.
    pub(crate) is_milestone_deferred: bool,
    /// The checkpoint in progress. There is at most one, because a second job would delete the
    /// first job's files as leftovers (I221).
    writing: Option<CheckpointInProgress>,
    /// Log bytes written since the newest checkpoint.
    since: u64,
    /// The size of the entries since the newest checkpoint that can contain a large value.
    large_since: u64,
    /// All value chunks that the current state, or a snapshot of an earlier state, may still use
    /// (I224). The next checkpoint deletes any other chunk that no manifest lists.
    pub(crate) value_chunks: ValueChunks,
    /// True if a checkpoint is needed to store or delete large values, even if the state has not
    /// changed.
    is_requested: bool,
    /// The size of the last checkpoint attempt, excluding large values, if it ran out of disk
    /// space.
    failed_bytes: Option<u64>,
}

/// A checkpoint that is being written.
#[derive(Clone, Debug)]
struct CheckpointInProgress {
    /// Log bytes written since the checkpoint started.
    since: u64,
    /// The value of [`StoredCheckpoints::large_since`] when the checkpoint started.
    large_before: u64,
    control: Arc<CheckpointControl>,
    was_requested: bool,
    key: KeyId,
}

impl StoredCheckpoints {
    /// Creates the tracker from the checkpoint that the state was restored from, and its fallback
    /// if there is a usable one.
    pub(crate) fn found(newest: Option<StoredCheckpoint>, older: Option<StoredCheckpoint>) -> Self {
        Self { newest, older, ..Self::default() }
    }

    /// Records at startup that the log has no entries at or before `base`.
    pub(crate) fn on_log_opened(&mut self, base: Index) {
        self.is_missing_fallback =
            base > self.older.as_ref().map_or(Index::ZERO, |it| it.contents.index);
    }

    /// Returns true if the state could not be recovered locally after damage to the newest
    /// checkpoint. This is the case after a restore, an install or a repair.
    pub(crate) const fn is_missing_fallback(&self) -> bool {
        self.is_missing_fallback
    }

    /// Records that the state at `index` includes a milestone.
    pub(crate) fn on_milestone(&mut self, index: Index) {
        self.milestone = base::mutant!(MilestoneNotCheckpointed, index, Index::ZERO);
        self.is_milestone_deferred = false;
    }

    /// Returns true if the latest milestone is in a checkpoint.
    pub(crate) fn has_milestone(&self) -> bool {
        self.covers(self.milestone)
    }

    fn covers(&self, index: Index) -> bool {
        self.newest.as_ref().map_or(Index::ZERO, |it| it.contents.index) >= index
    }

    /// Returns true if a milestone up to `index` may be waiting for its own checkpoint.
    pub(crate) fn has_unsaved_milestone_up_to(&self, index: Index) -> bool {
        !self.is_milestone_deferred && !self.covers(self.milestone.min(index))
    }

    /// Returns true if the latest milestone is waiting for its own checkpoint.
    pub(crate) fn has_unsaved_milestone(&self) -> bool {
        self.has_unsaved_milestone_up_to(self.milestone)
    }

    /// Counts an appended entry whose body has `body` bytes. This includes the record overhead,
    /// which dominates for small writes.
    pub(crate) const fn on_entry(&mut self, body: usize) {
        self.on_bytes(journal::record::stored_bytes(body) as u64);
        if body >= LARGE_VALUE_BYTES {
            self.large_since += body as u64;
        }
    }

    /// Estimates the size of the large values that no checkpoint has stored yet, in bytes.
    pub(crate) const fn unsaved_value_bytes(&self) -> u64 {
        self.large_since
    }

    /// Counts large values that an entry has copied, as if they had been written to the log.
    pub(crate) const fn on_values_copied(&mut self, bytes: u64) {
        self.on_bytes(bytes);
        self.large_since += bytes;
    }

    const fn on_bytes(&mut self, bytes: u64) {
        self.since = self.since.saturating_add(bytes);
        if let Some(writing) = &mut self.writing {
            writing.since = writing.since.saturating_add(bytes);
        }
    }

    /// Returns the number of log bytes written since the newest checkpoint.
    pub(crate) const fn since(&self) -> u64 {
        self.since
    }

    pub(crate) const fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Returns true if both checkpoints are intact and at `applied`, so that another checkpoint
    /// would change nothing.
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

    /// Requests a checkpoint in order to store or delete large values.
    pub(crate) const fn request(&mut self) {
        self.is_requested = true;
    }

    pub(crate) const fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Returns the number of bytes by which writes have outpaced the running checkpoint.
    pub(crate) fn unpaced_bytes(&self) -> u64 {
        let earned = |it: &CheckpointInProgress| {
            it.control.done_bytes.load(Ordering::Relaxed) / WORK_PER_LOG_BYTE
        };
        self.writing.as_ref().map_or(0, |it| it.since.saturating_sub(earned(it)))
    }

    /// Returns true if the running checkpoint uses a key other than `key`. It would delete files
    /// encrypted with `key` as leftovers.
    pub(crate) fn is_writing_without(&self, key: KeyId) -> bool {
        self.writing.as_ref().is_some_and(|it| it.key != key)
    }

    /// Records that a slot must be rewritten before the data key rotation can finish.
    pub(crate) fn on_former_key(&mut self, slot: Slot) {
        if !self.under_former_key.contains(&slot) {
            self.under_former_key.push(slot);
        }
    }

    /// Returns true if a checkpoint is damaged and must be replaced.
    pub(crate) const fn is_damaged(&self) -> bool {
        !self.damaged.is_empty()
    }

    /// Records that a chunk is unreadable. Returns the affected checkpoint if it is still in use
    /// and was not already known to be damaged.
    pub(crate) fn on_unreadable(&mut self, slot: Slot, id: ChunkId) -> Option<&StoredCheckpoint> {
        let is_replaced = self.is_writing() && slot == self.next_slot();
        let mut kept = [&self.newest, &self.older].into_iter().flatten();
        let needed =
            kept.find(|it| it.slot == slot && it.contents.chunks.iter().any(|it| it.id == id));
        let news = needed.filter(|_| !is_replaced && !self.damaged.contains(&slot))?;
        self.damaged.push(slot);
        Some(news)
    }

    /// Returns the slot for the next checkpoint, which replaces the older one.
    pub(crate) fn next_slot(&self) -> Slot {
        self.newest.as_ref().map_or(Slot::A, |newest| newest.slot.other())
    }

    /// Starts a checkpoint and returns the handle that controls its job. The previous checkpoint in
    /// the slot remains valid until the manifest is replaced.
    pub(crate) fn begin(&mut self, key: KeyId) -> Arc<CheckpointControl> {
        base::invariant!(I221, self.writing.is_none(), "a checkpoint is already in progress");
        let was_requested = core::mem::take(&mut self.is_requested);
        let writing = CheckpointInProgress {
            since: 0,
            large_before: self.large_since,
            control: Arc::default(),
            was_requested,
            key,
        };
        Arc::clone(&self.writing.insert(writing).control)
    }

    /// Cancels the checkpoint in progress. Its job stops before the next disk operation.
    pub(crate) fn cancel(&self) {
        if let Some(writing) = &self.writing {
            writing.control.is_cancelled.store(true, Ordering::Relaxed);
        }
    }

    /// Abandons the checkpoint in progress. The stored checkpoints are unaffected.
    pub(crate) fn abandon(&mut self) {
        self.is_requested |= self.writing.take().is_some_and(|it| it.was_requested);
    }

    /// Abandons a checkpoint that ran out of disk space, and records its size.
    pub(crate) fn on_no_space(&mut self, bytes: u64) {
        self.abandon();
        self.failed_bytes = Some(bytes);
    }

    /// Returns the size of the last checkpoint attempt, excluding large values, whether or not it
    /// succeeded.
    pub(crate) fn last_bytes(&self) -> u64 {
        self.failed_bytes.unwrap_or_else(|| self.newest().map_or(0, |it| it.contents.bytes()))
    }

    /// Returns the checkpoint that the next one will replace. Returns `None` if no checkpoint is
    /// tracked in that slot, even if the slot contains a damaged checkpoint or one from before an
    /// install.
    pub(crate) fn next_in_place_of(&self) -> Option<StoredCheckpoint> {
        self.older.clone().filter(|older| older.slot == self.next_slot())
    }

    /// Records a checkpoint that has become durable.
    pub(crate) fn on_written(&mut self, kept: StoredCheckpoint) {
        if let Some(writing) = self.writing.take() {
            self.since = writing.since;
            self.large_since = self.large_since.saturating_sub(writing.large_before);
        }
        self.failed_bytes = None;
        self.damaged.retain(|slot| *slot != kept.slot);
        self.under_former_key.retain(|slot| *slot != kept.slot);
        self.with_leftovers.take_if(|slot| *slot == kept.slot);
        self.is_requested |= self.with_leftovers.is_some();
        if self.newest.as_ref().is_none_or(|newest| newest.contents.index <= kept.contents.index) {
            self.older = self.newest.replace(kept);
            self.is_missing_fallback = false;
        }
        self.assert_order();
    }

    fn assert_order(&self) {
        if let (Some(newest), Some(older)) = (&self.newest, &self.older) {
            base::invariant!(I79, newest.contents.index >= older.contents.index);
            base::invariant!(
                I79,
                newest.slot != older.slot,
                "both checkpoints are in the same slot"
            );
        }
    }

    /// Records an installed checkpoint. Earlier checkpoints can no longer serve as a fallback,
    /// because the log entries after them are missing.
    pub(crate) fn on_installed(&mut self, kept: StoredCheckpoint) {
        let has_shrunk = is_clearly_less(kept.contents.bytes(), self.key_bytes());
        self.with_leftovers = has_shrunk.then_some(kept.slot);
        self.newest = Some(kept);
        self.older = None;
        self.failed_bytes = None;
        self.damaged.clear();
        self.is_missing_fallback = true;
        self.since = 0;
        self.large_since = 0;
    }

    /// Returns the index of the last installed checkpoint, which local checkpoints inherit (I220).
    /// If the manifest does not record one, this assumes that the newest checkpoint was itself
    /// installed.
    pub(crate) fn last_install(&self) -> Index {
        self.newest().map_or(Index::ZERO, |it| it.installed.unwrap_or(it.contents.index))
    }

    pub(crate) const fn newest(&self) -> Option<&StoredCheckpoint> {
        self.newest.as_ref()
    }

    pub(crate) const fn older(&self) -> Option<&StoredCheckpoint> {
        self.older.as_ref()
    }

    /// Returns both checkpoints, newest first.
    fn kept(&self) -> impl Iterator<Item = &StoredCheckpoint> {
        self.newest.iter().chain(&self.older)
    }

    /// Returns the newest checkpoint, unless it is known to be damaged.
    pub(crate) fn newest_intact(&self) -> Option<&StoredCheckpoint> {
        self.newest().filter(|newest| !self.damaged.contains(&newest.slot))
    }

    /// Returns the index up to which the log can be discarded while keeping both checkpoints
    /// usable. This is zero until there are two checkpoints.
    pub(crate) fn released(&self) -> Index {
        let index = |kept: &Option<StoredCheckpoint>| {
            kept.as_ref().map_or(Index::ZERO, |it| it.contents.index)
        };
        base::mutant!(LogReleasedToNewest, index(&self.older), index(&self.newest))
    }

    /// Finds a chunk and the stored checkpoint that contains it.
    pub(crate) fn find(&self, id: ChunkId) -> Option<(&StoredCheckpoint, Chunk)> {
        self.kept().find_map(|kept| {
            let chunk = kept.contents.chunks.iter().find(|chunk| chunk.id == id)?;
            Some((kept, *chunk))
        })
    }

    /// Finds a value chunk that one of the stored checkpoints lists.
    pub(crate) fn find_values(&self, id: ChunkId) -> Option<Chunk> {
        self.kept().flat_map(|it| &it.contents.values).find(|it| it.id == id).copied()
    }

    /// Returns the total size of the value chunks, for whichever stored checkpoint has more.
    pub(crate) fn value_bytes(&self) -> u64 {
        self.kept().map(|it| it.value_bytes).max().unwrap_or(0)
    }

    /// Returns the size of the larger stored checkpoint, excluding large values.
    pub(crate) fn key_bytes(&self) -> u64 {
        self.kept().map(|it| it.contents.bytes()).max().unwrap_or(0)
    }

    /// Returns the combined size of both checkpoints, counting their large values once.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.kept().map(|it| it.contents.bytes()).sum::<u64>() + self.value_bytes()
    }

    /// Drops the older checkpoint, so that the next checkpoint can reuse its space. Returns the
    /// index of the newest checkpoint, up to which the log can now be discarded. Does nothing and
    /// returns `None` if the newest checkpoint is damaged or missing.
    pub(crate) fn give_up_fallback(&mut self) -> Option<Index> {
        let index =
            self.newest_intact().map(|it| it.contents.index).filter(|it| *it > Index::ZERO)?;
        base::sometimes!(FallbackGivenUp);
        self.older = None;
        self.is_missing_fallback = true;
        Some(index)
    }

    /// Returns the table of contents with this ID.
    pub(crate) fn contents(&self, id: ChunkId) -> Option<&Contents> {
        self.kept().map(|kept| &kept.contents).find(|contents| contents.id() == id)
    }

    /// Panics if an invariant is violated. Used by tests and the simulator.
    pub(crate) fn validate(&self, group: GroupId, is_fetching: bool) {
        self.assert_order();
        base::invariant!(I79, self.newest.is_some() || self.older.is_none());
        base::invariant!(I79, self.kept().all(|it| it.contents.group == group));
        if is_fetching && let Some(writing) = &self.writing {
            base::invariant!(I221, writing.control.is_cancelled.load(Ordering::Relaxed));
        }
    }
}
