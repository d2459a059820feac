//! Batches linearizable reads that wait for a read index, on leaders and followers of all protocols (Raft
//! dissertation, 6.4).
//!
//! A read needs a leadership confirmation round that started after it arrived; a follower requests one from its
//! leader. Rounds and requests are pipelined, and a response completes all earlier ones too. On a slow network no
//! read waits for an earlier round to end; on a fast one, reads that arrive during a round share the next.

use crate::contract::{InputResponse, Outbox, Refusal};
use crate::members::Members;
use crate::replica::peer_map::PeerMap;
use crate::replica::progress::Progress;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::limits::READS_WAITING_MAX;
use base::{Index, NodeId, RequestId, Time, invariant, mutant};
use core::time::Duration;

/// The minimum interval between overlapping rounds or requests. It exceeds the round trip of a fast network, so that
/// reads share rounds there.
const INTERVAL_MIN: Duration = Duration::from_millis(1);

/// On a slow network the interval is the age of the oldest batch divided by this. That keeps both the number of
/// batches in flight and the batching delay small.
const INTERVAL_DIVISOR: u32 = 16;

/// A request is resent after this many ticks without a response, with exponential backoff. Only networks that lose
/// single messages need this: `Input::Lost` reports connection losses, and slow links respond sooner.
const TICKS_SILENT: u32 = 16;

/// The origin of a read that waits for a read index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum ReadRequester {
    /// A read of this node.
    Local(RequestId),
    /// A follower, and the id of its request.
    Peer(NodeId, u64),
}

/// Reads that wait for the same response.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct IndexBatch<N, R> {
    name: N,
    began: Time,
    readers: Vec<R>,
}

/// The batches in flight, and the reads waiting for the next one.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct IndexBatches<N, R> {
    /// In the order in which they began.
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

    /// When the next batch of waiting reads may start, if there is one.
    fn due(&self) -> Option<Time> {
        let (oldest, newest) = match (self.running.front(), self.running.back()) {
            _ if self.waiting.is_empty() => return None,
            (Some(oldest), Some(newest)) => (oldest.began, newest.began),
            _ => return Some(Time::ZERO),
        };
        Some(newest + INTERVAL_MIN.max(newest.since(oldest) / INTERVAL_DIVISOR))
    }

    /// Starts the next batch if it is due. Calls `name` only then.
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

    /// Erases start times, arrival order and duplicates.
    fn timeless(&mut self) {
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

/// A leader's confirmation rounds. Round numbers are never reused.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Rounds {
    number: u64,
    /// Keyed by round number and read index.
    batches: IndexBatches<(u64, Index), ReadRequester>,
}

impl Rounds {
    /// The newest round.
    pub(crate) const fn newest(&self) -> u64 {
        self.number
    }

    /// Whether a round is in flight.
    pub(crate) fn any(&self) -> bool {
        !self.batches.running.is_empty()
    }

    /// When the next round may start, if reads are waiting.
    pub(crate) fn due(&self) -> Option<Time> {
        self.batches.due()
    }

    /// See `Protocol::timeless`.
    pub(crate) fn timeless(&mut self) {
        self.batches.timeless();
    }

    /// Queues a read for the next round, or rejects it if too many are waiting.
    pub(crate) fn wait(&mut self, reader: ReadRequester, out: &mut Outbox) {
        if self.batches.is_full() {
            return refuse(reader, Refusal::Busy, out);
        }
        self.batches.waiting.push(reader);
    }

    /// Starts a round with the read index `index`, if one is due. Returns whether it did.
    pub(crate) fn begin(&mut self, now: Time, index: Index) -> bool {
        let next = self.number + mutant!(ReadRoundReused, 1, u64::from(self.number == 0));
        let begun = self.batches.begin(now, || (next, index)).is_some();
        if begun {
            self.number = next;
        }
        begun
    }

    /// Completes the rounds that a quorum has confirmed, and calls `answer` for each of their reads.
    pub(crate) fn end_answered<T: AsRef<Progress>>(
        &mut self,
        members: &Members,
        followers: &PeerMap<T>,
        mut answer: impl FnMut(ReadRequester, Index),
    ) {
        if self.batches.running.is_empty() {
            return;
        }
        let own = self.number;
        let answered = |id| followers.get(&id).map_or(own, |it| it.as_ref().acks().round);
        let reached = members.reached(answered);
        while let Some((index, readers)) = self.end(reached) {
            readers.into_iter().for_each(|reader| answer(reader, index));
        }
    }

    /// Completes the oldest round if it is at most `reached`, the newest one that a quorum confirmed. Returns its
    /// read index and reads.
    fn end(&mut self, reached: u64) -> Option<(Index, Vec<ReadRequester>)> {
        let own = self.number;
        invariant!(I27, reached <= own, "round {reached} of {own}");
        let (number, index) = self.batches.running.front()?.name;
        let over = number <= reached;
        let batch = if over { self.batches.running.pop_front() } else { None };
        batch.map(|batch| (index, batch.readers))
    }

    /// Rejects all reads because the leadership has ended.
    pub(crate) fn refuse(&mut self, leader: Option<NodeId>, out: &mut Outbox) {
        self.batches.drain().for_each(|reader| refuse(reader, Refusal::NotLeader(leader), out));
    }
}

/// A follower's read index requests to its leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ReadRequests {
    batches: IndexBatches<u64, RequestId>,
    /// Ticks spent waiting since the last response.
    silent: u32,
}

impl ReadRequests {
    /// When the next request may be sent, if reads are waiting.
    pub(crate) fn due(&self) -> Option<Time> {
        self.batches.due()
    }

    /// See `Protocol::timeless`.
    pub(crate) fn timeless(&mut self) {
        self.batches.timeless();
    }

    /// Queues a local read for the next request, or rejects it if too many are waiting.
    pub(crate) fn wait(&mut self, id: RequestId, out: &mut Outbox) {
        if self.batches.is_full() {
            return refuse(ReadRequester::Local(id), Refusal::Busy, out);
        }
        self.batches.waiting.push(id);
    }

    /// Starts the next request if it is due. Calls `name` only then.
    pub(crate) fn next(&mut self, now: Time, name: impl FnOnce() -> u64) -> Option<u64> {
        self.batches.begin(now, name).copied()
    }

    /// The newest request in flight. Its response completes all others, so only this one is resent after a loss, with
    /// the same id.
    pub(crate) fn newest(&self) -> Option<u64> {
        self.batches.running.back().map(|batch| batch.name)
    }

    /// Handles a tick and returns the request to resend, if any.
    pub(crate) fn on_tick(&mut self) -> Option<u64> {
        let newest = self.newest();
        self.silent = if newest.is_some() { self.silent.saturating_add(1) } else { 0 };
        newest.filter(|_| self.silent >= TICKS_SILENT && self.silent.is_power_of_two())
    }

    /// Completes the request `ctx`, if it is pending, and all earlier ones.
    pub(crate) fn answer(&mut self, ctx: u64, index: Index, out: &mut Outbox) {
        let running = &mut self.batches.running;
        let Some(at) = running.iter().position(|batch| batch.name == ctx) else {
            return out.drop_message("no such question is open");
        };
        self.silent = 0;
        let ids = running.drain(..=at).flat_map(|batch| batch.readers);
        out.responses.extend(ids.map(|id| InputResponse::ReadAt { id, index }));
    }

    /// Rejects all reads because the leader is gone.
    pub(crate) fn refuse(&mut self, leader: Option<NodeId>, out: &mut Outbox) {
        let why = Refusal::NotLeader(leader);
        self.batches.drain().for_each(|id| refuse(ReadRequester::Local(id), why, out));
    }
}

/// Whether a read at the leader `me` needs no round. A requesting `follower` had supported no other leader when it
/// sent the request, which counts as confirming a round that started then.
pub(crate) fn needs_no_round(members: &Members, me: NodeId, follower: Option<NodeId>) -> bool {
    members.are_enough(|id| id == me || Some(id) == follower)
}

/// A follower gets no error: it retries, or learns of the next leader.
pub(crate) fn refuse(reader: ReadRequester, why: Refusal, out: &mut Outbox) {
    if let ReadRequester::Local(id) = reader {
        out.responses.push(InputResponse::Error { id, why });
    }
}
