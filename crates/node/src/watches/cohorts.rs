//! Groups watches with the same filter and revision into cohorts that share history reads, and schedules the cohorts
//! round-robin.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use base::{Revision, WatchKey};
use service::request::{Filter, WatchChanges};

/// Names a cohort; never used twice.
pub(super) type CohortId = u64;

/// A cached batch is read again once this many newer revisions exist.
const REREAD_REVISIONS: u64 = 64;

/// A filter and the next revision to deliver.
type WatchCursor = (Arc<Filter>, Revision);

/// A batch of events for a cohort.
#[derive(Clone, Debug)]
pub(super) struct CohortBatch {
    pub(super) changes: WatchChanges,
    pub(super) filter: Arc<Filter>,
    /// The members' next revision after this batch.
    pub(super) next: Revision,
    /// The batch is at its size limit, so reading again would give the same result.
    pub(super) full: bool,
}

/// A cohort, which is never empty.
#[derive(Debug)]
struct Cohort {
    filter: Arc<Filter>,
    /// I72: every earlier revision was delivered to all members or does not match the filter.
    next: Revision,
    members: BTreeSet<WatchKey>,
    /// The batch from `next` on that some watches already received. The rest get the same one, so it is built once
    /// and all end up in one cohort again.
    page: Option<CohortBatch>,
    /// It has pending history and is in the queue.
    due: bool,
}

/// All watches that have credit.
#[derive(Debug, Default)]
pub(super) struct Cohorts {
    all: BTreeMap<CohortId, Cohort>,
    /// I111: each cursor has at most one cohort, and each cohort is indexed under its cursor.
    cursors: BTreeMap<WatchCursor, CohortId>,
    /// The cohorts that wait for new revisions.
    parked: BTreeSet<(Revision, CohortId)>,
    /// The cohorts with pending history, in service order. Removed cohorts are skipped lazily.
    queue: VecDeque<CohortId>,
    last: CohortId,
}

impl Cohorts {
    /// A cohort's next revision.
    pub(super) fn next(&self, id: CohortId) -> Option<Revision> {
        self.all.get(&id).map(|cohort| cohort.next)
    }

    pub(super) fn cursor(&self, id: CohortId) -> Option<WatchCursor> {
        self.all.get(&id).map(|cohort| (Arc::clone(&cohort.filter), cohort.next))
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

    /// Interns a filter, so that equal ones are stored once.
    pub(super) fn shared(&self, filter: Filter) -> Arc<Filter> {
        let from = (Arc::new(filter), Revision::ZERO);
        let known = self.cursors.range(&from..).next().map(|((filter, _), _)| filter);
        known.filter(|known| **known == from.0).map_or(from.0, Arc::clone)
    }

    /// Adds a watch to the cohort at a cursor and returns that cohort.
    pub(super) fn join(
        &mut self,
        cursor: WatchCursor,
        key: WatchKey,
        newest: Revision,
    ) -> CohortId {
        let id = match self.cursors.get(&cursor) {
            Some(id) => *id,
            None => self.create(cursor, newest),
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

    fn create(&mut self, cursor: WatchCursor, newest: Revision) -> CohortId {
        self.last += 1;
        let (id, (filter, next)) = (self.last, cursor.clone());
        let cohort = Cohort { filter, next, members: BTreeSet::new(), page: None, due: false };
        self.all.insert(id, cohort);
        base::invariant!(I111, self.cursors.insert(cursor, id).is_none());
        self.schedule(id, newest);
        id
    }

    /// Queues an unqueued cohort if it has pending history, and parks it otherwise.
    fn schedule(&mut self, id: CohortId, newest: Revision) {
        let Some(cohort) = self.all.get_mut(&id) else { return };
        cohort.due = cohort.next <= newest;
        if cohort.due {
            self.queue.push_back(id);
        } else {
            self.parked.insert((cohort.next, id));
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
            self.parked.remove(&(cohort.next, id));
            self.cursors.remove(&(cohort.filter, cohort.next));
        }
    }

    /// Queues the cohorts that have pending history up to `newest`.
    pub(super) fn wake(&mut self, newest: Revision) {
        while let Some((next, id)) = self.parked.first().copied().filter(|it| it.0 <= newest) {
            self.parked.remove(&(next, id));
            self.schedule(id, newest);
        }
    }

    /// Whether any cohort is queued.
    pub(super) fn any_due(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Dequeues the next cohort. The caller must notify it, advance it or put it back.
    pub(super) fn turn(&mut self) -> Option<CohortId> {
        loop {
            let id = self.queue.pop_front()?;
            if let Some(cohort) = self.all.get_mut(&id) {
                cohort.due = false;
                return Some(id);
            }
        }
    }

    /// Queues the remaining members of a partly served cohort again.
    pub(super) fn put_back(&mut self, id: CohortId, newest: Revision) {
        self.schedule(id, newest);
    }

    /// Advances a dequeued cohort to `next`. If another cohort is there, the smaller merges into the larger; returns
    /// the moved watches and their new cohort.
    pub(super) fn advance(
        &mut self,
        id: CohortId,
        next: Revision,
        newest: Revision,
    ) -> Option<(BTreeSet<WatchKey>, CohortId)> {
        let cohort = self.all.get_mut(&id)?;
        let old = (Arc::clone(&cohort.filter), cohort.next);
        (cohort.next, cohort.page) = (next, None);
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
        if let Some(gone) = other.filter(|_| stays == id) {
            self.parked.remove(&(next, gone));
        }
        if stays == id {
            self.cursors.insert(cursor, id);
            self.schedule(id, newest);
        }
        let members = moved?.members;
        members.iter().for_each(|key| self.add(stays, *key));
        Some((members, stays))
    }

    fn size(&self, id: CohortId) -> usize {
        self.all.get(&id).map_or(0, |cohort| cohort.members.len())
    }
}
