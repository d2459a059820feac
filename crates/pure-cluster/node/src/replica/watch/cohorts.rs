//! Groups watches with the same filter and revision into cohorts that share history reads, and schedules the cohorts
//! round-robin.
//!
//! Thousands of clients may watch the same keys, and reading the changes for each would multiply the cost of a write.
//! So every watch with credit is in exactly one cohort (I110), and cohorts that reach the same position merge (I111). A
//! watch without credit is in none, so a slow client holds up no other.

use super::feeds::{Cursors, FeedId, Feeds};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use any_model::Events;
use base::{Revision, WatchKey};

/// Names a cohort; never used twice.
pub(super) type CohortId = u64;

/// A cached batch is read again once this many newer revisions exist.
const REREAD_REVISIONS: u64 = 64;

/// A feed and the next revision to deliver.
pub(super) type WatchCursor = (FeedId, Revision);

/// A batch of events for a cohort.
#[derive(Clone, Debug)]
pub(super) struct CohortBatch {
    pub(super) changes: Events,
    /// The members' next revision after this batch.
    pub(super) next: Revision,
    /// The batch is at its size limit, so reading again would give the same result.
    pub(super) full: bool,
}

/// A cohort, which is never empty.
#[derive(Debug)]
struct Cohort {
    feed: FeedId,
    /// I72: every earlier revision was delivered to all members or does not match the filter.
    next: Revision,
    members: BTreeSet<WatchKey>,
    /// The batch from `next` on that some watches already received. The rest get the same one, so it is built once
    /// and all end up in one cohort again.
    page: Option<CohortBatch>,
}

/// The cursors of all watches, and the cohorts of those that have credit.
#[derive(Debug, Default)]
pub(super) struct Cohorts {
    all: BTreeMap<CohortId, Cohort>,
    /// I111: each cursor has at most one cohort, and each cohort is indexed under its cursor.
    cursors: BTreeMap<WatchCursor, CohortId>,
    /// The cursors of the cohorts that wait for new changes.
    parked: BTreeSet<WatchCursor>,
    /// How many watches without credit stand at each cursor.
    stalled: BTreeMap<WatchCursor, usize>,
    /// The cohorts with pending history, in service order. Removed cohorts are skipped lazily.
    queue: VecDeque<CohortId>,
    last: CohortId,
}

impl Cursors for Cohorts {
    fn first(&self, feed: FeedId, from: Revision) -> Option<Revision> {
        let range = (feed, from)..=(feed, Revision(u64::MAX));
        let cohort = self.cursors.range(range.clone()).next().map(|(cursor, _)| cursor.1);
        let stalled = self.stalled.range(range).next().map(|(cursor, _)| cursor.1);
        cohort.into_iter().chain(stalled).min()
    }
}

impl Cohorts {
    pub(super) fn cursor(&self, id: CohortId) -> Option<WatchCursor> {
        self.all.get(&id).map(|cohort| (cohort.feed, cohort.next))
    }

    /// Records a watch without credit.
    pub(super) fn stall(&mut self, cursor: WatchCursor) {
        *self.stalled.entry(cursor).or_default() += 1;
    }

    /// Undoes [`Cohorts::stall`].
    pub(super) fn unstall(&mut self, cursor: WatchCursor) {
        let left = self.stalled.remove(&cursor).map(|count| count - 1);
        self.stalled.extend(left.filter(|left| *left > 0).map(|left| (cursor, left)));
    }

    /// A cohort's cached batch, unless many newer revisions exist. Lagging watches would never catch up if they
    /// always reused short batches.
    pub(super) fn page(&self, id: CohortId, newest: Revision) -> Option<CohortBatch> {
        let cohort = self.all.get(&id)?;
        let page = cohort.page.as_ref()?;
        let more = newest.next().0.saturating_sub(page.next.0);
        (page.full || more < REREAD_REVISIONS).then(|| page.clone())
    }

    /// Caches a batch until all members have received it.
    pub(super) fn keep(&mut self, id: CohortId, page: CohortBatch) {
        if let Some(cohort) = self.all.get_mut(&id) {
            cohort.page = Some(page);
        }
    }

    /// Adds a watch to the cohort at a cursor and returns that cohort.
    pub(super) fn join(&mut self, cursor: WatchCursor, key: WatchKey, feeds: &Feeds) -> CohortId {
        let id = match self.cursors.get(&cursor) {
            Some(id) => *id,
            None => self.create(cursor, feeds),
        };
        self.add(id, key);
        id
    }

    /// Adds a watch to a cohort that has members.
    pub(super) fn add(&mut self, id: CohortId, key: WatchKey) {
        if let Some(cohort) = self.all.get_mut(&id) {
            cohort.members.insert(key);
        }
    }

    fn create(&mut self, cursor: WatchCursor, feeds: &Feeds) -> CohortId {
        self.last += 1;
        let id = self.last;
        let (feed, next) = cursor;
        self.all.insert(id, Cohort { feed, next, members: BTreeSet::new(), page: None });
        base::invariant!(I111, self.cursors.insert(cursor, id).is_none());
        self.schedule(id, feeds);
        id
    }

    /// Queues a cohort that is neither queued nor parked if it has something to read, and parks it otherwise.
    pub(super) fn schedule(&mut self, id: CohortId, feeds: &Feeds) {
        let Some((feed, next)) = self.cursor(id) else { return };
        if feeds.has_news(feed, next) {
            self.queue.push_back(id);
        } else {
            self.parked.insert((feed, next));
        }
    }

    /// Takes a watch out of its cohort.
    pub(super) fn leave(&mut self, id: CohortId, key: WatchKey) {
        let Some(cohort) = self.all.get_mut(&id) else { return };
        base::invariant!(I110, cohort.members.remove(&key));
        self.drop_if_empty(id);
    }

    /// Takes the first watch out of a cohort; the cohort goes with the last one.
    pub(super) fn pop(&mut self, id: CohortId) -> Option<WatchKey> {
        let key = self.all.get_mut(&id)?.members.pop_first();
        self.drop_if_empty(id);
        key
    }

    fn drop_if_empty(&mut self, id: CohortId) {
        if self.all.get(&id).is_some_and(|cohort| cohort.members.is_empty())
            && let Some(cohort) = self.all.remove(&id)
        {
            self.parked.remove(&(cohort.feed, cohort.next));
            self.cursors.remove(&(cohort.feed, cohort.next));
        }
    }

    /// Queues the parked cohorts of a feed that has a change at `revision`.
    pub(super) fn wake(&mut self, feed: FeedId, revision: Revision) {
        let waiting = (feed, Revision::ZERO)..=(feed, revision);
        while let Some(cursor) = self.parked.range(waiting.clone()).next().copied() {
            self.parked.remove(&cursor);
            self.queue.extend(self.cursors.get(&cursor));
        }
    }

    /// Schedules all parked cohorts again.
    pub(super) fn wake_all(&mut self, feeds: &Feeds) {
        let parked = core::mem::take(&mut self.parked);
        let ids: Vec<_> = parked.iter().filter_map(|it| self.cursors.get(it).copied()).collect();
        ids.into_iter().for_each(|id| self.schedule(id, feeds));
    }

    /// Whether any cohort is queued.
    pub(super) fn any_due(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Dequeues the next cohort. The caller must advance it or schedule it again.
    pub(super) fn turn(&mut self) -> Option<CohortId> {
        core::iter::from_fn(|| self.queue.pop_front()).find(|id| self.all.contains_key(id))
    }

    /// Advances a dequeued cohort to `next`. If another cohort is there, the smaller merges into the larger; returns
    /// the moved watches and their new cohort.
    pub(super) fn advance(
        &mut self,
        id: CohortId,
        next: Revision,
        feeds: &Feeds,
    ) -> Option<(BTreeSet<WatchKey>, CohortId)> {
        let cohort = self.all.get_mut(&id)?;
        let old = (cohort.feed, cohort.next);
        cohort.next = next;
        cohort.page = None;
        self.cursors.remove(&old);
        let cursor = (old.0, next);
        let other = self.cursors.get(&cursor).copied();
        let (stays, goes) = match other.and_then(|other| self.all.get(&other).map(|it| (other, it)))
        {
            None => (id, None),
            Some((other, there)) if there.members.len() < self.size(id) => (id, Some(other)),
            Some((other, _)) => (other, Some(id)),
        };
        let moved = goes.and_then(|goes| self.all.remove(&goes));
        if stays == id {
            self.parked.remove(&cursor);
            self.cursors.insert(cursor, id);
            self.schedule(id, feeds);
        }
        let members = moved?.members;
        members.iter().for_each(|key| self.add(stays, *key));
        Some((members, stays))
    }

    fn size(&self, id: CohortId) -> usize {
        self.all.get(&id).map_or(0, |cohort| cohort.members.len())
    }
}
