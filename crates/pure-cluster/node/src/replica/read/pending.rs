//! Batches the linearizable reads of one group. The reads of a turn share one read index request, then wait until
//! that index is applied. Each such round also confirms the state for the weak reads.
//!
//! A round to a quorum for each read would be too costly. But a read never joins a round that has begun: that index
//! could lack a write that was acknowledged before the read arrived.

use crate::peer::wire::CallId;
use crate::request::StateQuery;
use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{Index, NodeId, RequestId, Time};
use core::time::Duration;

/// The most read indexes that a replica which is behind remembers without a read that waits for them.
const REFRESHES_MAX: usize = 1024;

/// For how long the duration of the last round predicts that of the next.
const ROUND_MEMORY: Duration = Duration::from_secs(1);

/// A read index that takes longer counts as slow. etcd asks again after this time.
const SLOW_AFTER: Duration = Duration::from_millis(500);

/// The origin of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadOrigin {
    /// A client of this node.
    Client(RequestId),
    /// A peer's client, authorized at this auth revision.
    Peer(NodeId, CallId, u64),
}

/// A pending read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PendingRead {
    pub(crate) origin: ReadOrigin,
    pub(crate) query: StateQuery,
}

/// A read index request. Once its index is applied, the state has everything that was committed before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Round {
    /// Rounds are numbered from 1. The number is the id of the request.
    pub(crate) number: u64,
    /// When the index was requested, by the node's clock.
    pub(crate) requested: Time,
}

/// The linearizable reads of one group.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    gathering: Vec<PendingRead>,
    /// The next round is needed even if no read is gathered.
    refresh: bool,
    /// Batches that wait for a read index, by request id. The protocol eventually answers or rejects each. Ids are
    /// never reused, so a stale response cannot match a new request (etcd issue 20418).
    asked: BTreeMap<RequestId, ReadBatch>,
    /// Reads that may be served once the state has applied an index.
    waiting: BTreeMap<Index, ReadBatch>,
    last: Round,
    /// The number of the newest round that [`Self::count_slow`] has found slow.
    last_slow: u64,
    /// Since when it has seen gathered reads that cannot be sent, for lack of a leader.
    unsent_since: Option<Time>,
    /// The newest round whose index is applied, and when that was.
    confirmed: Option<(Round, Time)>,
}

/// Reads that share a read index.
#[derive(Debug)]
struct ReadBatch {
    round: Round,
    /// It is needed even without reads.
    refresh: bool,
    reads: Vec<PendingRead>,
}

impl Reads {
    /// Adds a read to this turn's batch.
    pub(crate) fn gather(&mut self, read: PendingRead) {
        self.gathering.push(read);
    }

    /// Asks for a round that begins after this call. It is repeated until it succeeds.
    pub(crate) const fn refresh(&mut self) {
        self.refresh = true;
    }

    /// Whether a read index request is needed.
    pub(crate) const fn any_gathered(&self) -> bool {
        self.refresh || !self.gathering.is_empty()
    }

    /// Whether any read or round is pending.
    pub(crate) fn any(&self) -> bool {
        self.any_gathered() || !(self.asked.is_empty() && self.waiting.is_empty())
    }

    /// The newest round that has begun; number 0 before the first.
    pub(crate) const fn last(&self) -> Round {
        self.last
    }

    /// The newest round whose index is applied.
    pub(crate) fn confirmed(&self) -> Option<Round> {
        self.confirmed.map(|(round, _)| round)
    }

    /// How long a round that begins now is likely to take: as long as the last one, or as the oldest running one has.
    pub(crate) fn expected_round(&self, now: Time) -> Duration {
        let last = self.confirmed.filter(|(_, ended)| now.since(*ended) <= ROUND_MEMORY);
        let last = last.map(|(round, ended)| ended.since(round.requested));
        let oldest = self.waiting.values().next().or_else(|| self.asked.values().next());
        last.max(oldest.map(|batch| now.since(batch.round.requested))).unwrap_or_default()
    }

    /// Closes the current batch and returns the id of its read index request.
    pub(crate) fn start_batch(&mut self, now: Time) -> RequestId {
        self.last = Round { number: self.last.number + 1, requested: now };
        self.unsent_since = None;
        let id = RequestId(self.last.number);
        // The next turn will have about as many reads.
        let next = Vec::with_capacity(self.gathering.len());
        let reads = core::mem::replace(&mut self.gathering, next);
        let refresh = core::mem::take(&mut self.refresh);
        self.asked.insert(id, ReadBatch { round: self.last, refresh, reads });
        id
    }

    /// The protocol answered: serve these when `index` is applied.
    pub(crate) fn on_read_at(&mut self, id: RequestId, index: Index) {
        let Some(mut batch) = self.asked.remove(&id) else { return };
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

    /// Queues the reads of a rejected request again. Reads are safe to retry. Returns whether it had any.
    pub(crate) fn on_refused(&mut self, id: RequestId) -> bool {
        let Some(batch) = self.asked.remove(&id) else { return false };
        let had_reads = !batch.reads.is_empty();
        self.refresh |= batch.refresh;
        self.gathering.extend(batch.reads);
        had_reads
    }

    /// How many unanswered requests with reads have become slow since the last call. Reads that wait for a leader count as
    /// one request in each such period.
    pub(crate) fn count_slow(&mut self, now: Time) -> u64 {
        let newer = self.asked.range(RequestId(self.last_slow + 1)..).map(|(_, batch)| batch);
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

    /// The reads that a state at `applied` may serve.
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
        for ReadBatch { reads, .. } in self.asked.values_mut().chain(self.waiting.values_mut()) {
            taken.extend(reads.extract_if(.., wanted));
        }
        self.waiting.retain(|_, batch| batch.is_needed());
        taken
    }

    /// Drops the reads of these requests.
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
        assert_eq!(reads.confirmed(), None, "the index is known, and not applied");
        assert_eq!(reads.ready(Time(9), Index(5)), [read(1), read(2)]);
        assert_eq!(reads.confirmed(), Some(Round { number: 1, requested: Time(7) }));
    }

    #[test]
    fn a_rejected_read_index_request_is_retried_with_a_new_id() {
        let mut reads = Reads::default();
        reads.gather(read(1));
        let rejected = reads.start_batch(Time(7));
        assert!(reads.on_refused(rejected));
        let again = reads.start_batch(Time(7));
        assert_ne!(rejected, again);
        reads.on_read_at(rejected, Index(1));
        assert_eq!(
            reads.ready(Time(9), Index(9)),
            [],
            "the late answer is to a question of the past"
        );
        reads.on_read_at(again, Index(2));
        assert_eq!(reads.ready(Time(9), Index(9)), [read(1)]);
    }

    #[test]
    fn a_refresh_is_repeated_until_it_confirms_the_state() {
        let mut reads = Reads::default();
        reads.refresh();
        let refused = reads.start_batch(Time(7));
        assert!(!reads.on_refused(refused));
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
        assert_eq!(counts, [0, 0, 1, 0], "without a leader nothing is sent");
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
