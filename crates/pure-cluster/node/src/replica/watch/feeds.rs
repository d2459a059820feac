//! Matches each new change against the filters of up-to-date watches, and buffers it until those
//! watches have received it.
//!
//! All watches with the same filter share a *feed*. A feed is *live* while at least one of its
//! watches is up to date. The key range of a live feed is stored in an interval tree, and its
//! backlog receives every matching change. A write therefore costs nothing for watches on other
//! keys, and compaction cannot cancel a watch that keeps up.
//!
//! The backlogs of a group share one size limit. When they exceed it, the oldest changes are
//! dropped. Watches that still need those changes read them from the state machine's history, as if
//! they had started at an old revision.

use super::index::RangeIndex;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use any_model::{Change, Events, Filter};
use base::Revision;
use base::limits::{WATCH_BATCH_BYTES_MAX, WATCH_BATCH_REVISIONS_MAX};
use core::borrow::Borrow;
use core::ops::Range;
use model::contract::{Change as _, Filter as _, Page};

/// The ID of a feed. IDs are never reused.
pub(super) type FeedId = u64;

/// The accounting overhead of a buffered change, in bytes, excluding its keys and values.
/// `REFERENCE_COST` is added for each backlog that contains the change.
pub(super) const CHANGE_COST: u64 = 128;
const REFERENCE_COST: u64 = 16;

/// Provides the current positions of the watches.
pub(super) trait Cursors {
    /// Returns the lowest cursor at or after `from` among the watches of `feed`.
    fn first(&self, feed: FeedId, from: Revision) -> Option<Revision>;
}

#[derive(Debug)]
struct Feed {
    filter: Arc<Filter>,
    state: FeedState,
    /// The matching changes that at least one watch has not received yet, in order. Empty unless
    /// the feed is live.
    backlog: VecDeque<Arc<Change>>,
    /// A range of revisions without matching changes, directly before the most recently dropped
    /// changes. The cursor of an idle watch does not advance, so it can point into compacted
    /// history even though the watch has missed nothing.
    quiet: Range<Revision>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FeedState {
    /// All of the feed's watches are reading from history.
    Behind,
    /// The feed becomes live at this future revision, at which one of its watches starts.
    Starts(Revision),
    /// The backlog contains every matching change from this revision onwards.
    Live(Revision),
}

/// The feeds of one group.
#[derive(Debug, Default)]
pub(super) struct Feeds {
    all: BTreeMap<FeedId, Feed>,
    ids: BTreeMap<Arc<Filter>, FeedId>,
    /// The live feeds, indexed by key range.
    index: RangeIndex<FeedId>,
    /// The feeds that are waiting for a future revision.
    starts: BTreeSet<(Revision, FeedId)>,
    /// The feeds that have a backlog, ordered by the first revision in it.
    oldest: BTreeSet<(Revision, FeedId)>,
    /// The total accounted size of all backlogs, in bytes (I112).
    bytes: u64,
    /// The newest revision whose changes have been matched.
    pub(super) seen: Revision,
    /// True if the history is stored on other nodes. Feeds then also keep their backlog for watches
    /// that are behind. Otherwise those watches would never catch up, because newer changes arrive
    /// while each page of history is being fetched.
    pub(super) is_relayed: bool,
    last: FeedId,
}

impl Feeds {
    /// Returns the feed for a filter, creating it if necessary. [`Feeds::update`] deletes the feed
    /// once it has no watches.
    pub(super) fn of(&mut self, filter: Filter) -> FeedId {
        if let Some(id) = self.ids.get(&filter) {
            return *id;
        }
        self.last += 1;
        let filter = Arc::new(filter);
        self.ids.insert(Arc::clone(&filter), self.last);
        self.all.insert(
            self.last,
            Feed {
                filter,
                state: FeedState::Behind,
                backlog: Default::default(),
                quiet: Default::default(),
            },
        );
        self.last
    }

    /// Returns the total accounted size of all backlogs, in bytes.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns true if any feed needs to receive new changes.
    pub(super) fn any_waits(&self) -> bool {
        !self.index.is_empty() || !self.starts.is_empty()
    }

    /// Returns true if a watch whose next revision is `next` may have changes to read.
    pub(super) fn has_changes(&self, id: FeedId, next: Revision) -> bool {
        match self.live(id, next) {
            Some(feed) => feed.backlog.back().is_some_and(|last| last.revision() >= next),
            None => next <= self.seen,
        }
    }

    /// Returns the feed if its backlog contains every matching change from `next` onwards.
    fn live(&self, id: FeedId, next: Revision) -> Option<&Feed> {
        let covers = |feed: &&Feed| matches!(feed.state, FeedState::Live(from) if from <= next);
        self.all.get(&id).filter(covers)
    }

    /// Records that all changes before `next` have been matched.
    pub(super) fn advance(&mut self, next: Revision) {
        self.seen = next.prev();
        while let Some((from, id)) = self.starts.first().copied().filter(|it| it.0 <= next) {
            self.set_state(id, FeedState::Live(from));
        }
    }

    /// Appends the next change to the backlog of every matching feed, and returns those feeds in
    /// `matched`.
    pub(super) fn on_change(&mut self, change: Change, matched: &mut Vec<FeedId>) {
        let revision = change.revision();
        self.advance(revision);
        matched.clear();
        self.index.find(change.key(), &mut |id| matched.push(id));
        if matched.is_empty() {
            return;
        }
        self.bytes += CHANGE_COST + change.bytes() + REFERENCE_COST * matched.len() as u64;
        let change = Arc::new(change);
        for id in matched {
            let Some(feed) = self.all.get_mut(id) else { continue };
            if feed.backlog.is_empty() {
                self.oldest.insert((revision, *id));
            }
            feed.backlog.push_back(Arc::clone(&change));
        }
    }

    /// Drops the oldest changes until the backlogs use at most `bytes_max`.
    pub(super) fn shrink_to(&mut self, bytes_max: u64, cursors: &impl Cursors) {
        while self.bytes > bytes_max
            && let Some((revision, id)) = self.oldest.first().copied()
        {
            if let Some(feed) = self.all.get_mut(&id)
                && let FeedState::Live(from) = feed.state
            {
                feed.quiet = from..revision;
            }
            self.drop_before(id, revision.next());
            self.update(id, cursors);
        }
    }

    /// Skips ahead to `revision` without matching the changes in between. Watches that need those
    /// changes must read them from history.
    pub(super) fn skip_to(&mut self, revision: Revision, cursors: &impl Cursors) {
        self.seen = revision;
        for id in self.all.keys().copied().collect::<Vec<_>>() {
            self.set_state(id, FeedState::Behind);
            self.update(id, cursors);
        }
    }

    /// Updates the state of a feed to reflect its watches. Must be called whenever one of them is
    /// opened, advanced or closed.
    pub(super) fn update(&mut self, id: FeedId, cursors: &impl Cursors) {
        let Some(feed) = self.all.get(&id) else { return };
        let present = self.seen.next();
        let from = if let FeedState::Live(from) = feed.state { from } else { present };
        let is_awaited =
            self.is_relayed && cursors.first(id, Revision::ZERO).is_some_and(|it| it < from);
        match if is_awaited { Some(from) } else { cursors.first(id, from) } {
            Some(first) if first <= present => {
                self.set_state(id, FeedState::Live(from));
                self.drop_before(id, first);
            }
            Some(first) => self.set_state(id, FeedState::Starts(first)),
            None => {
                self.set_state(id, FeedState::Behind);
                if cursors.first(id, Revision::ZERO).is_none()
                    && let Some(feed) = self.all.remove(&id)
                {
                    self.ids.remove(&feed.filter);
                }
            }
        }
    }

    fn set_state(&mut self, id: FeedId, state: FeedState) {
        if self.all.get(&id).is_none_or(|feed| feed.state == state) {
            return;
        }
        self.drop_before(id, Revision(u64::MAX));
        let Some(feed) = self.all.get_mut(&id) else { return };
        match core::mem::replace(&mut feed.state, state) {
            FeedState::Behind => {}
            FeedState::Starts(from) => drop(self.starts.remove(&(from, id))),
            FeedState::Live(_) => self.index.remove(&feed.filter.keys(), id),
        }
        match state {
            FeedState::Behind => {}
            FeedState::Starts(from) => drop(self.starts.insert((from, id))),
            FeedState::Live(_) => self.index.insert(&feed.filter.keys(), id),
        }
    }

    /// Drops the changes before `end` from a feed's backlog.
    fn drop_before(&mut self, id: FeedId, end: Revision) {
        let Some(feed) = self.all.get_mut(&id) else { return };
        let first = |feed: &Feed| feed.backlog.front().map(|change| (change.revision(), id));
        let Some(old) = first(feed).filter(|(revision, _)| *revision < end) else { return };
        let count = feed.backlog.partition_point(|change| change.revision() < end);
        for change in feed.backlog.drain(..count) {
            feed.state = FeedState::Live(change.revision().next());
            let freed = Arc::into_inner(change).map_or(0, |last| CHANGE_COST + last.bytes());
            self.bytes -= REFERENCE_COST + freed;
        }
        feed.backlog.shrink_to(2 * feed.backlog.len());
        self.oldest.remove(&old);
        self.oldest.extend(first(feed));
        base::invariant!(I112, !self.oldest.is_empty() || self.bytes == 0, "{}", self.bytes);
    }

    /// Returns the filters of all feeds.
    pub(super) fn filters(&self) -> impl Iterator<Item = &Filter> {
        self.ids.keys().map(|filter| &**filter)
    }

    /// Returns the next batch for a watch whose next revision is `from`, if the backlog contains
    /// it.
    pub(super) fn read(&self, id: FeedId, from: Revision) -> Option<Page<Events>> {
        let feed = base::mutant!(CompactionOvertakesWatch, self.live(id, from), None)?;
        Some(page(&feed.backlog, &feed.filter, from..self.seen.next(), WATCH_BATCH_REVISIONS_MAX))
    }

    /// Returns the filter and the start revision of the history read for a watch whose next
    /// revision is `next`. Revisions that are known to have no matching changes are skipped.
    pub(super) fn unread(&self, id: FeedId, next: Revision) -> Option<(&Filter, Revision)> {
        let feed = self.all.get(&id)?;
        let from = match base::mutant!(CompactionOvertakesWatch, self.live(id, next), None) {
            Some(_) => {
                let first = feed.backlog.partition_point(|change| change.revision() < next);
                feed.backlog.get(first).map_or(self.seen.next().max(next), |it| it.revision())
            }
            None if feed.quiet.contains(&next) => feed.quiet.end,
            None => next,
        };
        Some((&feed.filter, from))
    }
}

/// Builds a page from the start of `revisions`, containing at most `revisions_max` complete
/// revisions. `backlog` must contain every change in that range.
pub(super) fn page(
    backlog: &VecDeque<impl Borrow<Change>>,
    filter: &Filter,
    revisions: Range<Revision>,
    revisions_max: usize,
) -> Page<Events> {
    let start = backlog.partition_point(|change| change.borrow().revision() < revisions.start);
    let changes = || backlog.range(start..).map(Borrow::<Change>::borrow);
    let mut next = revisions.end;
    let mut last = None;
    let mut count = 0;
    let mut bytes = 0;
    for change in changes() {
        let revision = change.revision();
        count += usize::from(last.replace(revision) != Some(revision));
        bytes += change.bytes();
        if (count > revisions_max || bytes > WATCH_BATCH_BYTES_MAX) && count > 1 {
            next = revision;
            break;
        }
    }
    let page = || changes().take_while(|change| change.revision() < next);
    Page { events: filter.select(page()), next, visited: page().count() }
}
