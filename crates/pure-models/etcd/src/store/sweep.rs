//! Incremental garbage collection of compacted versions.
//!
//! A compaction takes effect immediately, and the sweep frees the garbage later. It finds the
//! garbage through the history: every change at or before the compacted revision identifies a key
//! whose older version is obsolete. The cost is therefore proportional to the amount of garbage
//! rather than to the live data. The sweep removes history records as it goes, except for that of
//! the compacted revision, where a watch may still start.
//!
//! If there is a lot of garbage relative to the number of keys, the sweep first walks the entire
//! index in key order. This is several times cheaper than a lookup for each change.
//!
//! The sweep keeps up with writers no matter how small its budget is. Each new change adds at least
//! two changes to the sweep's debt, and a large change adds more. The sweep therefore finishes
//! before writers have added about half as much as it removes, measured in both changes and
//! accounted bytes.

use super::cost;
use super::key_versions::KeyVersions;
use super::record::{Change, RevisionRecord};
use alloc::sync::Arc;
use base::Revision;
use base::limits::SWEEP_SLICE_MAX;
use model::tree::{Edit, Item, Tree, Visit};

/// The number of accounted bytes written per unit of debt. This is half the size of the smallest
/// change.
const BYTES_PER_DEBT: u64 = (cost::VERSION + cost::CHANGE) / 2;

/// The cost of a key lookup in steps, where a step visits one key, version or change. Budgets are
/// given in lookups.
const STEPS_PER_SEARCH: usize = 8;

/// The index is only walked if there are fewer than this many keys per obsolete version. The walk
/// then takes no more steps than individual lookups would, so the same debt covers it.
const WALKED_KEYS_MAX: u64 = 4;

/// The progress of the sweep.
#[derive(Clone, Debug, Default)]
pub(super) struct Sweep {
    /// The last fully swept revision.
    done: Revision,
    /// The number of changes already swept in the next revision.
    seen: usize,
    /// The extra work owed for concurrent writes, measured in changes.
    debt: usize,
    /// The compacted revision at the start of the last index walk. Later compactions do not restart
    /// a walk, which guarantees that it finishes.
    walk_to: Revision,
    /// The next key to visit, or `None` if no walk is in progress.
    walk_from: Option<Arc<[u8]>>,
}

impl Sweep {
    /// Creates a sweep that is complete up to the given revision.
    pub(super) fn through(done: Revision) -> Self {
        Self { done, ..Self::default() }
    }

    /// Starts sweeping after a compaction at `to`. `obsolete` is the number of versions to free,
    /// and `keys` is an upper bound on the number of keys in the index.
    pub(super) fn begin(&mut self, to: Revision, obsolete: u64, keys: u64) {
        self.debt = 0;
        if keys < obsolete * WALKED_KEYS_MAX {
            self.walk_to = to;
            self.walk_from = Some(Arc::default());
        }
    }

    /// Restarts the current revision after a new compaction. The tombstones that were retained in
    /// it for watches have now become garbage too.
    pub(super) const fn restart_revision(&mut self) {
        self.seen = 0;
    }

    /// Adds the debt for newly written changes.
    pub(super) fn add_debt(&mut self, changes: &[Change]) {
        let bytes: u64 = changes.iter().map(|it| cost::of_version(&it.kv) + cost::CHANGE).sum();
        self.debt = self.debt.saturating_add((bytes / BYTES_PER_DEBT) as usize);
    }

    /// Returns true if the sweep is complete up to revision `to`.
    pub(super) fn reached(&self, to: Revision, history: &Tree<RevisionRecord>) -> bool {
        self.done >= to || history.first().is_none_or(|record| record.revision > to)
    }

    /// Does the work of `budget` lookups (at least one), or pays off the debt up to
    /// `SWEEP_SLICE_MAX` if that is more. Returns true if work remains.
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

    /// Trims the keys affected by the oldest changes, unless an index walk has already done so.
    /// Returns the first revision that is still needed.
    fn pass_history(
        &mut self,
        to: Revision,
        index: &mut Tree<KeyVersions>,
        history: &Tree<RevisionRecord>,
        mut steps: usize,
    ) -> Revision {
        for record in history.iter().take_while(|record| record.revision <= to) {
            // An index walk retains the tombstones at its own compacted revision.
            let is_walked = record.revision < self.walk_to || to == self.walk_to;
            for change in record.as_slice().iter().skip(self.seen) {
                if steps == 0 {
                    return record.revision;
                }
                steps = steps.saturating_sub(if is_walked { 1 } else { STEPS_PER_SEARCH });
                self.seen += 1;
                // Creations can be skipped. The only version that can precede one is a tombstone,
                // which was dropped when its deletion was swept.
                if !is_walked && (change.deleted || change.kv.metadata().version > 1) {
                    trim_key(index, change.kv.key(), to);
                }
            }
            self.seen = 0;
        }
        self.done = to;
        // Keep the record of the compacted revision. The next sweep starts with it again.
        base::mutant!(CompactedRevisionLost, to, to.next())
    }
}

fn trim_key(index: &mut Tree<KeyVersions>, key: &[u8], to: Revision) {
    // A change makes at most two versions obsolete: the previous version and its own tombstone.
    let mut steps = 2;
    index.alter(key, |entry| {
        let is_left = entry.is_none_or(|entry| entry.trim(to, &mut steps));
        (if is_left { Edit::Keep } else { Edit::Remove }, ())
    });
}
