//! A bounded buffer of recent changes, which lets watches resume in data models that do not keep
//! old versions. It uses `contract`.

use crate::contract::{Change, NotRetained, Page};
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::limits::WATCH_BATCH_BYTES_MAX;
use core::ops::Range;

/// The maximum size of a history in bytes. Beyond this, the oldest changes are dropped.
pub const HISTORY_BYTES_MAX: u64 = 8 << 20;

/// All changes made after a certain revision. The history is local to a replica and is not included
/// in checkpoints.
#[derive(Clone, Debug)]
pub struct History<C> {
    changes: VecDeque<C>,
    bytes: u64,
    forgotten: Revision,
}

impl<C: Change> Default for History<C> {
    fn default() -> Self {
        Self::after(Revision::ZERO)
    }
}

impl<C: Change> History<C> {
    /// Creates an empty history that starts after the given revision.
    #[must_use]
    pub const fn after(forgotten: Revision) -> Self {
        Self { changes: VecDeque::new(), bytes: 0, forgotten }
    }

    /// Appends a change. Revisions must not decrease.
    pub fn push(&mut self, change: C) {
        self.bytes += change.bytes();
        self.changes.push_back(change);
    }

    /// Returns the revision of the last change. If the history is empty, returns the revision that
    /// it starts after.
    #[must_use]
    pub fn newest(&self) -> Revision {
        self.changes.back().map_or(self.forgotten, Change::revision)
    }

    /// Returns the memory used by the changes, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of changes.
    #[must_use]
    pub fn count(&self) -> usize {
        self.changes.len()
    }

    /// Removes all changes made after the given revision.
    pub fn undo(&mut self, revision: Revision) {
        let kept = self.changes.partition_point(|it| it.revision() <= revision);
        self.bytes -= self.changes.drain(kept..).map(|it| it.bytes()).sum::<u64>();
    }

    /// Drops the oldest changes until the history is within its size limit. Call this before
    /// applying a command rather than after, so that watches can see every change made by the
    /// latest command.
    pub fn trim(&mut self) {
        while self.bytes > HISTORY_BYTES_MAX
            && let Some(change) = self.changes.pop_front()
        {
            self.bytes -= change.bytes();
            self.forgotten = change.revision();
        }
    }

    /// Returns the changes starting at the given revision.
    pub fn since(&self, from: Revision) -> Result<impl Iterator<Item = &C>, NotRetained> {
        if from <= self.forgotten && self.forgotten > Revision::ZERO {
            return Err(NotRetained { oldest: self.forgotten.next() });
        }
        Ok(self.changes.range(self.changes.partition_point(|it| it.revision() < from)..))
    }

    /// Scans roughly `most` changes in `revisions` and returns those that match `wants`. The range
    /// must end at the state's next revision. A page never ends in the middle of a revision.
    pub fn page(
        &self,
        revisions: Range<Revision>,
        most: usize,
        wants: impl Fn(&C) -> bool,
    ) -> Result<Page<Arc<[C]>>, NotRetained> {
        let mut events = Vec::new();
        let mut visited = 0;
        let mut bytes = 0;
        let mut last = None;
        let mut next = revisions.end.max(revisions.start);
        for change in self.since(revisions.start)? {
            let is_full = visited >= most || bytes >= WATCH_BATCH_BYTES_MAX;
            if is_full && last.is_some_and(|last| last < change.revision()) {
                next = change.revision();
                break;
            }
            visited += 1;
            last = Some(change.revision());
            if wants(change) {
                bytes += change.bytes();
                events.push(change.clone());
            }
        }
        Ok(Page { events: events.into(), next, visited })
    }
}
