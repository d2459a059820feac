//! Batches linearizable reads while they wait for a read index (Ongaro's dissertation, 6.4). Used
//! by the leaders and followers of all protocols.
//!
//! A read must wait for a leadership confirmation round that started after the read arrived. The
//! leader runs these rounds with heartbeats, and a follower sends the leader a request.
//!
//! Rounds and requests are pipelined, and a response also completes all earlier ones. On a fast
//! network, the reads that arrive during one round share the next round. On a slow network, rounds
//! overlap, so that a read does not have to wait for an earlier round to finish.

use crate::contract::{InputResponse, Outbox, Rejection};
use crate::members::Members;
use crate::replica::peer_map::PeerMap;
use crate::replica::progress::Progress;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::limits::READS_WAITING_MAX;
use base::{Index, NodeId, RequestId, Time, invariant, mutant};
use core::time::Duration;

/// The minimum interval between the starts of overlapping rounds or requests. It is longer than a
/// round trip on a fast network, so reads are batched there.
const INTERVAL_MIN: Duration = Duration::from_millis(1);

/// On a slow network, the interval between batches is the age of the oldest batch divided by this
/// number. This limits both the number of batches in flight and the delay that batching adds.
const INTERVAL_DIVISOR: u32 = 16;

/// The number of ticks without a response after which a request is first resent. Later retries back
/// off exponentially. This is only needed on networks that drop individual messages, because
/// `Input::Lost` reports broken connections and even a slow link responds sooner.
const TICKS_UNRESPONSIVE: u32 = 16;

/// The origin of a read that is waiting for a read index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum ReadRequester {
    /// A read from the local node.
    Local(RequestId),
    /// A request from a follower, with its request ID.
    Peer(NodeId, u64),
}

/// A batch of reads that are waiting for the same response.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct IndexBatch<N, R> {
    name: N,
    began: Time,
    readers: Vec<R>,
}

/// The batches in flight, and the reads that are queued for the next batch.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct IndexBatches<N, R> {
    /// The batches in flight, oldest first.
    running: VecDeque<IndexBatch<N, R>>,
    waiting: Vec<R>,
}

impl<N, R> Default for IndexBatches<N, R> {
    fn default() -> Self {
        Self { running: VecDeque::new(), waiting: Vec::new() }
    }
}

impl<N, R: Ord> IndexBatches<N, R> {
    fn is_full(&self) -> bool {
        let running: usize = self.running.iter().map(|batch| batch.readers.len()).sum();
        running + self.waiting.len() >= READS_WAITING_MAX
    }

    /// Returns the earliest time at which the next batch may start, or `None` if no reads are
    /// queued.
    fn due(&self) -> Option<Time> {
        let (oldest, newest) = match (self.running.front(), self.running.back()) {
            _ if self.waiting.is_empty() => return None,
            (Some(oldest), Some(newest)) => (oldest.began, newest.began),
            _ => return Some(Time::ZERO),
        };
        Some(newest + INTERVAL_MIN.max(newest.since(oldest) / INTERVAL_DIVISOR))
    }

    /// Starts the next batch if it is due, and returns its name. `name` is only called if a batch
    /// starts.
    fn begin(&mut self, now: Time, name: impl FnOnce() -> N) -> Option<&N> {
        self.due().filter(|due| *due <= now)?;
        let name = name();
        let readers = core::mem::take(&mut self.waiting);
        self.running.push_back(IndexBatch { name, began: now, readers });
        self.running.back().map(|batch| &batch.name)
    }

    fn drain(&mut self) -> impl Iterator<Item = R> {
        let running = core::mem::take(&mut self.running).into_iter();
        running.flat_map(|batch| batch.readers).chain(core::mem::take(&mut self.waiting))
    }

    /// Normalizes start times, arrival order and duplicates. See `Protocol::normalize_timing`.
    fn normalize_timing(&mut self) {
        for batch in &mut self.running {
            batch.began = Time::ZERO;
        }
        let running = self.running.iter_mut().map(|batch| &mut batch.readers);
        for readers in running.chain([&mut self.waiting]) {
            readers.sort_unstable();
            readers.dedup();
        }
    }
}

/// The rounds in which a leader confirms that it is still the leader. Round numbers are never
/// reused.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Rounds {
    number: u64,
    /// The batches of reads, each named by its round number and read index.
    batches: IndexBatches<(u64, Index), ReadRequester>,
}

impl Rounds {
    /// Returns the number of the most recently started round.
    pub(crate) const fn newest(&self) -> u64 {
        self.number
    }

    /// Returns true if a round is in flight.
    pub(crate) fn any(&self) -> bool {
        !self.batches.running.is_empty()
    }

    /// Returns the earliest time at which the next round may start, or `None` if no reads are
    /// queued.
    pub(crate) fn due(&self) -> Option<Time> {
        self.batches.due()
    }

    /// See `Protocol::normalize_timing`.
    pub(crate) fn normalize_timing(&mut self) {
        self.batches.normalize_timing();
    }

    /// Queues a read for the next round, or rejects it if too many are waiting.
    pub(crate) fn wait(&mut self, reader: ReadRequester, out: &mut Outbox) {
        if self.batches.is_full() {
            return reject(reader, Rejection::Busy, out);
        }
        self.batches.waiting.push(reader);
    }

    /// Starts a round with the read index `index`, if one is due. Returns true if a round started.
    pub(crate) fn begin(&mut self, now: Time, index: Index) -> bool {
        let next = self.number + mutant!(ReadRoundReused, 1, u64::from(self.number == 0));
        let begun = self.batches.begin(now, || (next, index)).is_some();
        if begun {
            self.number = next;
        }
        begun
    }

    /// Completes the rounds that a quorum has confirmed, and calls `response` for each of their
    /// reads.
    pub(crate) fn end_responded<T: AsRef<Progress>>(
        &mut self,
        members: &Members,
        followers: &PeerMap<T>,
        mut respond: impl FnMut(ReadRequester, Index),
    ) {
        if self.batches.running.is_empty() {
            return;
        }
        let own = self.number;
        let responded = |id| followers.get(&id).map_or(own, |it| it.as_ref().acks().round);
        let reached = members.reached(responded);
        while let Some((index, readers)) = self.end(reached) {
            readers.into_iter().for_each(|reader| respond(reader, index));
        }
    }

    /// Completes the oldest round if its number is at most `reached`, the latest round that a
    /// quorum has confirmed. Returns the round's read index and its reads.
    fn end(&mut self, reached: u64) -> Option<(Index, Vec<ReadRequester>)> {
        let own = self.number;
        invariant!(
            I27,
            reached <= own,
            "round {reached} was confirmed, but only {own} have started"
        );
        let (number, index) = self.batches.running.front()?.name;
        let over = number <= reached;
        let batch = if over { self.batches.running.pop_front() } else { None };
        batch.map(|batch| (index, batch.readers))
    }

    /// Rejects all reads because the leadership has ended.
    pub(crate) fn reject(&mut self, leader: Option<NodeId>, out: &mut Outbox) {
        self.batches.drain().for_each(|reader| reject(reader, Rejection::NotLeader(leader), out));
    }
}

/// The read index requests that a follower has sent, or is about to send, to its leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ReadRequests {
    batches: IndexBatches<u64, RequestId>,
    /// The number of ticks spent waiting since the last response.
    unresponsive: u32,
}

impl ReadRequests {
    /// Returns the earliest time at which the next request may be sent, or `None` if no reads are
    /// queued.
    pub(crate) fn due(&self) -> Option<Time> {
        self.batches.due()
    }

    /// See `Protocol::normalize_timing`.
    pub(crate) fn normalize_timing(&mut self) {
        self.batches.normalize_timing();
    }

    /// Queues a local read for the next request, or rejects it if too many are waiting.
    pub(crate) fn wait(&mut self, id: RequestId, out: &mut Outbox) {
        if self.batches.is_full() {
            return reject(ReadRequester::Local(id), Rejection::Busy, out);
        }
        self.batches.waiting.push(id);
    }

    /// Starts the next request if it is due, and returns its ID. `name` is only called if a request
    /// starts.
    pub(crate) fn next(&mut self, now: Time, name: impl FnOnce() -> u64) -> Option<u64> {
        self.batches.begin(now, name).copied()
    }

    /// Returns the ID of the most recent request in flight. Its response also completes all earlier
    /// requests, so it is the only one that needs to be resent after a loss.
    pub(crate) fn newest(&self) -> Option<u64> {
        self.batches.running.back().map(|batch| batch.name)
    }

    /// Counts a tick, and returns the ID of the request to resend if a response is overdue.
    pub(crate) fn on_tick(&mut self) -> Option<u64> {
        let newest = self.newest();
        self.unresponsive = if newest.is_some() { self.unresponsive.saturating_add(1) } else { 0 };
        newest.filter(|_| {
            self.unresponsive >= TICKS_UNRESPONSIVE && self.unresponsive.is_power_of_two()
        })
    }

    /// Completes the request `ctx` and all earlier requests with the read index `index`.
    pub(crate) fn respond(&mut self, ctx: u64, index: Index, out: &mut Outbox) {
        let running = &mut self.batches.running;
        let Some(at) = running.iter().position(|batch| batch.name == ctx) else {
            return out.drop_message("unknown read request ID");
        };
        self.unresponsive = 0;
        let ids = running.drain(..=at).flat_map(|batch| batch.readers);
        out.responses.extend(ids.map(|id| InputResponse::ReadAt { id, index }));
    }

    /// Rejects all reads because the leader is gone.
    pub(crate) fn reject(&mut self, leader: Option<NodeId>, out: &mut Outbox) {
        let why = Rejection::NotLeader(leader);
        self.batches.drain().for_each(|id| reject(ReadRequester::Local(id), why, out));
    }
}

/// Returns true if the leader `me` can serve a read without a confirmation round, because it forms
/// a quorum by itself or together with the requesting `follower`. The follower had not supported
/// any other leader when it sent the request, so the request counts as its confirmation.
pub(crate) fn needs_no_round(members: &Members, me: NodeId, follower: Option<NodeId>) -> bool {
    members.is_quorum(|id| id == me || Some(id) == follower)
}

/// Rejects a read. Only local reads get an error response. A follower either retries its request or
/// learns about the new leader.
pub(crate) fn reject(reader: ReadRequester, why: Rejection, out: &mut Outbox) {
    if let ReadRequester::Local(id) = reader {
        out.responses.push(InputResponse::Error { id, why });
    }
}
