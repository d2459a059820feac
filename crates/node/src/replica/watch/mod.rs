//! Serves the watches of one group. A watch is a cursor into the group's changes that advances only while it has
//! credit, so no queue can overflow.
//!
//! Each new change wakes only the watches of its key ([`feeds`]). Watches with the same filter and revision form a
//! cohort, whose events are read once and shared, even across turns. Notifications have the lowest priority, and are
//! bounded per turn and rate-limited. Cohorts are served round-robin, and one that had to wait gets a larger batch. So
//! a put never waits for ten thousand watchers.

mod cohorts;
mod feeds;
mod index;
mod limiter;

use crate::event::{Action, Queues, WatchEvent, WatchOpen};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::WATCH_BACKLOG_BYTES_MAX;
use base::{Revision, Time, WatchKey, sometimes};
use cohorts::{CohortBatch, CohortId, Cohorts, WatchCursor};
use feeds::Feeds;
use limiter::RateLimiter;
use model::contract::{Change as _, NotRetained, Page};
use service::State;

/// Visiting this many changes costs as much as notifying one watch.
const VISITS_PER_WORK: usize = 16;

#[derive(Debug)]
struct Watch {
    credit: u32,
    position: WatchPosition,
}

/// I110: a watch is either in exactly one cohort or out of credit.
#[derive(Clone, Copy, Debug)]
enum WatchPosition {
    /// A member of this cohort.
    InCohort(CohortId),
    /// Out of credit.
    Stalled(WatchCursor),
}

/// The watches of one group.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    open: BTreeMap<WatchKey, Watch>,
    cohorts: Cohorts,
    feeds: Feeds,
    /// Each has the watch to notify and the watches that must be up to date.
    progress_requests: Vec<(WatchKey, Vec<WatchKey>)>,
    /// The watches that ended since the last `fill`.
    ended: Vec<WatchKey>,
    limiter: RateLimiter,
    /// The number of watches without credit. `stalls` counts how often one ran out.
    stalled: usize,
    stalls: u64,
}

impl Watches {
    /// Opens a watch, unless it starts at a discarded revision.
    pub(crate) fn open(
        &mut self,
        key: WatchKey,
        open: WatchOpen,
        state: &State,
    ) -> Result<(), NotRetained> {
        self.on_changed(state);
        if let Some(from) = open.from.filter(|from| *from <= state.revision()) {
            sometimes!(WatchCaughtUp);
            state.check_retained(from).inspect_err(|_| sometimes!(WatchCompacted))?;
        }
        self.open_unchecked(key, open, state.revision());
        Ok(())
    }

    /// Opens a watch of a state at `revision`, whose data may be unloaded. If the watch starts at a discarded revision,
    /// it ends when its history is read.
    pub(crate) fn open_unchecked(&mut self, key: WatchKey, open: WatchOpen, revision: Revision) {
        self.feeds.seen = self.feeds.seen.max(revision);
        let WatchOpen { filter, from, credit, .. } = open;
        let next = from.unwrap_or(revision.next());
        let cursor = (self.feeds.of(filter), next);
        self.cohorts.stall(cursor);
        self.stalled += 1;
        self.open.insert(key, Watch { credit: 0, position: WatchPosition::Stalled(cursor) });
        self.feeds.update(cursor.0, &self.cohorts);
        self.credit(key, credit);
    }

    /// Grants a watch more credit.
    pub(crate) fn credit(&mut self, key: WatchKey, batches: u32) {
        let Some(watch) = self.open.get_mut(&key) else { return };
        watch.credit = watch.credit.saturating_add(batches);
        if let WatchPosition::Stalled((feed, next)) = watch.position
            && watch.credit > 0
        {
            self.cohorts.unstall((feed, next));
            self.stalled -= 1;
            let next = base::mutant!(SlowWatchSkips, next, self.feeds.seen.next().max(next));
            let cohort = self.cohorts.join((feed, next), key, &self.feeds);
            watch.position = WatchPosition::InCohort(cohort);
        }
    }

    /// Closes a watch.
    pub(crate) fn close(&mut self, key: WatchKey) {
        let Some((feed, _)) = self.cursor(key) else { return };
        match self.open.remove(&key).map(|watch| watch.position) {
            Some(WatchPosition::InCohort(cohort)) => self.cohorts.leave(cohort, key),
            Some(WatchPosition::Stalled(cursor)) => {
                self.cohorts.unstall(cursor);
                self.stalled -= 1;
            }
            None => {}
        }
        self.feeds.update(feed, &self.cohorts);
    }

    /// Counts the open and the stalled watches.
    pub(crate) fn queues(&self) -> Queues {
        Queues {
            watches: self.open.len(),
            watches_stalled: self.stalled,
            watch_stalls: self.stalls,
            watch_backlog_bytes: self.feeds.bytes(),
            ..Queues::default()
        }
    }

    /// Takes the new changes of the state for the watches of their keys. Must be called after each applied entry.
    pub(crate) fn on_changed(&mut self, state: &State) {
        let Self { cohorts, feeds, .. } = self;
        let (from, newest) = (feeds.seen.next(), state.revision());
        if from <= newest && feeds.any_waits() {
            let mut matched = Vec::new();
            let read = state.each_change(from, |change| {
                let revision = change.revision();
                feeds.on_change(change, &mut matched);
                matched.iter().for_each(|feed| cohorts.wake(*feed, revision));
                feeds.shrink_to(WATCH_BACKLOG_BYTES_MAX, cohorts);
            });
            if read.is_err() {
                feeds.skip_to(newest, cohorts);
                cohorts.wake_all(feeds);
            }
        }
        feeds.seen = feeds.seen.max(newest);
    }

    /// The state was replaced by a checkpoint. The watches continue if its history reaches back far enough.
    pub(crate) fn on_installed(&mut self, state: &State) {
        self.feeds.seen = base::mutant!(WatchSkipsInstall, self.feeds.seen, state.revision());
        self.on_changed(state);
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
        let budget = self.limiter.budget(now);
        let mut work = budget;
        while work > 0
            && let Some(cohort) = self.cohorts.turn()
            && let Some(cursor) = self.cohorts.cursor(cohort)
        {
            match self.cohorts.page(cohort, self.feeds.seen) {
                Some(page) => self.notify(cohort, &page, term, &mut work, out),
                None => self.read(cohort, state, term, &mut work, out),
            }
            self.feeds.update(cursor.0, &self.cohorts);
        }
        self.limiter.spend(now, budget - work);
        self.notify_progress(state.revision(), term, out);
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
        let Some((feed, from)) = self.cohorts.cursor(cohort) else { return };
        let Some(read) = self.feeds.read(feed, from, state) else { return };
        match read {
            Err(NotRetained { oldest }) => {
                self.end(cohort, &WatchEvent::NotRetained { oldest }, term, work, out);
            }
            Ok(Page { events: changes, next, visited }) => {
                base::invariant!(I72, next > from, "{next:?} after {from:?}");
                if changes.is_empty() {
                    *work -= 1;
                    if let Some((moved, to)) = self.cohorts.advance(cohort, next, &self.feeds) {
                        moved
                            .iter()
                            .for_each(|key| self.set_position(*key, WatchPosition::InCohort(to)));
                    }
                } else {
                    let page = CohortBatch { changes, next, full: next <= state.revision() };
                    self.cohorts.keep(cohort, page.clone());
                    self.notify(cohort, &page, term, work, out);
                }
                *work = work.saturating_sub(visited / VISITS_PER_WORK);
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
        let Some((feed, _)) = self.cohorts.cursor(cohort) else { return };
        let (cursor, revision) = ((feed, page.next), self.feeds.seen);
        while let Some(key) = (*work > 0).then(|| self.cohorts.pop(cohort)).flatten() {
            *work -= 1;
            let Some(watch) = self.open.get_mut(&key) else { continue };
            let event = WatchEvent::Changes { revision, changes: page.changes.clone() };
            out.push(Action::Watch { key, term, event });
            watch.credit -= 1;
            if watch.credit > 0 {
                watch.position =
                    WatchPosition::InCohort(self.cohorts.join(cursor, key, &self.feeds));
            } else {
                watch.position = WatchPosition::Stalled(cursor);
                self.cohorts.stall(cursor);
                self.stalled += 1;
                self.stalls += 1;
            }
        }
        self.cohorts.schedule(cohort, &self.feeds);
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
        self.cohorts.schedule(cohort, &self.feeds);
    }

    fn notify_progress(&mut self, revision: Revision, term: u64, out: &mut Vec<Action>) {
        for (key, all) in core::mem::take(&mut self.progress_requests) {
            let up_to_date = all.iter().all(|key| {
                self.cursor(*key).is_some_and(|(feed, next)| {
                    next <= revision.next() && !self.feeds.has_news(feed, next)
                })
            });
            if base::mutant!(ProgressTooEarly, up_to_date, true) {
                sometimes!(ProgressNotified);
                let event = WatchEvent::Progress { revision, all };
                out.push(Action::Watch { key, term, event });
            }
        }
    }

    /// The cursor of an open watch.
    fn cursor(&self, key: WatchKey) -> Option<WatchCursor> {
        match self.open.get(&key)?.position {
            WatchPosition::InCohort(cohort) => self.cohorts.cursor(cohort),
            WatchPosition::Stalled(cursor) => Some(cursor),
        }
    }
}
