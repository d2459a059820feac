//! Groups watches into cohorts that share their history reads, and schedules the cohorts
//! round-robin.
//!
//! Thousands of clients may watch the same keys, and reading the changes separately for each of
//! them would multiply the cost of a write. A *cohort* is the set of watches with the same filter
//! and the same next revision. Every watch with credit belongs to exactly one cohort (I110), and
//! cohorts merge when they reach the same revision (I111). A watch without credit leaves its
//! cohort, so a slow client does not delay the others.

use super::feeds::{Cursors, FeedId, Feeds};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use any_model::Events;
use base::{Revision, WatchKey};

/// The ID of a cohort. IDs are never reused.
pub(super) type CohortId = u64;

/// A cached batch that is not full is discarded and read again once this many newer revisions
/// exist.
const REREAD_REVISIONS: u64 = 64;

/// A feed and the next revision to deliver.
pub(super) type WatchCursor = (FeedId, Revision);

/// A batch of events for a cohort.
#[derive(Clone, Debug)]
pub(super) struct CohortBatch {
    pub(super) changes: Events,
    /// The members' next revision after this batch.
    pub(super) next: Revision,
    /// True if the batch has reached its size limit, so reading it again would give the same
    /// result.
    pub(super) full: bool,
}

/// A non-empty set of watches with the same cursor.
#[derive(Debug)]
struct Cohort {
    feed: FeedId,
    /// The next revision to deliver. Every earlier revision has either been delivered to all
    /// members or does not match the filter (I72).
    next: Revision,
    members: BTreeSet<WatchKey>,
    /// The batch starting at `next`, if some members have already received it. The remaining
    /// members receive the same batch, so it is only built once and they all end up in the same
    /// cohort again.
    page: Option<CohortBatch>,
}

/// The cursors of all watches, and the cohorts of those that have credit.
#[derive(Debug, Default)]
pub(super) struct Cohorts {
    all: BTreeMap<CohortId, Cohort>,
    /// I111: each cursor has at most one cohort, and each cohort is indexed under its cursor.
    cursors: BTreeMap<WatchCursor, CohortId>,
    /// The cursors of the cohorts that are waiting for new changes.
    parked: BTreeSet<WatchCursor>,
    /// The number of watches without credit at each cursor.
    stalled: BTreeMap<WatchCursor, usize>,
    /// The cohorts that have changes to deliver, in the order in which they are served. Removed
    /// cohorts are skipped lazily.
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

    /// Returns a cohort's cached batch, unless it is short and many newer revisions exist. Lagging
    /// watches would never catch up if they always reused short batches.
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

    /// Adds a watch to the cohort at `cursor`, creating the cohort if necessary, and returns its
    /// ID.
    pub(super) fn join(&mut self, cursor: WatchCursor, key: WatchKey, feeds: &Feeds) -> CohortId {
        let id = match self.cursors.get(&cursor) {
            Some(id) => *id,
            None => self.create(cursor, feeds),
        };
        self.add(id, key);
        id
    }

    /// Adds a watch to an existing cohort.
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

    /// Queues a cohort if it has changes to read, and parks it otherwise. The cohort must not
    /// already be queued or parked.
    pub(super) fn schedule(&mut self, id: CohortId, feeds: &Feeds) {
        let Some((feed, next)) = self.cursor(id) else { return };
        if feeds.has_changes(feed, next) {
            self.queue.push_back(id);
        } else {
            self.parked.insert((feed, next));
        }
    }

    /// Removes a watch from its cohort.
    pub(super) fn leave(&mut self, id: CohortId, key: WatchKey) {
        let Some(cohort) = self.all.get_mut(&id) else { return };
        base::invariant!(I110, cohort.members.remove(&key));
        self.drop_if_empty(id);
    }

    /// Removes and returns the first watch in a cohort. The cohort is deleted when it becomes
    /// empty.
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

    /// Reschedules all parked cohorts.
    pub(super) fn wake_all(&mut self, feeds: &Feeds) {
        let parked = core::mem::take(&mut self.parked);
        let ids: Vec<_> = parked.iter().filter_map(|it| self.cursors.get(it).copied()).collect();
        ids.into_iter().for_each(|id| self.schedule(id, feeds));
    }

    /// Returns true if any cohort is queued.
    pub(super) fn any_due(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Dequeues the next cohort. The caller must either advance it or reschedule it.
    pub(super) fn turn(&mut self) -> Option<CohortId> {
        core::iter::from_fn(|| self.queue.pop_front()).find(|id| self.all.contains_key(id))
    }

    /// Advances a dequeued cohort to `next`. If another cohort is already at that revision, merges
    /// the smaller one into the larger one, and returns the moved watches and their new cohort.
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
