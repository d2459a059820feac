//! Incremental garbage collection of compacted versions.
//!
//! A compaction takes effect at once, and the sweep finds the garbage through the history. Each change at or below
//! the compacted revision names a key whose older version is obsolete, so the cost is proportional to the garbage,
//! not to the live data. The sweep removes history records as it passes them, except that of the compacted revision,
//! where a watch may still start.
//!
//! If there is much garbage for the number of keys, the sweep first walks the whole index in key order. That is
//! several times cheaper than a search for each change.
//!
//! The sweep keeps up with writers however small its budget is: each new change adds at least two changes to its debt,
//! and a large one more. It therefore finishes before writers have added about half as much as it removes, in changes
//! and in accounted bytes.

use super::cost;
use super::key_versions::KeyVersions;
use super::record::{Change, RevisionRecord};
use alloc::sync::Arc;
use base::Revision;
use base::limits::SWEEP_SLICE_MAX;
use model::tree::{Edit, Item, Tree, Visit};

/// A new change adds one change to the debt for this many of its accounted bytes: half the smallest change.
const BYTES_PER_DEBT: u64 = (cost::VERSION + cost::CHANGE) / 2;

/// A step passes one key, version or change. Budgets count changes that are searched for, which take this many steps.
const STEPS_PER_SEARCH: usize = 8;

/// The most keys for each obsolete version at which the index is walked. The walk then takes no more steps than the
/// searches would, so the same debt pays for it.
const WALKED_KEYS_MAX: u64 = 4;

/// The progress of the sweep.
#[derive(Clone, Debug, Default)]
pub(super) struct Sweep {
    /// The last fully swept revision.
    done: Revision,
    /// The changes already swept in the next revision.
    seen: usize,
    /// The debt from concurrent writes, in changes.
    debt: usize,
    /// The compacted revision when the last walk began. Later compactions do not restart a walk, so it always ends.
    walk_to: Revision,
    /// The next key of that walk, until it has ended.
    walk_from: Option<Arc<[u8]>>,
}

impl Sweep {
    /// Everything up to this revision is done.
    pub(super) fn through(done: Revision) -> Self {
        Self { done, ..Self::default() }
    }

    /// Begins after a compaction at `to` has made `obsolete` versions the only garbage, among at most `keys` other keys.
    pub(super) fn begin(&mut self, to: Revision, obsolete: u64, keys: u64) {
        self.debt = 0;
        if keys < obsolete * WALKED_KEYS_MAX {
            self.walk_to = to;
            self.walk_from = Some(Arc::default());
        }
    }

    /// Restarts the current revision after a new compaction, because the tombstones that were kept in it for watches
    /// are now garbage too.
    pub(super) const fn restart_revision(&mut self) {
        self.seen = 0;
    }

    /// Adds the debt for newly written changes.
    pub(super) fn add_debt(&mut self, changes: &[Change]) {
        let bytes: u64 = changes.iter().map(|it| cost::of_version(&it.kv) + cost::CHANGE).sum();
        self.debt = self.debt.saturating_add((bytes / BYTES_PER_DEBT) as usize);
    }

    /// Whether everything up to `to` is done.
    pub(super) fn reached(&self, to: Revision, history: &Tree<RevisionRecord>) -> bool {
        self.done >= to || history.first().is_none_or(|record| record.revision > to)
    }

    /// Works as long as `budget` searches (at least one) take, or the debt up to `SWEEP_SLICE_MAX` if that is more.
    /// Returns whether work remains.
    pub(super) fn advance(
        &mut self,
        to: Revision,
        index: &mut Tree<KeyVersions>,
        history: &mut Tree<RevisionRecord>,
        budget: usize,
    ) -> bool {
        let slice = budget.max(self.debt.min(SWEEP_SLICE_MAX)).max(1);
        self.debt = self.debt.saturating_sub(slice);
        let mut steps = slice.saturating_mul(STEPS_PER_SEARCH);
        self.walk_index(index, &mut steps);
        if self.walk_from.is_none() && !self.reached(to, history) {
            let kept_from = self.pass_history(to, index, history, steps);
            history.forget_below(&kept_from);
        }
        !self.reached(to, history)
    }

    fn walk_index(&mut self, index: &mut Tree<KeyVersions>, steps: &mut usize) {
        let Some(from) = self.walk_from.take() else { return };
        index.edit_from(&from, |entry| {
            if !entry.trim(self.walk_to, steps) {
                Visit::Remove
            } else if *steps == 0 {
                self.walk_from = Some(entry.fence());
                Visit::Stop
            } else {
                *steps -= 1;
                Visit::Keep
            }
        });
    }

    /// Trims the keys of the oldest changes, unless a walk has. Returns the first revision that is still needed.
    fn pass_history(
        &mut self,
        to: Revision,
        index: &mut Tree<KeyVersions>,
        history: &Tree<RevisionRecord>,
        mut steps: usize,
    ) -> Revision {
        for record in history.iter().take_while(|record| record.revision <= to) {
            // A walk leaves the tombstones of its own revision.
            let is_walked = record.revision < self.walk_to || to == self.walk_to;
            for change in record.as_slice().iter().skip(self.seen) {
                if steps == 0 {
                    return record.revision;
                }
                steps = steps.saturating_sub(if is_walked { 1 } else { STEPS_PER_SEARCH });
                self.seen += 1;
                // A creation follows at most a tombstone, which its own change has dropped.
                if !is_walked && (change.deleted || change.kv.metadata().version > 1) {
                    trim_key(index, change.kv.key(), to);
                }
            }
            self.seen = 0;
        }
        self.done = to;
        // The compacted revision stays, and a later sweep begins with it again.
        base::mutant!(CompactedRevisionLost, to, to.next())
    }
}

fn trim_key(index: &mut Tree<KeyVersions>, key: &[u8], to: Revision) {
    // A change makes at most two versions obsolete: the one before, and its own tombstone.
    let mut steps = 2;
    index.alter(key, |entry| {
        let is_left = entry.is_none_or(|entry| entry.trim(to, &mut steps));
        (if is_left { Edit::Keep } else { Edit::Remove }, ())
    });
}
