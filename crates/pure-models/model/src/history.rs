//! The newest changes of a data model that keeps no old versions, for watches that resume. It uses `contract`.

use crate::contract::{Change, NotRetained, Page};
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::limits::WATCH_BATCH_BYTES_MAX;
use core::ops::Range;

/// The oldest changes are dropped when all take more than this.
pub const HISTORY_BYTES_MAX: u64 = 8 << 20;

/// All changes after some revision. They are not replicated: a checkpoint has none.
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
    /// An empty history that begins after this revision.
    #[must_use]
    pub const fn after(forgotten: Revision) -> Self {
        Self { changes: VecDeque::new(), bytes: 0, forgotten }
    }

    /// Adds a change. Its revision is not below that of the last one.
    pub fn push(&mut self, change: C) {
        self.bytes += change.bytes();
        self.changes.push_back(change);
    }

    /// The revision of the last change, or the one after which the history begins.
    #[must_use]
    pub fn newest(&self) -> Revision {
        self.changes.back().map_or(self.forgotten, Change::revision)
    }

    /// The memory of the changes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The number of changes.
    #[must_use]
    pub fn count(&self) -> usize {
        self.changes.len()
    }

    /// Takes back the changes after this revision.
    pub fn undo(&mut self, revision: Revision) {
        let kept = self.changes.partition_point(|it| it.revision() <= revision);
        self.bytes -= self.changes.drain(kept..).map(|it| it.bytes()).sum::<u64>();
    }

    /// Drops what exceeds the bound. Call it before a command, so that watches can see all changes of the last one.
    pub fn trim(&mut self) {
        while self.bytes > HISTORY_BYTES_MAX
            && let Some(change) = self.changes.pop_front()
        {
            self.bytes -= change.bytes();
            self.forgotten = change.revision();
        }
    }

    /// The changes from this revision on.
    pub fn since(&self, from: Revision) -> Result<impl Iterator<Item = &C>, NotRetained> {
        if from <= self.forgotten && self.forgotten > Revision::ZERO {
            return Err(NotRetained { oldest: self.forgotten.next() });
        }
        Ok(self.changes.range(self.changes.partition_point(|it| it.revision() < from)..))
    }

    /// The wanted changes among about `most` of these revisions, whose end is the next one of the state. It ends between
    /// two revisions.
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
