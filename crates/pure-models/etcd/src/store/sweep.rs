//! Incremental garbage collection of compacted versions.
//!
//! A compaction takes effect at once, and the sweep finds the garbage through the history. Each change at or below
//! the compacted revision names a key whose older version is obsolete, so the cost is proportional to the garbage,
//! not to the live data. The sweep removes history records as it passes them, except that of the compacted revision,
//! where a watch may still start.
//!
//! The sweep keeps up with writers however small its budget is: each new change adds at least two changes to its debt,
//! and a large one more. It therefore finishes before writers have added about half as much as it removes, in changes
//! and in accounted bytes.

use super::cost;
use super::key_versions::{KeyVersions, keep_if};
use super::record::{Change, RevisionRecord};
use base::Revision;
use base::limits::SWEEP_SLICE_MAX;
use model::tree::{Edit, Tree};

/// A new change adds one change to the debt for this many of its accounted bytes: half the smallest change.
const BYTES_PER_DEBT: u64 = (cost::VERSION + cost::CHANGE) / 2;

/// The progress of the sweep.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Sweep {
    /// The last fully swept revision.
    done: Revision,
    /// The changes already swept in the next revision.
    seen: usize,
    /// The debt from concurrent writes, in changes.
    debt: usize,
}

impl Sweep {
    /// Everything up to this revision is done.
    pub(super) const fn through(done: Revision) -> Self {
        Self { done, seen: 0, debt: 0 }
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

    /// Called when there is no garbage.
    pub(super) const fn clear_debt(&mut self) {
        self.debt = 0;
    }

    /// Whether everything up to `to` is done.
    pub(super) fn reached(&self, to: Revision, history: &Tree<RevisionRecord>) -> bool {
        self.done >= to || history.first().is_none_or(|record| record.revision > to)
    }

    /// Sweeps `budget` changes (at least one), or the debt up to `SWEEP_SLICE_MAX` if that is more. Returns whether
    /// work remains.
    pub(super) fn advance(
        &mut self,
        to: Revision,
        index: &mut Tree<KeyVersions>,
        history: &mut Tree<RevisionRecord>,
        budget: usize,
    ) -> bool {
        let slice = budget.max(self.debt.min(SWEEP_SLICE_MAX)).max(1);
        let mut left = slice;
        while left > 0 && !self.reached(to, history) {
            let Some(record) = history.first() else { break };
            let revision = record.revision;
            let below = record.revision < to;
            for change in record.as_slice().iter().skip(self.seen).take(left) {
                trim(index, change, below);
            }
            let seen = (self.seen + left).min(record.as_slice().len());
            left -= seen - self.seen;
            self.seen = seen;
            if seen == record.as_slice().len() {
                self.end(revision, below, history);
            }
        }
        self.debt = self.debt.saturating_sub(slice - left);
        !self.reached(to, history)
    }

    /// A revision below the compacted one leaves the history; the compacted
    /// one stays, and a later sweep begins with it again.
    fn end(&mut self, revision: Revision, below: bool, history: &mut Tree<RevisionRecord>) {
        self.seen = 0;
        if base::mutant!(CompactedRevisionLost, below, true) {
            history.remove(&revision);
        } else {
            self.done = revision;
        }
    }
}

fn trim(index: &mut Tree<KeyVersions>, written: &Change, below: bool) {
    let below = base::mutant!(CompactionDropsTombstone, below, true);
    index.alter(written.kv.key(), |entry| match entry {
        Some(entry) => (keep_if(entry.trim(written.kv.modified(), written.deleted && below)), ()),
        None => (Edit::Keep, ()),
    });
}
