//! Matches each new change with the filters of the watches that are caught up, and keeps it until they have read it.
//!
//! All watches with the same filter share a *feed*. While one of them is caught up the feed is *live*: its keys are in
//! the index, and its backlog has every change to them. A write therefore costs nothing for the watches of other keys,
//! and discarding history takes nothing from a watch that keeps up.
//!
//! The backlogs of a group are bounded together. When they are too large the oldest changes are dropped, and the
//! watches that lack them read the service's history, like a watch that starts in the past.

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

/// Names a feed; never used twice.
pub(super) type FeedId = u64;

/// The accounted bytes of a change in any backlog, beside its keys and values; and of each backlog's reference to it.
pub(super) const CHANGE_COST: u64 = 128;
const REFERENCE_COST: u64 = 16;

/// Where the watches stand.
pub(super) trait Cursors {
    /// The lowest next revision of a watch of `feed` that is not below `from`.
    fn first(&self, feed: FeedId, from: Revision) -> Option<Revision>;
}

#[derive(Debug)]
struct Feed {
    filter: Arc<Filter>,
    state: FeedState,
    /// Changes to its keys that some watch has not read, in order. Empty unless the feed is live.
    backlog: VecDeque<Arc<Change>>,
    /// Revisions without a change to its keys, which came before the changes that were dropped last. The cursor of an
    /// idle watch does not move, so it may stand in discarded history although it has missed nothing there.
    quiet: Range<Revision>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FeedState {
    /// All its watches read history.
    Behind,
    /// It becomes live at this revision, where one of its watches starts.
    Starts(Revision),
    /// The backlog has every change to its keys from this revision on.
    Live(Revision),
}

/// The feeds of one group.
#[derive(Debug, Default)]
pub(super) struct Feeds {
    all: BTreeMap<FeedId, Feed>,
    ids: BTreeMap<Arc<Filter>, FeedId>,
    /// The live feeds.
    index: RangeIndex<FeedId>,
    /// The feeds that wait for a future revision.
    starts: BTreeSet<(Revision, FeedId)>,
    /// The feeds with a backlog, by its first revision.
    oldest: BTreeSet<(Revision, FeedId)>,
    /// I112: the accounted bytes of all backlogs.
    bytes: u64,
    /// The newest revision whose changes have been matched.
    pub(super) seen: Revision,
    /// The history is on other nodes. A feed then keeps its backlog for watches that are behind: by the time a page has
    /// come there are newer changes, so without the backlog they would never catch up.
    pub(super) is_relayed: bool,
    last: FeedId,
}

impl Feeds {
    /// The feed of a filter. It exists until [`Feeds::update`] finds it without watches.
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

    /// The accounted bytes of all backlogs.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether any feed needs to see new changes.
    pub(super) fn any_waits(&self) -> bool {
        !self.index.is_empty() || !self.starts.is_empty()
    }

    /// Whether a watch with this next revision may have something to read.
    pub(super) fn has_news(&self, id: FeedId, next: Revision) -> bool {
        match self.live(id, next) {
            Some(feed) => feed.backlog.back().is_some_and(|last| last.revision() >= next),
            None => next <= self.seen,
        }
    }

    /// The feed, if its backlog has everything from `next` on.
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

    /// Adds the next change to the backlogs of the feeds that match it, and puts these into `matched`.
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

    /// Drops the oldest changes until the backlogs have at most `bytes_max`.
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

    /// Skips to `revision` without the changes up to it. Every watch that lacks them must ask the history.
    pub(super) fn skip_to(&mut self, revision: Revision, cursors: &impl Cursors) {
        self.seen = revision;
        for id in self.all.keys().copied().collect::<Vec<_>>() {
            self.set_state(id, FeedState::Behind);
            self.update(id, cursors);
        }
    }

    /// Adapts a feed to its watches. Must be called after one of them has opened, moved or closed.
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

    /// Drops the changes below `end` from a backlog.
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

    /// The filters of all feeds.
    pub(super) fn filters(&self) -> impl Iterator<Item = &Filter> {
        self.ids.keys().map(|filter| &**filter)
    }

    /// The next batch for a watch whose next revision is `from`, if the backlog has it.
    pub(super) fn read(&self, id: FeedId, from: Revision) -> Option<Page<Events>> {
        let feed = base::mutant!(CompactionOvertakesWatch, self.live(id, from), None)?;
        Some(page(&feed.backlog, &feed.filter, from..self.seen.next(), WATCH_BATCH_REVISIONS_MAX))
    }

    /// What a watch whose next revision is `next` needs of the history: its filter, and the first revision that may
    /// have a change for it.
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

/// Filters the first whole `revisions` of a backlog that has all changes in them, at most `revisions_max`.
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
