//! Serves watches on a shard that has no replica on this node, by polling a node that has one (a
//! *holder*).
//!
//! ```text
//! holder <-- one long poll for all watches -- relay --> feeds --> cohorts
//!        <-- history reads for lagging ones -
//! ```
//!
//! Each poll specifies the revision at which the previous response ended. Any replica can therefore
//! serve it, and a lost or repeated poll cannot cause missing or duplicate events.
//!
//! Opening a watch and reporting progress both require the shard's current revision. The relay
//! obtains it with a non-blocking poll that is sent after the request arrives. See
//! docs/design/requests.md.

use super::cohorts::CohortId;
use super::{Notifier, WatchStart, Watches};
use crate::event::{Action, NO_TERM, Queues, RequestError, WatchEvent};
use crate::request::poll::{HistoryGap, Poll, PollMode, PollResponse};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use any_model::{Events, Filter};
use base::{Index, NodeId, Revision, Time, WatchKey};
use model::Unavailable;
use model::contract::{Change as _, Filter as _, NotRetained, Page};

/// The maximum number of history reads that one relay may have in flight.
const HISTORY_READS_MAX: usize = 16;

/// The relayed watches of one shard.
#[derive(Debug)]
pub(crate) struct Relay {
    watches: Watches,
    /// True once `watches` has been initialized with a revision of the shard.
    has_begun: bool,
    term: u64,
    /// A filter that covers the filters of all watches. It is recomputed when more watches have
    /// been closed since the last computation than remain open.
    filter: Filter,
    closed: usize,
    /// The number of the outstanding poll for new changes, and whether that poll may block.
    poll: Option<(u64, bool)>,
    /// The number of the most recent poll for new changes. A request that arrives after it must
    /// wait for a later poll.
    last_poll: u64,
    /// The watches that are still being opened, and are not in `watches` yet.
    joining: BTreeMap<WatchKey, Joining>,
    /// The latest progress request for each watch, with the value of `last_poll` when it arrived.
    progress: BTreeMap<WatchKey, (u64, Vec<WatchKey>)>,
    /// The cohorts that need history. They move to `reading`, keyed by poll number, when it is
    /// requested, and to `pages` when it arrives.
    behind: VecDeque<CohortId>,
    reading: BTreeMap<u64, (CohortId, Revision)>,
    pages: Vec<(CohortId, Result<Page<Events>, HistoryGap>)>,
    /// True if a poll has failed. No further polls are sent until the next tick.
    pub(crate) is_paused: bool,
}

#[derive(Debug)]
struct Joining {
    start: WatchStart,
    after_poll: u64,
    /// The deadline for confirming to the client that the watch is open, or `None` if that has
    /// already been confirmed.
    deadline: Option<Time>,
}

/// The node-wide state that a relay needs in order to send polls.
#[derive(Debug)]
pub(crate) struct PollContext<'a> {
    pub(crate) me: NodeId,
    /// The highest index that this node's clients may have observed.
    pub(crate) served: Index,
    /// The number of this node's last poll. Numbers are never reused.
    pub(crate) last_number: &'a mut u64,
    /// The number of additional history reads that this node may start.
    pub(crate) reads_left: &'a mut usize,
}

impl Relay {
    /// Creates an empty relay with the filter of its first watch.
    pub(crate) fn new(start: &WatchStart) -> Self {
        let mut watches = Watches::default();
        watches.feeds.is_relayed = true;
        Self {
            watches,
            has_begun: false,
            term: NO_TERM,
            filter: start.filter.clone(),
            closed: 0,
            poll: None,
            last_poll: 0,
            joining: BTreeMap::new(),
            progress: BTreeMap::new(),
            behind: VecDeque::new(),
            reading: BTreeMap::new(),
            pages: Vec::new(),
            is_paused: false,
        }
    }

    /// Moves the watches of a local replica to `relay`, creating the relay if necessary. Returns
    /// the keys of the moved watches.
    pub(crate) fn take_over(relay: &mut Option<Self>, local: &mut Watches) -> Vec<WatchKey> {
        let mut keys = Vec::new();
        for (key, start) in local.take_all() {
            let relay = relay.get_or_insert_with(|| Self::new(&start));
            if !relay.has_begun {
                // Start at the local revision, so that up-to-date watches do not need to read
                // history.
                relay.has_begun = true;
                relay.poll = None;
                relay.watches.feeds.seen = local.feeds.seen;
            }
            relay.open(key, start, None);
            keys.push(key);
        }
        keys
    }

    /// Starts opening a watch. If `deadline` is set, the client is notified once the watch is open.
    pub(crate) fn open(&mut self, key: WatchKey, start: WatchStart, deadline: Option<Time>) {
        self.filter = self.filter.cover(&start.filter);
        self.joining.insert(key, Joining { start, after_poll: self.last_poll, deadline });
    }

    /// Closes the matching watches, and returns the arguments for [`Relay::open`] that resume each
    /// of them elsewhere.
    pub(crate) fn take_if(
        &mut self,
        is_taken: impl Fn(&WatchStart) -> bool,
    ) -> Vec<(WatchKey, WatchStart, Option<Time>)> {
        let open = self.watches.take_if(&is_taken).into_iter();
        let mut taken: Vec<_> = open.map(|(key, start)| (key, start, None)).collect();
        for (key, joining) in core::mem::take(&mut self.joining) {
            if is_taken(&joining.start) {
                taken.push((key, joining.start, joining.deadline));
            } else {
                self.joining.insert(key, joining);
            }
        }
        taken.iter().for_each(|(key, ..)| self.close(*key));
        taken
    }

    pub(crate) fn close(&mut self, key: WatchKey) {
        self.joining.remove(&key);
        self.progress.remove(&key);
        self.watches.close(key);
        self.closed += 1;
    }

    pub(crate) fn credit(&mut self, key: WatchKey, batches: u32) {
        match self.joining.get_mut(&key) {
            Some(Joining { start, .. }) => start.credit = start.credit.saturating_add(batches),
            None => self.watches.credit(key, batches),
        }
    }

    /// Requests a progress notification, which is sent if all of these watches are up to date once
    /// the shard's current revision is known.
    pub(crate) fn progress(&mut self, key: WatchKey, all: Vec<WatchKey>) {
        // A periodic notification for a single watch must not replace a request for its entire
        // stream.
        if self.progress.get(&key).is_none_or(|(_, earlier)| all.len() > 1 || earlier.len() == 1) {
            self.progress.insert(key, (self.last_poll, all));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.watches.open.len() + self.joining.len()
    }

    pub(crate) const fn term(&self) -> u64 {
        self.term
    }

    pub(crate) fn queues(&self) -> Queues {
        Queues { watches: self.len(), ..self.watches.queues() }
    }

    /// Returns the number of history reads that are in flight or not yet delivered.
    pub(crate) fn reads(&self) -> usize {
        self.reading.len() + self.pages.len()
    }

    /// Returns true if any cohort needs history that has not been requested yet.
    pub(crate) fn is_behind(&self) -> bool {
        !self.behind.is_empty()
    }

    /// Returns the time at which pending events can be delivered.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.watches.deadline()
    }

    /// Handles watches whose open deadline has passed without a response from a holder. A watch
    /// with an explicit start revision is confirmed anyway, and keeps waiting for events. The
    /// others are rejected, and their keys are returned.
    pub(crate) fn expire(&mut self, now: Time, out: &mut Vec<Action>) -> Vec<WatchKey> {
        let mut rejected = Vec::new();
        let revision = self.watches.feeds.seen;
        let term = self.term;
        for (&key, joining) in &mut self.joining {
            if joining.deadline.take_if(|it| *it <= now).is_some() {
                let event = match joining.start.from {
                    Some(_) => WatchEvent::Opened { revision },
                    None => WatchEvent::Error(RequestError::Unavailable(Unavailable::Elsewhere)),
                };
                rejected.extend(joining.start.from.is_none().then_some(key));
                out.push(Action::Watch { key, term, event });
            }
        }
        rejected.iter().for_each(|key| self.close(*key));
        rejected
    }

    /// Returns the polls to send now, each with its number.
    pub(crate) fn polls(&mut self, context: &mut PollContext<'_>) -> Vec<(u64, Poll)> {
        let mut polls = Vec::new();
        if self.is_paused || self.len() == 0 {
            return polls;
        }
        let node = context.me;
        let last_number = &mut *context.last_number;
        let mut add = |filter: &Filter, from, mode| {
            *last_number += 1;
            polls.push((*last_number, Poll { node, filter: filter.clone(), from, mode }));
            *last_number
        };
        let may_wait = self.joining.is_empty() && self.progress.is_empty();
        // Never replace a non-blocking poll, so that a stream of new watches cannot starve the
        // existing ones.
        if self.poll.is_none_or(|(_, waits)| waits && !may_wait) {
            self.narrow_filter();
            let mode = if may_wait { PollMode::Wait } else { PollMode::Current(context.served) };
            let from = self.has_begun.then(|| self.watches.feeds.seen.next());
            self.last_poll = add(&self.filter, from, mode);
            self.poll = Some((self.last_poll, may_wait));
        }
        while *context.reads_left > 0
            && self.reads() < HISTORY_READS_MAX
            && let Some(cohort) = self.behind.pop_front()
        {
            let Watches { cohorts, feeds, .. } = &self.watches;
            let unread = cohorts.cursor(cohort).and_then(|(feed, next)| feeds.unread(feed, next));
            if let Some((filter, from)) = unread {
                self.reading.insert(add(filter, Some(from), PollMode::History), (cohort, from));
                *context.reads_left -= 1;
            }
        }
        polls
    }

    fn narrow_filter(&mut self) {
        if self.closed > self.len() {
            let joining = self.joining.values().map(|it| &it.start.filter);
            let all = self.watches.feeds.filters().chain(joining).cloned();
            self.filter = all.reduce(|all, it| all.cover(&it)).unwrap_or(self.filter.clone());
            self.closed = 0;
        }
    }

    /// Returns true if the relay is still waiting for the poll with this number.
    pub(crate) fn awaits(&self, number: u64) -> bool {
        self.poll.is_some_and(|it| it.0 == number) || self.reading.contains_key(&number)
    }

    /// Handles the result of an outstanding poll: the response and its term, or `None` if the poll
    /// failed. The backlogs are limited to `bytes_max`.
    pub(crate) fn on_response(
        &mut self,
        number: u64,
        response: Option<(PollResponse, u64)>,
        bytes_max: u64,
        out: &mut Vec<Action>,
    ) {
        self.term = self.term.max(response.as_ref().map_or(NO_TERM, |it| it.1));
        let response = response.map(|it| it.0);
        if let Some((cohort, from)) = self.reading.remove(&number) {
            let moves_on = |it: &PollResponse| continues(it, from) && it.next() > from;
            return self.on_history(cohort, response.filter(moves_on));
        }
        self.poll = None;
        if let Some(PollResponse { revision, .. }) = response.as_ref().filter(|_| !self.has_begun) {
            self.has_begun = true;
            self.watches.feeds.seen = *revision;
            return self.on_current(number, *revision, out);
        }
        match response.filter(|it| continues(it, self.watches.feeds.seen.next())) {
            None => self.is_paused = true,
            // Each cohort will read the skipped history with its own filter, so only the watches
            // that need the unavailable changes are cancelled.
            Some(PollResponse { changes: Err(gap), .. }) => self.watches.skip_to(gap.next().prev()),
            Some(PollResponse { changes: Ok((changes, next)), revision, .. }) => {
                self.on_current(number, revision, out);
                if !changes.is_empty() {
                    base::sometimes!(WatchRelayed);
                }
                let watches = &mut self.watches;
                let mut matched = Vec::new();
                changes.into_iter().for_each(|it| watches.on_change(it, bytes_max, &mut matched));
                watches.feeds.advance(next);
                watches.feeds.shrink_to(bytes_max, &watches.cohorts);
            }
        }
    }

    /// Completes the open and progress requests that arrived before poll `number` was sent. That
    /// poll found the shard at `revision`.
    fn on_current(&mut self, number: u64, revision: Revision, out: &mut Vec<Action>) {
        let Self { watches, term, .. } = self;
        for (key, joining) in core::mem::take(&mut self.joining) {
            if joining.after_poll >= number {
                self.joining.insert(key, joining);
                continue;
            }
            if joining.deadline.is_some() {
                out.push(Action::Watch {
                    key,
                    term: *term,
                    event: WatchEvent::Opened { revision },
                });
            }
            let from = joining.start.from.or(Some(revision.next()));
            watches.open_unchecked(key, WatchStart { from, ..joining.start }, watches.feeds.seen);
        }
        self.progress.retain(|key, (after_poll, all)| {
            if *after_poll < number {
                watches.progress(*key, core::mem::take(all));
            }
            *after_poll >= number
        });
    }

    fn on_history(&mut self, cohort: CohortId, response: Option<PollResponse>) {
        let Some(PollResponse { changes, .. }) = response else {
            self.is_paused = true;
            return self.behind.push_back(cohort);
        };
        let Watches { cohorts, feeds, .. } = &self.watches;
        let unread = cohorts.cursor(cohort).and_then(|(feed, next)| feeds.unread(feed, next));
        let Some((filter, _)) = unread else { return };
        let select = |(changes, next): (Vec<_>, _)| Page {
            events: filter.select(changes.iter()),
            next,
            visited: changes.len(),
        };
        self.pages.push((cohort, changes.map(select)));
    }

    /// Notifies as many watches as the turn's budget allows, and returns the watches that ended.
    pub(crate) fn fill(&mut self, now: Time, out: &mut Vec<Action>) -> Vec<WatchKey> {
        let Self { watches, behind, pages, .. } = self;
        let revision = watches.feeds.seen;
        for (cohort, page) in pages.drain(..) {
            let page = match page {
                Ok(page) => Ok(page),
                Err(HistoryGap::NotRetained { next }) => Err(NotRetained { oldest: next }),
                Err(HistoryGap::Unreadable { .. }) => {
                    watches.fail(cohort, Unavailable::ValueUnreadable.into(), self.term, out);
                    continue;
                }
            };
            watches.on_page(cohort, page, &mut Notifier::new(revision, self.term, out));
        }
        let history = &mut |cohort, _: &Filter, _| {
            behind.push_back(cohort);
            None
        };
        let ended = watches.fill_from(now, history, revision, self.term, out);
        // Watches that are opened and closed while no holder responds leave stale cohort IDs in
        // this queue.
        if behind.len() > 2 * watches.open.len() {
            behind.retain(|cohort| watches.cohorts.cursor(*cohort).is_some());
        }
        ended.iter().for_each(|key| self.close(*key));
        ended
    }
}

/// Returns true if `response` is valid for a poll that started at `from`. It comes from another
/// node, so it must be validated rather than asserted.
fn continues(response: &PollResponse, from: Revision) -> bool {
    match &response.changes {
        Err(gap) => gap.next() > from,
        Ok((changes, next)) => {
            let revisions = changes.iter().map(|change| change.revision());
            *next >= from
                && revisions.clone().is_sorted()
                && revisions.clone().all(|it| (from..*next).contains(&it))
        }
    }
}
