//! Election backoff: how long a candidate waits before it retries, and how long other replicas give
//! it to win.
//!
//! The wait starts when the candidate's promise is durable, because no requests are sent before
//! then. It doubles after each failed election, because the peers' disks and links can be slower
//! than any fixed estimate.

use crate::contract::{Outbox, Timing};
use base::prng::Prng;
use base::{Index, Lsn, NodeId, Time};
use core::time::Duration;

const DOUBLINGS_MAX: u32 = 3;

/// How many times a lagging candidate is rejected before it is allowed to proceed. A candidate
/// retries every one or two heartbeats, so this covers about two elections.
const REJECTIONS_MAX: u8 = 16;

/// The longest sync that is used to estimate the peers' disk latency. A longer one indicates that
/// the local disk hung or the process was paused, which says nothing about the peers.
const SYNC_MAX: Duration = Duration::from_secs(5);

/// The election backoff state of a replica without a leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ElectionBackoff {
    /// The number of failed elections since a leader was last known, capped at `DOUBLINGS_MAX`.
    failures: u32,
    /// The time when the write of the pending promise started. The promise may be for this
    /// replica's own ballot or for another candidate's.
    written: Option<Time>,
    grace: Option<GracePeriod>,
    /// How many times this replica has rejected a candidate whose log is far behind its own.
    rejections: u8,
    /// True while another replica's election is in progress, which a higher ballot would disrupt.
    pub(crate) defers: bool,
    /// True if the last promise carries more entries than a slow link can deliver within an
    /// election timeout.
    pub(crate) is_promise_large: bool,
}

/// The time that this replica gives another candidate to win its election.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct GracePeriod {
    to: NodeId,
    until: Time,
    /// True if the candidate has this replica's promise, and not just its pre-vote.
    promised: bool,
    /// The first index of the most recently requested part of the promise (Multi-Paxos).
    part: Index,
}

impl ElectionBackoff {
    /// Returns a random retry timeout, so that two candidates are unlikely to collide again.
    pub(crate) fn draw(self, timing: Timing, prng: &mut Prng) -> Duration {
        let least = timing.heartbeat * 2;
        let most = timing.election.max(timing.heartbeat * 3);
        prng.span(least, most) * (1 << self.failures)
    }

    /// Records that the write of a promise has started.
    pub(crate) const fn on_written(&mut self, now: Time) {
        self.written = Some(now);
        self.is_promise_large = false;
    }

    /// Returns the extra time to allow for the peers' writes, estimated from how long the local
    /// promise took to sync. Call this when the promise becomes durable.
    pub(crate) fn slack(&mut self, now: Time) -> Duration {
        let sync = self.written.take().map(|written| now.since(written));
        sync.filter(|sync| *sync <= SYNC_MAX).map_or(Duration::ZERO, |sync| sync * 2)
    }

    /// Records that an election timed out without a winner.
    pub(crate) fn on_failure(&mut self) {
        self.failures = (self.failures + 1).min(DOUBLINGS_MAX);
    }

    /// Resets the backoff because a leader is known. A promise that is still being written no
    /// longer extends any deadline.
    pub(crate) const fn on_leader(&mut self) {
        self.failures = 0;
        self.written = None;
        self.grace = None;
        self.rejections = 0;
    }

    /// Counts a rejection of a candidate whose log is far behind, and returns true if the rejection
    /// should go ahead. Returns false after too many rejections, since this replica has not won in
    /// the meantime and may be unable to.
    pub(crate) const fn reject_lagging(&mut self) -> bool {
        self.rejections = self.rejections.saturating_add(1);
        self.rejections <= REJECTIONS_MAX
    }

    /// Starts a grace period for `to`, which received this replica's pre-vote, so that this replica
    /// does not campaign before `until`. Each candidate gets only one grace period in a row,
    /// because the other voters may be unable to reach it. Returns true if a new grace period
    /// started.
    pub(crate) fn yield_to(&mut self, to: NodeId, until: Time) -> bool {
        let news = self.grace.is_none_or(|grace| grace.to != to);
        if news {
            self.grace = Some(GracePeriod { to, until, promised: false, part: Index::ZERO });
        }
        news
    }

    /// Starts a grace period for `to` now that the promise to it is durable. The election should
    /// finish as soon as the other voters' promises are durable too.
    pub(crate) const fn on_promised(&mut self, to: NodeId, until: Time) {
        self.grace = Some(GracePeriod { to, until, promised: true, part: Index::ZERO });
    }

    /// Returns true if `to` is requesting a new part of the promise, which shows that its election
    /// is making progress and deserves more time. A repeated request does not count, because the
    /// candidate may never receive that part.
    pub(crate) fn is_new_part(&mut self, to: NodeId, part: Index) -> bool {
        let grace = self
            .grace
            .as_mut()
            .filter(|grace| grace.promised && grace.to == to && grace.part < part);
        grace.map(|grace| grace.part = part).is_some()
    }

    /// Extends the grace period.
    pub(crate) const fn extend_grace(&mut self, until: Time) {
        if let Some(grace) = &mut self.grace {
            grace.until = until;
        }
    }

    /// Ends the grace period for `to`, because a voter rejected it or its connection closed.
    /// Returns true if it had one.
    pub(crate) fn end_grace(&mut self, to: NodeId) -> bool {
        self.grace.take_if(|grace| grace.to == to).is_some()
    }

    /// Returns true if a candidate's grace period has not expired yet.
    pub(crate) fn is_yielding(self, now: Time) -> bool {
        self.grace.is_some_and(|grace| now < grace.until)
    }

    /// Returns true if `from` must be denied a pre-vote, because another candidate has this
    /// replica's promise and still has time to win.
    pub(crate) fn is_bound(self, now: Time, from: NodeId) -> bool {
        self.grace.is_some_and(|grace| grace.promised && grace.to != from && now < grace.until)
    }
}

/// Returns the match index for a follower's heartbeat response, and the LSN that the response must
/// wait for.
///
/// While its promise is still being written, the follower responds immediately so that a new leader
/// does not step down, but acknowledges no entries. The exception is the response to the message
/// that caused the promise. That response waits for the write, so that the leader learns where to
/// continue.
pub(crate) fn confirm(promise: Lsn, durable: Lsn, matched: Index, out: &Outbox) -> (Index, Lsn) {
    let busy = promise > durable && out.writes.is_empty();
    if busy { (Index::ZERO, Lsn::ZERO) } else { (matched, promise) }
}
