//! Batches the linearizable reads of one group. The reads of a turn share one read index request, then wait until
//! that index is applied.

use crate::peer::wire::CallId;
use crate::request::StateQuery;
use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{Index, NodeId, RequestId, Time};

/// The origin of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadOrigin {
    /// A client of this node.
    Client(RequestId),
    /// A serializable read from a local client. It waits because the state may be older than what this node served
    /// before its restart.
    Weak(RequestId),
    /// This replica itself, to confirm that its state is current.
    Replica,
    /// A peer's client, authorized at this auth revision.
    Peer(NodeId, CallId, u64),
}

/// A pending read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PendingRead {
    pub(crate) origin: ReadOrigin,
    pub(crate) query: StateQuery,
}

/// The linearizable reads of one group.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    gathering: Vec<PendingRead>,
    /// Batches that wait for a read index, by request id. The protocol eventually answers or rejects each. Ids are
    /// never reused, so a stale response cannot match a new request (etcd issue 20418).
    asked: BTreeMap<RequestId, ReadBatch>,
    /// Reads that may be served once the state has applied an index.
    waiting: BTreeMap<Index, ReadBatch>,
    last_question: u64,
    confirmed: Option<Time>,
}

/// Reads that share a read index.
#[derive(Debug)]
struct ReadBatch {
    /// When the index was requested, by the node's clock.
    requested: Time,
    reads: Vec<PendingRead>,
}

impl Reads {
    /// Adds a read to this turn's batch.
    pub(crate) fn gather(&mut self, read: PendingRead) {
        self.gathering.push(read);
    }

    /// Whether any read needs a read index request.
    pub(crate) const fn any_gathered(&self) -> bool {
        !self.gathering.is_empty()
    }

    /// Whether any read is pending.
    pub(crate) fn any(&self) -> bool {
        !(self.gathering.is_empty() && self.asked.is_empty() && self.waiting.is_empty())
    }

    /// The state contains everything that was committed before this time of the node's clock: a read index
    /// that was requested then has been applied. `None` until the first one is.
    pub(crate) const fn confirmed(&self) -> Option<Time> {
        self.confirmed
    }

    /// Closes the current batch and returns the id of its read index request.
    pub(crate) fn start_batch(&mut self, now: Time) -> RequestId {
        self.last_question += 1;
        let question = RequestId(self.last_question);
        // The next turn has about as many.
        let next = Vec::with_capacity(self.gathering.len());
        let reads = core::mem::replace(&mut self.gathering, next);
        self.asked.insert(question, ReadBatch { requested: now, reads });
        question
    }

    /// The protocol answered: serve these when `index` is applied.
    pub(crate) fn on_read_at(&mut self, question: RequestId, index: Index) {
        if let Some(batch) = self.asked.remove(&question) {
            let index = base::mutant!(ReadNotApplied, index, Index::ZERO);
            match self.waiting.entry(index) {
                Entry::Vacant(entry) => _ = entry.insert(batch),
                Entry::Occupied(entry) => {
                    let earlier = entry.into_mut();
                    earlier.requested = earlier.requested.max(batch.requested);
                    earlier.reads.extend(batch.reads);
                }
            }
        }
    }

    /// Queues the reads of a rejected request again. Reads are safe to retry.
    pub(crate) fn on_refused(&mut self, question: RequestId) {
        if let Some(batch) = self.asked.remove(&question) {
            self.gathering.extend(batch.reads);
        }
    }

    /// The reads that a state at `applied` may serve.
    pub(crate) fn ready(&mut self, applied: Index) -> Vec<PendingRead> {
        if self.waiting.first_key_value().is_none_or(|(index, _)| *index > applied) {
            return Vec::new();
        }
        let later = self.waiting.split_off(&applied.next());
        let mut ready = core::mem::replace(&mut self.waiting, later).into_values().map(|batch| {
            self.confirmed = self.confirmed.max(Some(batch.requested));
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
        taken
    }

    /// Drops the reads of these requests.
    pub(crate) fn forget(&mut self, requests: &BTreeSet<RequestId>) {
        let keep = |read: &PendingRead| match read.origin {
            ReadOrigin::Client(id) | ReadOrigin::Weak(id) => !requests.contains(&id),
            ReadOrigin::Replica | ReadOrigin::Peer(..) => true,
        };
        self.gathering.retain(keep);
        self.asked.values_mut().for_each(|batch| batch.reads.retain(keep));
        self.waiting.retain(|_, ReadBatch { reads, .. }| {
            reads.retain(keep);
            !reads.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(id: u64) -> PendingRead {
        PendingRead { origin: ReadOrigin::Client(RequestId(id)), query: StateQuery::Members }
    }

    #[test]
    fn reads_of_one_turn_share_a_question_and_wait_for_its_index() {
        let mut reads = Reads::default();
        reads.gather(read(1));
        reads.gather(read(2));
        let question = reads.start_batch(Time(7));
        assert!(!reads.any_gathered());
        reads.on_read_at(question, Index(5));
        assert_eq!(reads.ready(Index(4)), []);
        assert_eq!(reads.confirmed(), None, "the index is known, and not applied");
        assert_eq!(reads.ready(Index(5)), [read(1), read(2)]);
        assert_eq!(reads.confirmed(), Some(Time(7)));
    }

    #[test]
    fn a_refused_question_is_asked_again_under_another_name() {
        let mut reads = Reads::default();
        reads.gather(read(1));
        let rejected = reads.start_batch(Time(7));
        reads.on_refused(rejected);
        let again = reads.start_batch(Time(7));
        assert_ne!(rejected, again);
        reads.on_read_at(rejected, Index(1));
        assert_eq!(reads.ready(Index(9)), [], "the late answer is to a question of the past");
        reads.on_read_at(again, Index(2));
        assert_eq!(reads.ready(Index(9)), [read(1)]);
    }

    #[test]
    fn weak_reads_are_taken_out_wherever_they_wait() {
        let weak = |id| PendingRead { origin: ReadOrigin::Weak(RequestId(id)), ..read(id) };
        let mut reads = Reads::default();
        for id in 1..4 {
            reads.gather(read(10 * id));
            reads.gather(weak(id));
            if id < 3 {
                let question = reads.start_batch(Time(7));
                (id < 2).then(|| reads.on_read_at(question, Index(5)));
            }
        }
        let is_weak = |read: &PendingRead| matches!(read.origin, ReadOrigin::Weak(_));
        let mut taken = reads.take(is_weak);
        taken.sort_by_key(|read| match read.origin {
            ReadOrigin::Weak(RequestId(id)) => id,
            _ => 0,
        });
        assert_eq!(taken, [weak(1), weak(2), weak(3)]);
        assert_eq!(reads.ready(Index(5)), [read(10)]);
        assert!(reads.take(is_weak).is_empty() && reads.any_gathered());
    }

    #[test]
    fn what_is_forgotten_is_never_served() {
        let mut reads = Reads::default();
        reads.gather(read(1));
        let question = reads.start_batch(Time(7));
        reads.forget(&BTreeSet::from([RequestId(1)]));
        reads.on_read_at(question, Index(1));
        assert_eq!(reads.ready(Index(1)), []);
    }
}
