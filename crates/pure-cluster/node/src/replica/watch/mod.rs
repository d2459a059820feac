//! Serves the watches of one group.
//!
//! A watch is a cursor into the group's sequence of changes. It only advances while the client has
//! granted it *credit* for more batches, so there is no per-client queue that could overflow.
//!
//! ```text
//! change --> feeds (one per filter) --> cohorts (one per revision) --> watches
//! ```
//!
//! Each change wakes only the watches whose filter matches its key (see [`feeds`]). Watches with
//! the same filter and revision form a cohort, whose events are read once and shared, even across
//! turns. Notifications have the lowest priority in the lane, and are both bounded per turn and
//! rate limited, so a put never has to wait for ten thousand watchers. Cohorts are served
//! round-robin, and a cohort that had to wait receives a larger batch.
//!
//! Changes come either from the local replica, or from a [`relay`] that [`polls`] a replica on
//! another node.

mod cohorts;
mod feeds;
mod index;
mod limiter;
pub(crate) mod polls;
pub(crate) mod relay;

use crate::disk::values::{Suspended, ValueLoad};
use crate::event::{Action, Queues, WatchEvent, WatchOpen};
use crate::replica::turn::TurnContext;
use crate::request::poll::Poll;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use any_model::{Change, Events, Filter, State};
use base::GroupId;
use base::limits::WATCH_BATCH_REVISIONS_MAX;
use base::{RequestId, Revision, Time, WatchKey, sometimes};
use cohorts::{CohortBatch, CohortId, Cohorts, WatchCursor};
use feeds::{FeedId, Feeds};
use limiter::{RateLimiter, WORK_PER_TURN};
use model::RequestError;
use model::contract::{Change as _, Filter as _, NotRetained, Page};
use model::value::ValueNeeds;
use polls::{PollResult, Polls};

/// The number of changes that can be scanned for the cost of notifying one watch.
const VISITS_PER_WORK: usize = 16;

#[derive(Debug)]
struct Watch {
    credit: u32,
    position: WatchPosition,
    /// The first revision after the last progress notification. The watch needs no history before
    /// this revision. It is stored separately because the cursor of an idle watch stays in place,
    /// to keep its cohort together.
    after_progress: Revision,
}

/// The position of a watch. A watch is either in exactly one cohort or out of credit (I110).
#[derive(Clone, Copy, Debug)]
enum WatchPosition {
    /// The watch is a member of this cohort.
    InCohort(CohortId),
    /// The watch has run out of credit at this cursor.
    Stalled(WatchCursor),
}

/// A page of history, or an error if the history has been compacted.
type HistoryPage = Result<Page<Events>, NotRetained>;

/// Reads a page of history for a cohort. Returns `None` if the page will be delivered later through
/// [`Watches::on_page`].
type ReadHistory<'a> = &'a mut dyn FnMut(CohortId, &Filter, Revision) -> Option<HistoryPage>;

/// The parameters needed to open a watch, or to resume it from a different source.
#[derive(Debug)]
pub(crate) struct WatchStart {
    filter: Filter,
    /// The first revision to deliver. `None` starts after the current revision.
    from: Option<Revision>,
    credit: u32,
}

impl WatchStart {
    /// Returns true if the watch needs no events up to and including `revision`.
    pub(crate) fn is_beyond(&self, revision: Revision) -> bool {
        self.from.is_none_or(|from| from > revision)
    }

    /// Moves the start forward to `revision`, if it is earlier.
    pub(crate) fn skip_to(&mut self, revision: Revision) {
        self.from = self.from.map(|from| from.max(revision));
    }

    pub(crate) const fn filter(&self) -> &Filter {
        &self.filter
    }
}

impl From<WatchOpen> for WatchStart {
    fn from(WatchOpen { filter, from, credit, .. }: WatchOpen) -> Self {
        Self { filter, from, credit }
    }
}

/// A page that is waiting for its large values to be loaded. Its cohort is not scheduled in the
/// meantime.
#[derive(Debug)]
struct WaitingPage<T> {
    cohort: CohortId,
    page: Page<Events>,
    values: T,
}

/// The destination for notifications, and the work budget that remains in this turn.
struct Notifier<'a> {
    /// The newest revision of the history.
    revision: Revision,
    term: u64,
    work: usize,
    out: &'a mut Vec<Action>,
}

impl<'a> Notifier<'a> {
    const fn new(revision: Revision, term: u64, out: &'a mut Vec<Action>) -> Self {
        Self { revision, term, work: WORK_PER_TURN, out }
    }

    fn send(&mut self, key: WatchKey, event: WatchEvent) {
        self.out.push(Action::Watch { key, term: self.term, event });
    }
}

/// The watches of one group.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    /// The polls from other nodes that relay this group's changes to their own watches.
    pub(crate) polls: Polls,
    open: BTreeMap<WatchKey, Watch>,
    cohorts: Cohorts,
    feeds: Feeds,
    /// The pending progress requests. Each consists of the watch to notify and the watches that
    /// must be up to date.
    progress_requests: Vec<(WatchKey, Vec<WatchKey>)>,
    /// The watches that have ended since the last call to `fill`.
    ended: Vec<WatchKey>,
    /// The pages whose large values have not been requested yet. They move to `loading` once the
    /// read starts.
    unrequested: Vec<WaitingPage<ValueNeeds>>,
    loading: Vec<WaitingPage<ValueLoad>>,
    limiter: RateLimiter,
    /// The number of watches that currently have no credit. `stalls` counts how often any watch has
    /// run out.
    stalled: usize,
    stalls: u64,
}

impl Watches {
    /// Opens a watch. Fails if its start revision has been compacted.
    pub(crate) fn open(
        &mut self,
        key: WatchKey,
        open: WatchStart,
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

    /// Opens a watch without checking its start revision, for a state at `revision` that may be
    /// unloaded. If the start revision has been compacted, the watch ends when it first reads
    /// history.
    pub(crate) fn open_unchecked(&mut self, key: WatchKey, open: WatchStart, revision: Revision) {
        self.feeds.seen = self.feeds.seen.max(revision);
        let WatchStart { filter, from, credit } = open;
        let next = from.unwrap_or(revision.next());
        let cursor = (self.feeds.of(filter), next);
        self.cohorts.stall(cursor);
        self.stalled += 1;
        let position = WatchPosition::Stalled(cursor);
        self.open.insert(key, Watch { credit: 0, position, after_progress: Revision::ZERO });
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

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Closes all watches, and returns the parameters needed to resume each of them elsewhere.
    fn take_all(&mut self) -> Vec<(WatchKey, WatchStart)> {
        self.take_if(|_| true)
    }

    /// Like [`Watches::take_all`], but only for the matching watches.
    pub(crate) fn take_if(
        &mut self,
        is_taken: impl Fn(&WatchStart) -> bool,
    ) -> Vec<(WatchKey, WatchStart)> {
        let start = |(key, watch): (&WatchKey, &Watch)| {
            let (feed, next) = self.cursor(*key)?;
            let (filter, from) = self.feeds.unread(feed, next.max(watch.after_progress))?;
            Some((
                *key,
                WatchStart { filter: filter.clone(), from: Some(from), credit: watch.credit },
            ))
        };
        let all: Vec<_> = self.open.iter().filter_map(start).filter(|it| is_taken(&it.1)).collect();
        all.iter().for_each(|(key, _)| self.close(*key));
        all
    }

    /// Registers a poll from another node. If it replaces an earlier poll from that node, returns
    /// the response to the earlier poll.
    pub(crate) fn add_poll(
        &mut self,
        now: Time,
        id: RequestId,
        poll: Poll,
        state: &State,
    ) -> Option<PollResult> {
        self.on_changed(state);
        self.polls.add(now, id, poll, state)
    }

    /// Returns statistics about the open and stalled watches.
    pub(crate) fn queues(&self) -> Queues {
        Queues {
            watches: self.open.len(),
            watches_stalled: self.stalled,
            watch_stalls: self.stalls,
            watch_backlog_bytes: self.backlog_bytes(),
            ..Queues::default()
        }
    }

    /// Returns the size of the changes that are buffered for watches and for polls, in bytes.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.feeds.bytes() + self.polls.bytes()
    }

    /// Limits the changes that are buffered for watches, and those for polls, and returns the size
    /// of what remains. The two buffers share their changes.
    pub(crate) fn limit_backlog(&mut self, bytes_max: u64) -> u64 {
        self.polls.limit(bytes_max);
        self.feeds.shrink_to(bytes_max, &self.cohorts);
        self.backlog_bytes()
    }

    /// Passes new changes in the state to the matching watches. Must be called after each applied
    /// entry.
    pub(crate) fn on_changed(&mut self, state: &State) {
        let from = self.feeds.seen.next();
        let newest = state.revision();
        if from <= newest && (self.feeds.any_waits() || !self.polls.is_empty()) {
            let mut matched = Vec::new();
            let read = state.each_change(from, |change| {
                self.polls.on_change(&change);
                self.on_change(change, self.polls.bytes_max, &mut matched);
            });
            if read.is_err() {
                self.skip_to(newest);
            }
        }
        self.feeds.seen = self.feeds.seen.max(newest);
    }

    /// Wakes the watches that match a change, and buffers the change for them. The backlogs are
    /// limited to `bytes_max`.
    fn on_change(&mut self, change: Change, bytes_max: u64, matched: &mut Vec<FeedId>) {
        let Self { cohorts, feeds, .. } = self;
        let revision = change.revision();
        feeds.on_change(change, matched);
        matched.iter().for_each(|feed| cohorts.wake(*feed, revision));
        feeds.shrink_to(bytes_max, cohorts);
    }

    /// Skips the changes up to `revision`, which are unavailable. Watches that need them must read
    /// from history.
    fn skip_to(&mut self, revision: Revision) {
        self.polls.skip_to(revision.next());
        self.feeds.skip_to(revision, &self.cohorts);
        self.cohorts.wake_all(&self.feeds);
    }

    /// Handles the installation of a checkpoint. Watches continue if its history goes back far
    /// enough.
    pub(crate) fn on_installed(&mut self, state: &State) {
        self.feeds.seen = base::mutant!(WatchSkipsInstall, self.feeds.seen, state.revision());
        self.on_changed(state);
    }

    /// Requests a progress notification for `key` at the end of the turn, provided that the watches
    /// in `all` are up to date.
    pub(crate) fn progress(&mut self, key: WatchKey, all: Vec<WatchKey>) {
        self.progress_requests.push((key, all));
    }

    /// Returns the time at which pending events can be delivered.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.cohorts.any_due().then(|| self.limiter.ready())
    }

    /// Notifies as many watches as the turn's budget allows, and returns the watches that ended.
    pub(crate) fn fill(
        &mut self,
        state: &State,
        term: u64,
        group: GroupId,
        turn: &mut TurnContext<'_>,
    ) -> Vec<WatchKey> {
        self.loading.retain(|it| self.cohorts.cursor(it.cohort).is_some());
        // A cohort whose last watch was closed stays queued until it is dequeued below. Returning
        // early would keep the timer running.
        if self.open.is_empty() && self.progress_requests.is_empty() && !self.cohorts.any_due() {
            return core::mem::take(&mut self.ended);
        }
        let history = &mut |_, filter: &Filter, from| {
            Some(state.changes(filter, from, WATCH_BATCH_REVISIONS_MAX))
        };
        self.resume_pages(state, term, turn);
        let mut ended = self.fill_from(turn.group_time, history, state.revision(), term, turn.out);
        for WaitingPage { cohort, page, values } in core::mem::take(&mut self.unrequested) {
            if turn.values.is_too_much_for_events(&values) {
                let gap = Err(NotRetained { oldest: page.next });
                self.on_page(cohort, gap, &mut Notifier::new(state.revision(), term, turn.out));
                continue;
            }
            sometimes!(EventsAwaitedValues);
            let values = turn.values.load(values, Suspended::Replica(group));
            self.loading.push(WaitingPage { cohort, page, values });
        }
        ended.append(&mut self.ended);
        ended
    }

    /// Delivers the pages whose values have been loaded, and fails the watches whose values are
    /// unreadable.
    fn resume_pages(&mut self, state: &State, term: u64, turn: &mut TurnContext<'_>) {
        let notifier = &mut Notifier::new(state.revision(), term, turn.out);
        for waiting in core::mem::take(&mut self.loading) {
            let cohort = waiting.cohort;
            match turn.values.outcome(&waiting.values) {
                Some(Ok(())) => self.on_page(cohort, Ok(waiting.page), notifier),
                Some(Err(failure)) => self.fail(cohort, failure.into(), term, notifier.out),
                None => self.loading.push(waiting),
            }
        }
    }

    /// Fails all watches in a dequeued cohort.
    fn fail(&mut self, cohort: CohortId, why: RequestError, term: u64, out: &mut Vec<Action>) {
        let Some((feed, _)) = self.cohorts.cursor(cohort) else { return };
        while let Some(key) = self.cohorts.pop(cohort) {
            self.open.remove(&key);
            self.ended.push(key);
            out.push(Action::Watch { key, term, event: WatchEvent::Error(why) });
        }
        self.cohorts.schedule(cohort, &self.feeds);
        self.feeds.update(feed, &self.cohorts);
    }

    /// Like [`Watches::fill`], but reads from the given history, whose newest revision is
    /// `revision`.
    fn fill_from(
        &mut self,
        now: Time,
        history: ReadHistory<'_>,
        revision: Revision,
        term: u64,
        out: &mut Vec<Action>,
    ) -> Vec<WatchKey> {
        let budget = self.limiter.budget(now);
        let notifier = &mut Notifier { revision, term, work: budget, out };
        while notifier.work > 0
            && let Some(cohort) = self.cohorts.turn()
            && let Some((feed, next)) = self.cohorts.cursor(cohort)
        {
            if let Some(page) = self.cohorts.page(cohort, self.feeds.seen) {
                self.notify(cohort, &page, notifier);
                self.feeds.update(feed, &self.cohorts);
                continue;
            }
            let page = self.feeds.read(feed, next).map(Ok).or_else(|| {
                let (filter, from) = self.feeds.unread(feed, next)?;
                history(cohort, filter, from)
            });
            match page {
                Some(page) => self.on_page(cohort, page, notifier),
                None => notifier.work -= 1,
            }
        }
        self.limiter.spend(now, budget - notifier.work);
        self.limiter.end_turn(revision, self.cohorts.any_due());
        self.notify_progress(revision, term, out);
        core::mem::take(&mut self.ended)
    }

    /// Delivers the next batch to a dequeued cohort, or just advances its cursor if the page has no
    /// events.
    fn on_page(&mut self, cohort: CohortId, page: HistoryPage, notifier: &mut Notifier<'_>) {
        let Some((feed, from)) = self.cohorts.cursor(cohort) else { return };
        let mut needs = ValueNeeds::default();
        page.iter().for_each(|it| Filter::need_values(&it.events, &mut needs));
        match page {
            // A single revision is too large to deliver. Report it as compacted, so that the client
            // reads the state again.
            Ok(Page { next: oldest, .. }) if needs.is_too_large() => {
                self.on_not_retained(cohort, oldest, notifier)
            }
            Ok(page) if !needs.is_met() => {
                notifier.work -= 1;
                self.unrequested.push(WaitingPage { cohort, page, values: needs });
            }
            Err(NotRetained { oldest }) => self.on_not_retained(cohort, oldest, notifier),
            Ok(Page { events: mut changes, next, visited }) => {
                base::invariant!(I72, next > from, "{next:?} after {from:?}");
                if changes.is_empty() {
                    notifier.work -= 1;
                    if let Some((moved, to)) = self.cohorts.advance(cohort, next, &self.feeds) {
                        moved
                            .iter()
                            .for_each(|key| self.set_position(*key, WatchPosition::InCohort(to)));
                    }
                } else {
                    if needs.bytes() > 0 {
                        Filter::fill_values(&mut changes);
                    }
                    let page = CohortBatch { changes, next, full: next <= notifier.revision };
                    self.cohorts.keep(cohort, page.clone());
                    self.notify(cohort, &page, notifier);
                }
                notifier.work = notifier.work.saturating_sub(visited / VISITS_PER_WORK);
            }
        }
        self.feeds.update(feed, &self.cohorts);
    }

    /// Delivers a batch to a cohort. If the budget runs out, the remaining members receive the
    /// batch in a later turn.
    fn notify(&mut self, cohort: CohortId, page: &CohortBatch, notifier: &mut Notifier<'_>) {
        let Some((feed, _)) = self.cohorts.cursor(cohort) else { return };
        // History fetched from another node can be ahead of the changes that have been relayed from
        // it.
        let cursor = (feed, page.next);
        let revision = self.feeds.seen.max(page.next.prev());
        while let Some(key) = (notifier.work > 0).then(|| self.cohorts.pop(cohort)).flatten() {
            notifier.work -= 1;
            let Some(watch) = self.open.get_mut(&key) else { continue };
            let event = WatchEvent::Changes { revision, changes: page.changes.clone() };
            notifier.send(key, event);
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

    /// Cancels the watches in a cohort that need history from before `oldest`, which has been
    /// compacted. The other watches continue.
    fn on_not_retained(&mut self, cohort: CohortId, oldest: Revision, notifier: &mut Notifier<'_>) {
        let Some((feed, _)) = self.cohorts.cursor(cohort) else { return };
        while let Some(key) = (notifier.work > 0).then(|| self.cohorts.pop(cohort)).flatten() {
            notifier.work -= 1;
            if let Some(watch) = self.open.get_mut(&key)
                && watch.after_progress >= oldest
            {
                let cursor = (feed, watch.after_progress);
                watch.position =
                    WatchPosition::InCohort(self.cohorts.join(cursor, key, &self.feeds));
                continue;
            }
            sometimes!(WatchCompacted);
            self.open.remove(&key);
            self.ended.push(key);
            notifier.send(key, WatchEvent::NotRetained { oldest });
        }
        self.cohorts.schedule(cohort, &self.feeds);
    }

    fn notify_progress(&mut self, revision: Revision, term: u64, out: &mut Vec<Action>) {
        for (key, all) in core::mem::take(&mut self.progress_requests) {
            let up_to_date = all.iter().all(|key| {
                self.cursor(*key).is_some_and(|(feed, next)| {
                    next <= revision.next() && !self.feeds.has_changes(feed, next)
                })
            });
            if base::mutant!(ProgressTooEarly, up_to_date, true) {
                sometimes!(ProgressNotified);
                for key in &all {
                    if let Some(watch) = self.open.get_mut(key) {
                        watch.after_progress = revision.next();
                    }
                }
                let event = WatchEvent::Progress { revision, all };
                out.push(Action::Watch { key, term, event });
            }
        }
    }

    /// Returns the cursor of an open watch.
    fn cursor(&self, key: WatchKey) -> Option<WatchCursor> {
        match self.open.get(&key)?.position {
            WatchPosition::InCohort(cohort) => self.cohorts.cursor(cohort),
            WatchPosition::Stalled(cursor) => Some(cursor),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd::{KeyRange, WatchFilter};

    const KEY: WatchKey = WatchKey(1);

    /// Runs one turn against a history that starts at `oldest` and has no matching changes. Returns
    /// the events that the watch receives.
    fn turn(watches: &mut Watches, oldest: Revision) -> Vec<WatchEvent> {
        let newest = watches.feeds.seen;
        let history = &mut |_, filter: &Filter, from| {
            let page = Page { events: filter.select([].iter()), next: newest.next(), visited: 0 };
            Some(if from < oldest { Err(NotRetained { oldest }) } else { Ok(page) })
        };
        let mut out = Vec::new();
        watches.fill_from(Time(1_000_000_000), history, newest, 1, &mut out);
        let event = |action| match action {
            Action::Watch { event, .. } => event,
            other => panic!("{other:?}"),
        };
        out.into_iter().map(event).collect()
    }

    /// Returns an idle watch that starts at revision 3, received a progress notification for
    /// revision 3, and then missed two revisions.
    fn notified_and_behind() -> Watches {
        let range = KeyRange::One("idle".into());
        let filter = WatchFilter { range, no_put: false, no_delete: false, want_previous: false };
        let start = WatchStart { filter: filter.into(), from: None, credit: 1 };
        let mut watches = Watches::default();
        watches.open_unchecked(KEY, start, Revision(2));
        watches.feeds.advance(Revision(4));
        watches.progress(KEY, vec![KEY]);
        let progress = WatchEvent::Progress { revision: Revision(3), all: vec![KEY] };
        assert_eq!(turn(&mut watches, Revision::ZERO), [progress]);
        watches.skip_to(Revision(5));
        watches
    }

    #[test]
    fn a_compaction_ends_a_watch_only_if_it_goes_beyond_the_notified_progress() {
        let mut watches = notified_and_behind();
        assert_eq!(turn(&mut watches, Revision(4)), []);
        assert_eq!(watches.cursor(KEY).map(|(_, next)| next), Some(Revision(6)));

        let oldest = Revision(5);
        assert_eq!(turn(&mut notified_and_behind(), oldest), [WatchEvent::NotRetained { oldest }]);
    }

    #[test]
    fn a_watch_that_changes_its_source_continues_after_the_notified_progress() {
        let starts = notified_and_behind().take_all();
        assert_eq!(starts[0].1.from, Some(Revision(4)));
    }
}
