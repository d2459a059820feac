//! Serves the watches of one group. A watch is a cursor into the group's changes that advances only while it has
//! credit, so no queue can overflow.
//!
//! Each new change wakes only the watches of its key ([`feeds`]). Watches with the same filter and revision form a
//! cohort, whose events are read once and shared, even across turns. Notifications have the lowest priority, and are
//! bounded per turn and rate-limited. Cohorts are served round-robin, and one that had to wait gets a larger batch. So
//! a put never waits for ten thousand watchers.
//!
//! The changes come from the local replica, or through a [`relay`] from the [`polls`] of a replica on another node.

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
use base::limits::{WATCH_BACKLOG_BYTES_MAX, WATCH_BATCH_REVISIONS_MAX};
use base::{RequestId, Revision, Time, WatchKey, sometimes};
use cohorts::{CohortBatch, CohortId, Cohorts, WatchCursor};
use feeds::{FeedId, Feeds};
use limiter::{RateLimiter, WORK_PER_TURN};
use model::RequestError;
use model::contract::{Change as _, Filter as _, NotRetained, Page};
use model::value::ValueNeeds;
use polls::{Answer, Polls};

/// Visiting this many changes costs as much as notifying one watch.
const VISITS_PER_WORK: usize = 16;

#[derive(Debug)]
struct Watch {
    credit: u32,
    position: WatchPosition,
    /// The revision after that of the last progress notification. The cursor of an idle watch does not move, so that
    /// its cohort stays whole; but the watch needs no history before this revision.
    after_progress: Revision,
}

/// I110: a watch is either in exactly one cohort or out of credit.
#[derive(Clone, Copy, Debug)]
enum WatchPosition {
    /// A member of this cohort.
    InCohort(CohortId),
    /// Out of credit.
    Stalled(WatchCursor),
}

/// A page of history, or why there is none.
type HistoryPage = Result<Page<Events>, NotRetained>;

/// Reads a page of history for a cohort; `None` if it comes later, through [`Watches::on_page`].
type ReadHistory<'a> = &'a mut dyn FnMut(CohortId, &Filter, Revision) -> Option<HistoryPage>;

/// What a watch wants: enough to open it, or to continue it from another source.
#[derive(Debug)]
pub(crate) struct WatchStart {
    filter: Filter,
    /// `None` starts after the newest revision.
    from: Option<Revision>,
    credit: u32,
}

impl From<WatchOpen> for WatchStart {
    fn from(WatchOpen { filter, from, credit, .. }: WatchOpen) -> Self {
        Self { filter, from, credit }
    }
}

/// A page whose large values are not in memory. Its cohort stays dequeued meanwhile.
#[derive(Debug)]
struct WaitingPage<T> {
    cohort: CohortId,
    page: Page<Events>,
    values: T,
}

/// Where notifications go, and how many more may follow in this turn.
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
    /// The polls for the watches of other nodes.
    pub(crate) polls: Polls,
    open: BTreeMap<WatchKey, Watch>,
    cohorts: Cohorts,
    feeds: Feeds,
    /// Each has the watch to notify and the watches that must be up to date.
    progress_requests: Vec<(WatchKey, Vec<WatchKey>)>,
    /// The watches that ended since the last `fill`.
    ended: Vec<WatchKey>,
    /// The pages whose values are not requested yet, and those whose values are being read.
    unrequested: Vec<WaitingPage<ValueNeeds>>,
    loading: Vec<WaitingPage<ValueLoad>>,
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

    /// Opens a watch of a state at `revision`, whose data may be unloaded. If the watch starts at a discarded revision,
    /// it ends when its history is read.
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

    /// Closes all watches, and returns where each is to continue.
    fn take_all(&mut self) -> Vec<(WatchKey, WatchStart)> {
        let start = |(key, watch): (&WatchKey, &Watch)| {
            let (feed, next) = self.cursor(*key)?;
            let (filter, from) = self.feeds.unread(feed, next.max(watch.after_progress))?;
            Some((
                *key,
                WatchStart { filter: filter.clone(), from: Some(from), credit: watch.credit },
            ))
        };
        let all: Vec<_> = self.open.iter().filter_map(start).collect();
        all.iter().for_each(|(key, _)| self.close(*key));
        all
    }

    /// Lets the poll of another node wait for changes. Returns the response to the poll that it replaces.
    pub(crate) fn add_poll(
        &mut self,
        now: Time,
        id: RequestId,
        poll: Poll,
        state: &State,
    ) -> Option<Answer> {
        self.on_changed(state);
        self.polls.add(now, id, poll, state)
    }

    /// Counts the open and the stalled watches.
    pub(crate) fn queues(&self) -> Queues {
        Queues {
            watches: self.open.len(),
            watches_stalled: self.stalled,
            watch_stalls: self.stalls,
            watch_backlog_bytes: self.feeds.bytes() + self.polls.bytes(),
            ..Queues::default()
        }
    }

    /// Takes the new changes of the state for the watches of their keys. Must be called after each applied entry.
    pub(crate) fn on_changed(&mut self, state: &State) {
        let from = self.feeds.seen.next();
        let newest = state.revision();
        if from <= newest && (self.feeds.any_waits() || !self.polls.is_empty()) {
            let mut matched = Vec::new();
            let read = state.each_change(from, |change| {
                self.polls.on_change(&change);
                self.on_change(change, WATCH_BACKLOG_BYTES_MAX, &mut matched);
            });
            if read.is_err() {
                self.skip_to(newest);
            }
        }
        self.feeds.seen = self.feeds.seen.max(newest);
    }

    /// Wakes the watches of the next change, and keeps it for them in backlogs of at most `bytes_max`.
    fn on_change(&mut self, change: Change, bytes_max: u64, matched: &mut Vec<FeedId>) {
        let Self { cohorts, feeds, .. } = self;
        let revision = change.revision();
        feeds.on_change(change, matched);
        matched.iter().for_each(|feed| cohorts.wake(*feed, revision));
        feeds.shrink_to(bytes_max, cohorts);
    }

    /// The changes up to `revision` are not to be had. The watches that lack them must ask the history.
    fn skip_to(&mut self, revision: Revision) {
        self.polls.skip_to(revision.next());
        self.feeds.skip_to(revision, &self.cohorts);
        self.cohorts.wake_all(&self.feeds);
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
        state: &State,
        term: u64,
        group: GroupId,
        turn: &mut TurnContext<'_>,
    ) -> Vec<WatchKey> {
        self.loading.retain(|it| self.cohorts.cursor(it.cohort).is_some());
        // A cohort whose last watch was closed stays due until it is taken, and would keep the timer running.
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

    /// Delivers the pages whose values have come, and ends the watches whose values cannot be read.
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

    /// Ends all watches of a dequeued cohort.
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

    /// [`Watches::fill`] with any history, whose newest revision is `revision`.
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

    /// Delivers a dequeued cohort's next batch, or advances its cursor.
    fn on_page(&mut self, cohort: CohortId, page: HistoryPage, notifier: &mut Notifier<'_>) {
        let Some((feed, from)) = self.cohorts.cursor(cohort) else { return };
        let mut needs = ValueNeeds::default();
        page.iter().for_each(|it| Filter::need_values(&it.events, &mut needs));
        match page {
            // One revision, which the watch can learn of only by reading the state again.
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

    /// Delivers a batch to a cohort. Members left over when the budget runs out get it in a later turn.
    fn notify(&mut self, cohort: CohortId, page: &CohortBatch, notifier: &mut Notifier<'_>) {
        let Some((feed, _)) = self.cohorts.cursor(cohort) else { return };
        // History from another node may be ahead of the changes that have come from it.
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

    /// Ends the watches of a cohort whose history begins only at `oldest`, except those that need none before it.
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
                    next <= revision.next() && !self.feeds.has_news(feed, next)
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

    /// The cursor of an open watch.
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

    /// Runs one turn with a history that begins at `oldest` and has no change for the watch. Returns what it is told.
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

    /// An idle watch from revision 3 that was told of its progress to revision 3, and has then missed two revisions.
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
