//! Serves the watches of one group. A watch is a cursor into the applied history that advances only while it has
//! credit, so no queue can overflow.
//!
//! Watches with the same filter and revision form a cohort, whose events are read once and shared, even across turns.
//! Notifications have the lowest priority, and are bounded per turn and rate-limited. Cohorts are served round-robin,
//! and one that had to wait gets a larger batch. So a put never waits for ten thousand watchers.

mod cohorts;
mod limiter;

use crate::event::{Action, Queues, WatchEvent, WatchOpen};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::limits::WATCH_BATCH_REVISIONS_MAX;
use base::{Revision, Time, WatchKey, sometimes};
use cohorts::{CohortBatch, CohortId, Cohorts};
use limiter::RateLimiter;
use service::request::Filter;
use service::state::{self, Compacted, State};

/// Scanning this many revisions costs as much as notifying one watch.
const REVISIONS_PER_WORK: u64 = 16;

#[derive(Debug)]
struct Watch {
    credit: u32,
    position: WatchPosition,
}

/// I110: a watch is either in exactly one cohort or out of credit.
#[derive(Debug)]
enum WatchPosition {
    /// A member of this cohort.
    InCohort(CohortId),
    /// Out of credit.
    Stalled(Arc<Filter>, Revision),
}

/// The watches of one group.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    open: BTreeMap<WatchKey, Watch>,
    /// All watches that have credit.
    cohorts: Cohorts,
    /// Each has the watch to notify and the watches that must be up to date.
    progress_requests: Vec<(WatchKey, Vec<WatchKey>)>,
    /// The watches that ended since the last `fill`.
    ended: Vec<WatchKey>,
    seen: Revision,
    limiter: RateLimiter,
    /// The number of watches without credit. `stalls` counts how often one ran out.
    stalled: usize,
    stalls: u64,
}

impl Watches {
    /// Opens a watch and returns the current revision.
    pub(crate) fn open(&mut self, key: WatchKey, open: WatchOpen, current: Revision) -> Revision {
        let WatchOpen { filter, from, credit, .. } = open;
        if from.is_some_and(|from| from <= current) {
            sometimes!(WatchCaughtUp);
        }
        let (filter, next) = (self.cohorts.shared(filter), from.unwrap_or(current.next()));
        let position = WatchPosition::Stalled(filter, next);
        self.stalled += 1;
        self.open.insert(key, Watch { credit: 0, position });
        self.credit(key, credit);
        current
    }

    /// Grants a watch more credit.
    pub(crate) fn credit(&mut self, key: WatchKey, batches: u32) {
        let Some(watch) = self.open.get_mut(&key) else { return };
        watch.credit = watch.credit.saturating_add(batches);
        if let WatchPosition::Stalled(filter, next) = &watch.position
            && watch.credit > 0
        {
            let next = base::mutant!(SlowWatchSkips, *next, self.seen.next().max(*next));
            let cursor = (Arc::clone(filter), next);
            watch.position = WatchPosition::InCohort(self.cohorts.join(cursor, key, self.seen));
            self.stalled -= 1;
        }
    }

    /// Closes a watch.
    pub(crate) fn close(&mut self, key: WatchKey) {
        match self.open.remove(&key).map(|watch| watch.position) {
            Some(WatchPosition::InCohort(cohort)) => self.cohorts.leave(cohort, key),
            Some(WatchPosition::Stalled(..)) => self.stalled -= 1,
            None => {}
        }
    }

    /// Counts the open and the stalled watches.
    pub(crate) fn queues(&self) -> Queues {
        Queues {
            watches: self.open.len(),
            watches_stalled: self.stalled,
            watch_stalls: self.stalls,
            ..Queues::default()
        }
    }

    /// A deliberate bug for a mutant: skips all watches ahead to `current` when the state is replaced.
    pub(crate) fn skip_history(&mut self, current: Revision) {
        let keys: Vec<WatchKey> = self.open.keys().copied().collect();
        for key in keys {
            let Some(Watch { credit, position }) = self.open.get(&key) else { continue };
            let cursor = match position {
                WatchPosition::InCohort(cohort) => self.cohorts.cursor(*cohort),
                WatchPosition::Stalled(filter, next) => Some((Arc::clone(filter), *next)),
            };
            let (credit, Some((filter, next))) = (*credit, cursor) else { continue };
            self.close(key);
            self.stalled += 1;
            let position = WatchPosition::Stalled(filter, next.max(current.next()));
            self.open.insert(key, Watch { credit: 0, position });
            self.credit(key, credit);
        }
    }

    /// Asks, at the end of the turn, whether all of these are up to date.
    pub(crate) fn progress(&mut self, key: WatchKey, all: Vec<WatchKey>) {
        self.progress_requests.push((key, all));
    }

    /// When pending events can be delivered.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.cohorts.any_due().then(|| self.limiter.ready())
    }

    /// Notifies as many watches as the turn's budget allows. Returns those that ended.
    pub(crate) fn fill(
        &mut self,
        now: Time,
        state: &State,
        term: u64,
        out: &mut Vec<Action>,
    ) -> Vec<WatchKey> {
        let revision = state.revision();
        if revision > self.seen {
            self.seen = revision;
            self.cohorts.wake(revision);
        }
        let budget = self.limiter.budget(now);
        let mut work = budget;
        while work > 0
            && let Some(cohort) = self.cohorts.turn()
        {
            match self.cohorts.page(cohort, self.seen) {
                Some(page) => self.notify(cohort, &page, term, &mut work, out),
                None => self.read(cohort, state, term, &mut work, out),
            }
        }
        self.limiter.spend(now, budget - work);
        self.notify_progress(revision, term, out);
        core::mem::take(&mut self.ended)
    }

    /// Reads a cohort's next batch, and delivers it or advances the cursor.
    fn read(
        &mut self,
        cohort: CohortId,
        state: &State,
        term: u64,
        work: &mut usize,
        out: &mut Vec<Action>,
    ) {
        let Some((filter, from)) = self.cohorts.cursor(cohort) else { return };
        match state.changes(&filter, from, WATCH_BATCH_REVISIONS_MAX) {
            Err(Compacted { oldest }) => {
                self.end(cohort, &WatchEvent::Compacted { oldest }, term, work, out);
            }
            Ok(state::WatchPage { changes, next }) => {
                base::invariant!(I72, next > from, "{next:?} after {from:?}");
                *work = work.saturating_sub(read_cost(next, from));
                if changes.is_empty() {
                    if let Some((moved, to)) = self.cohorts.advance(cohort, next, self.seen) {
                        moved
                            .iter()
                            .for_each(|key| self.set_position(*key, WatchPosition::InCohort(to)));
                    }
                } else {
                    let full = next <= state.revision();
                    let page = CohortBatch { changes, filter, next, full };
                    self.cohorts.keep(cohort, page.clone());
                    self.notify(cohort, &page, term, work, out);
                }
            }
        }
    }

    /// Delivers a batch to a cohort. Members left over when the budget runs out get it in a later turn.
    fn notify(
        &mut self,
        cohort: CohortId,
        page: &CohortBatch,
        term: u64,
        work: &mut usize,
        out: &mut Vec<Action>,
    ) {
        let (CohortBatch { changes, filter, next, .. }, revision) = (page, self.seen);
        while let Some(key) = (*work > 0).then(|| self.cohorts.pop(cohort)).flatten() {
            *work -= 1;
            let Some(watch) = self.open.get_mut(&key) else { continue };
            let event = WatchEvent::Changes { revision, changes: changes.clone() };
            out.push(Action::Watch { key, term, event });
            watch.credit -= 1;
            let cursor = (Arc::clone(filter), *next);
            if watch.credit > 0 {
                watch.position = WatchPosition::InCohort(self.cohorts.join(cursor, key, revision));
            } else {
                watch.position = WatchPosition::Stalled(cursor.0, cursor.1);
                self.stalled += 1;
                self.stalls += 1;
            }
        }
        self.cohorts.put_back(cohort, revision);
    }

    fn set_position(&mut self, key: WatchKey, position: WatchPosition) {
        if let Some(watch) = self.open.get_mut(&key) {
            watch.position = position;
        }
    }

    /// Closes the watches of a cohort with a final event.
    fn end(
        &mut self,
        cohort: CohortId,
        event: &WatchEvent,
        term: u64,
        work: &mut usize,
        out: &mut Vec<Action>,
    ) {
        while let Some(key) = (*work > 0).then(|| self.cohorts.pop(cohort)).flatten() {
            *work -= 1;
            sometimes!(WatchCompacted);
            self.open.remove(&key);
            self.ended.push(key);
            out.push(Action::Watch { key, term, event: event.clone() });
        }
        self.cohorts.put_back(cohort, self.seen);
    }

    fn notify_progress(&mut self, revision: Revision, term: u64, out: &mut Vec<Action>) {
        for (key, all) in core::mem::take(&mut self.progress_requests) {
            let up_to_date = all.iter().all(|key| self.next(*key) == Some(revision.next()));
            if base::mutant!(ProgressTooEarly, up_to_date, true) {
                sometimes!(ProgressNotified);
                let event = WatchEvent::Progress { revision, all };
                out.push(Action::Watch { key, term, event });
            }
        }
    }

    /// The next revision of an open watch.
    fn next(&self, key: WatchKey) -> Option<Revision> {
        match &self.open.get(&key)?.position {
            WatchPosition::InCohort(cohort) => self.cohorts.next(*cohort),
            WatchPosition::Stalled(_, next) => Some(*next),
        }
    }
}

/// The cost of reading a batch, in work units.
fn read_cost(next: Revision, from: Revision) -> usize {
    let looked = next.0.saturating_sub(from.0) / REVISIONS_PER_WORK;
    usize::try_from(looked).unwrap_or(usize::MAX).saturating_add(1)
}
