//! Batches the linearizable reads of one group.
//!
//! A quorum round trip for every read would be too expensive, so all reads in a turn share one read
//! index request, called a *round*. A read never joins a round that has already started, because
//! that round's index might not include a write that was acknowledged before the read arrived.
//!
//! ```text
//! gathering --start_batch--> requested --on_read_at--> waiting --ready--> served
//!     ^                          |
//!     +--------on_rejected-------+
//! ```
//!
//! Each completed round also bounds the staleness of the local state, which weak reads rely on.

use crate::peer::wire::CallId;
use crate::request::StateQuery;
use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{Index, NodeId, RequestId, Time};
use core::time::Duration;

/// The maximum number of read indexes that a lagging replica tracks when no read is waiting for
/// them.
const REFRESHES_MAX: usize = 1024;

/// The period for which the duration of the last round is used as an estimate for the next round.
const ROUND_MEMORY: Duration = Duration::from_secs(1);

/// The duration after which a read index request counts as slow. This matches etcd's retry
/// interval.
const SLOW_AFTER: Duration = Duration::from_millis(500);

/// The origin of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadOrigin {
    /// A client of this node.
    Client(RequestId),
    /// A client of a peer, with the auth revision at which it was authorized.
    Peer(NodeId, CallId, u64),
}

/// A pending read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PendingRead {
    pub(crate) origin: ReadOrigin,
    pub(crate) query: StateQuery,
}

/// A read index request. Once its index is applied, the state includes everything that was
/// committed before the round started.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Round {
    /// The round number, starting at 1. It also serves as the request ID.
    pub(crate) number: u64,
    /// The node time at which the index was requested.
    pub(crate) requested: Time,
}

/// The linearizable reads of one group.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    gathering: Vec<PendingRead>,
    /// True if another round is needed even if no reads are queued.
    refresh: bool,
    /// The batches that are waiting for a read index, by request ID. The protocol eventually
    /// completes or rejects each request. IDs are never reused, so a stale response cannot match a
    /// new request (etcd issue 20418).
    requested: BTreeMap<RequestId, ReadBatch>,
    /// The batches that are waiting for their read index to be applied.
    waiting: BTreeMap<Index, ReadBatch>,
    last: Round,
    /// The number of the latest round that [`Self::count_slow`] has counted.
    last_slow: u64,
    /// The time since which queued reads could not be sent because there is no leader.
    unsent_since: Option<Time>,
    /// The latest round whose index has been applied, and the time at which it was applied.
    confirmed: Option<(Round, Time)>,
}

/// Reads that share a read index.
#[derive(Debug)]
struct ReadBatch {
    round: Round,
    /// True if the round is needed even if it has no reads.
    refresh: bool,
    reads: Vec<PendingRead>,
}

impl Reads {
    /// Adds a read to this turn's batch.
    pub(crate) fn gather(&mut self, read: PendingRead) {
        self.gathering.push(read);
    }

    /// Requests a round that starts after this call. The round is retried until it succeeds.
    pub(crate) const fn refresh(&mut self) {
        self.refresh = true;
    }

    /// Returns true if a read index request needs to be sent.
    pub(crate) const fn any_gathered(&self) -> bool {
        self.refresh || !self.gathering.is_empty()
    }

    /// Returns true if any read or round is pending.
    pub(crate) fn any(&self) -> bool {
        self.any_gathered() || !(self.requested.is_empty() && self.waiting.is_empty())
    }

    /// Returns the most recently started round. Its number is 0 if no round has started yet.
    pub(crate) const fn last(&self) -> Round {
        self.last
    }

    /// Returns the latest round whose index has been applied.
    pub(crate) fn confirmed(&self) -> Option<Round> {
        self.confirmed.map(|(round, _)| round)
    }

    /// Estimates the duration of a new round, using the duration of the last round or the age of
    /// the oldest pending round, whichever is longer.
    pub(crate) fn expected_round(&self, now: Time) -> Duration {
        let last = self.confirmed.filter(|(_, ended)| now.since(*ended) <= ROUND_MEMORY);
        let last = last.map(|(round, ended)| ended.since(round.requested));
        let oldest = self.waiting.values().next().or_else(|| self.requested.values().next());
        last.max(oldest.map(|batch| now.since(batch.round.requested))).unwrap_or_default()
    }

    /// Closes the current batch and returns the ID of its read index request.
    pub(crate) fn start_batch(&mut self, now: Time) -> RequestId {
        self.last = Round { number: self.last.number + 1, requested: now };
        self.unsent_since = None;
        let id = RequestId(self.last.number);
        // Expect a similar number of reads in the next turn.
        let next = Vec::with_capacity(self.gathering.len());
        let reads = core::mem::replace(&mut self.gathering, next);
        let refresh = core::mem::take(&mut self.refresh);
        self.requested.insert(id, ReadBatch { round: self.last, refresh, reads });
        id
    }

    /// Records the read index for a batch. Its reads are served once `index` is applied.
    pub(crate) fn on_read_at(&mut self, id: RequestId, index: Index) {
        let Some(mut batch) = self.requested.remove(&id) else { return };
        batch.refresh &= self.waiting.len() < REFRESHES_MAX;
        match self.waiting.entry(base::mutant!(ReadNotApplied, index, Index::ZERO)) {
            Entry::Vacant(_) if !batch.is_needed() => {}
            Entry::Vacant(entry) => _ = entry.insert(batch),
            Entry::Occupied(entry) => {
                let earlier = entry.into_mut();
                earlier.round = earlier.round.max(batch.round);
                earlier.refresh |= batch.refresh;
                earlier.reads.extend(batch.reads);
            }
        }
    }

    /// Requeues the reads of a rejected request, which is always safe. Returns true if the batch
    /// contained any reads.
    pub(crate) fn on_rejected(&mut self, id: RequestId) -> bool {
        let Some(batch) = self.requested.remove(&id) else { return false };
        let had_reads = !batch.reads.is_empty();
        self.refresh |= batch.refresh;
        self.gathering.extend(batch.reads);
        had_reads
    }

    /// Returns the number of non-empty batches that have become slow since the last call. Reads
    /// that are waiting for a leader count as one slow batch per [`SLOW_AFTER`] period.
    pub(crate) fn count_slow(&mut self, now: Time) -> u64 {
        let newer = self.requested.range(RequestId(self.last_slow + 1)..).map(|(_, batch)| batch);
        let mut count = 0;
        for batch in newer.take_while(|it| now.since(it.round.requested) > SLOW_AFTER) {
            self.last_slow = batch.round.number;
            count += u64::from(!batch.reads.is_empty());
        }
        if self.gathering.is_empty() {
            self.unsent_since = None;
        } else if now.since(*self.unsent_since.get_or_insert(now)) > SLOW_AFTER {
            self.unsent_since = Some(now);
            count += 1;
        }
        count
    }

    /// Removes and returns the reads whose read index is at or below `applied`.
    pub(crate) fn ready(&mut self, now: Time, applied: Index) -> Vec<PendingRead> {
        if self.waiting.first_key_value().is_none_or(|(index, _)| *index > applied) {
            return Vec::new();
        }
        let later = self.waiting.split_off(&applied.next());
        let mut ready = core::mem::replace(&mut self.waiting, later).into_values().map(|batch| {
            let late = Round { requested: now, ..batch.round };
            let round = base::mutant!(AgeFromConfirmation, batch.round, late);
            self.confirmed = self.confirmed.max(Some((round, now)));
            batch.reads
        });
        let mut reads = ready.next().unwrap_or_default();
        reads.extend(ready.flatten());
        reads
    }

    /// Removes and returns the matching reads from all stages.
    pub(crate) fn take(&mut self, wanted: impl Fn(&PendingRead) -> bool) -> Vec<PendingRead> {
        let wanted = |read: &mut PendingRead| wanted(read);
        let mut taken: Vec<PendingRead> = self.gathering.extract_if(.., wanted).collect();
        for ReadBatch { reads, .. } in self.requested.values_mut().chain(self.waiting.values_mut())
        {
            taken.extend(reads.extract_if(.., wanted));
        }
        self.waiting.retain(|_, batch| batch.is_needed());
        taken
    }

    /// Drops the reads that belong to the given requests.
    pub(crate) fn forget(&mut self, requests: &BTreeSet<RequestId>) {
        self.take(|read| matches!(read.origin, ReadOrigin::Client(id) if requests.contains(&id)));
    }
}

impl ReadBatch {
    const fn is_needed(&self) -> bool {
        self.refresh || !self.reads.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(id: u64) -> PendingRead {
        PendingRead { origin: ReadOrigin::Client(RequestId(id)), query: StateQuery::Members }
    }

    #[test]
    fn reads_of_one_turn_share_a_read_index_and_wait_until_it_is_applied() {
        let mut reads = Reads::default();
        reads.gather(read(1));
        reads.gather(read(2));
        let question = reads.start_batch(Time(7));
        assert!(!reads.any_gathered());
        reads.on_read_at(question, Index(5));
        assert_eq!(reads.ready(Time(9), Index(4)), []);
        assert_eq!(reads.confirmed(), None, "the index is known but not yet applied");
        assert_eq!(reads.ready(Time(9), Index(5)), [read(1), read(2)]);
        assert_eq!(reads.confirmed(), Some(Round { number: 1, requested: Time(7) }));
    }

    #[test]
    fn a_rejected_read_index_request_is_retried_with_a_new_id() {
        let mut reads = Reads::default();
        reads.gather(read(1));
        let rejected = reads.start_batch(Time(7));
        assert!(reads.on_rejected(rejected));
        let again = reads.start_batch(Time(7));
        assert_ne!(rejected, again);
        reads.on_read_at(rejected, Index(1));
        assert_eq!(
            reads.ready(Time(9), Index(9)),
            [],
            "a late response to the old request is ignored"
        );
        reads.on_read_at(again, Index(2));
        assert_eq!(reads.ready(Time(9), Index(9)), [read(1)]);
    }

    #[test]
    fn a_refresh_is_repeated_until_it_confirms_the_state() {
        let mut reads = Reads::default();
        reads.refresh();
        let rejected = reads.start_batch(Time(7));
        assert!(!reads.on_rejected(rejected));
        assert!(reads.any_gathered());
        let again = reads.start_batch(Time(8));
        reads.on_read_at(again, Index(5));
        reads.forget(&BTreeSet::new());
        assert_eq!(reads.expected_round(Time(11)), Duration::from_nanos(3));
        assert_eq!(reads.ready(Time(12), Index(5)), []);
        assert_eq!(reads.confirmed(), Some(Round { number: 2, requested: Time(8) }));
        assert_eq!(reads.expected_round(Time(20)), Duration::from_nanos(4));
        assert!(!reads.any());
    }

    #[test]
    fn pending_refreshes_are_bounded_when_nothing_is_applied() {
        let mut reads = Reads::default();
        for index in 1..=2 * REFRESHES_MAX as u64 {
            reads.refresh();
            let id = reads.start_batch(Time(index));
            reads.on_read_at(id, Index(index));
        }
        assert_eq!(reads.waiting.len(), REFRESHES_MAX);
    }

    #[test]
    fn a_slow_read_index_is_counted_once() {
        let mut reads = Reads::default();
        reads.gather(read(1));
        reads.start_batch(Time::ZERO);
        let counts = [1, 2, 3].map(|factor| reads.count_slow(Time::ZERO + SLOW_AFTER * factor));
        assert_eq!(counts, [0, 1, 0]);
        reads.gather(read(2));
        let counts = [4, 5, 6, 7].map(|factor| reads.count_slow(Time::ZERO + SLOW_AFTER * factor));
        assert_eq!(counts, [0, 0, 1, 0], "reads that wait for a leader also count");
    }

    #[test]
    fn a_dropped_read_is_never_served() {
        let mut reads = Reads::default();
        reads.gather(read(1));
        let question = reads.start_batch(Time(7));
        reads.forget(&BTreeSet::from([RequestId(1)]));
        reads.on_read_at(question, Index(1));
        assert_eq!(reads.ready(Time(9), Index(1)), []);
    }
}
