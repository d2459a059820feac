//! Computes election backoff: how long a candidate waits before it retries, and how long others yield to it. The wait
//! starts when the promise is durable, since nothing is sent earlier. It doubles after each failure, because peers'
//! disks and links can be slower than any fixed estimate.

use crate::contract::{Outbox, Timing};
use base::prng::Prng;
use base::{Index, Lsn, NodeId, Time};
use core::time::Duration;

const DOUBLINGS_MAX: u32 = 3;

/// A candidate asks again every heartbeat or two, so this is the time of about two elections.
const REFUSALS_MAX: u8 = 16;

/// A longer sync means that the local disk hung or the process was suspended; it predicts nothing about the peers.
const SYNC_MAX: Duration = Duration::from_secs(5);

/// The election backoff state of a replica without a leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ElectionBackoff {
    /// The number of failed elections.
    failures: u32,
    /// When the pending promise was written, whether for this replica's own ballot or another's.
    written: Option<Time>,
    grace: Option<GracePeriod>,
    /// How often a candidate was refused because this replica has much more of the log.
    refusals: u8,
    /// Another replica is being elected, and a higher ballot would undo that.
    pub(crate) defers: bool,
    /// The last promise carries more entries than a narrow link delivers within an election timeout.
    pub(crate) is_promise_large: bool,
}

/// The time granted to another candidate to win.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct GracePeriod {
    to: NodeId,
    until: Time,
    /// Whether it has this replica's promise, rather than only its pre-vote.
    promised: bool,
    /// The first entry of the newest part of that promise.
    part: Index,
}

impl ElectionBackoff {
    /// Draws an election timeout, at random so that two candidates do not collide again.
    pub(crate) fn draw(self, timing: Timing, prng: &mut Prng) -> Duration {
        let least = timing.heartbeat * 2;
        let most = timing.election.max(timing.heartbeat * 3);
        prng.span(least, most) * (1 << self.failures)
    }

    /// The write of a promise has started.
    pub(crate) const fn on_written(&mut self, now: Time) {
        self.written = Some(now);
        self.is_promise_large = false;
    }

    /// Called when the promise is durable. Returns extra time for the peers' writes, estimated from this one.
    pub(crate) fn slack(&mut self, now: Time) -> Duration {
        let sync = self.written.take().map(|written| now.since(written));
        sync.filter(|sync| *sync <= SYNC_MAX).map_or(Duration::ZERO, |sync| sync * 2)
    }

    /// An election timed out without a leader.
    pub(crate) fn on_failure(&mut self) {
        self.failures = (self.failures + 1).min(DOUBLINGS_MAX);
    }

    /// A leader is known. The election is over, so a vote that is still being written no longer extends it.
    pub(crate) const fn on_leader(&mut self) {
        self.failures = 0;
        self.written = None;
        self.grace = None;
        self.refusals = 0;
    }

    /// Counts the refusal of a candidate that lacks much of this log. Returns false if there were too many: this
    /// replica has not won meanwhile, and may be unable to.
    pub(crate) const fn refuse_lagging(&mut self) -> bool {
        self.refusals = self.refusals.saturating_add(1);
        self.refusals <= REFUSALS_MAX
    }

    /// Yields to `to`, which got this replica's pre-vote, by not campaigning before `until`. Yields only once,
    /// because the others may not hear `to`. Returns whether it yielded.
    pub(crate) fn yield_to(&mut self, to: NodeId, until: Time) -> bool {
        let news = self.grace.is_none_or(|grace| grace.to != to);
        if news {
            self.grace = Some(GracePeriod { to, until, promised: false, part: Index::ZERO });
        }
        news
    }

    /// A promise to `to` is durable. If the others' promises are too, the result will be known soon.
    pub(crate) const fn on_promised(&mut self, to: NodeId, until: Time) {
        self.grace = Some(GracePeriod { to, until, promised: true, part: Index::ZERO });
    }

    /// Whether `to` requests a new part of the promise, so that its election is progressing and gets more time. A
    /// candidate that repeats a request may never receive that part.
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

    /// Ends the grace period of `to`: this replica was rejected, or the link to `to` closed.
    pub(crate) fn end_grace(&mut self, to: NodeId) -> bool {
        self.grace.take_if(|grace| grace.to == to).is_some()
    }

    /// Whether a candidate's grace period is running.
    pub(crate) fn is_yielding(self, now: Time) -> bool {
        self.grace.is_some_and(|grace| now < grace.until)
    }

    /// Whether to deny `from` a pre-vote, because another candidate has a promise and still has time to win.
    pub(crate) fn is_bound(self, now: Time, from: NodeId) -> bool {
        self.grace.is_some_and(|grace| grace.promised && grace.to != from && now < grace.until)
    }
}

/// Returns the match index that a follower reports, and the write that the response waits for. While its `promise` is
/// pending it acknowledges nothing, but responds immediately so that a new leader does not step down. Only the
/// response to the first message waits, so that the leader can continue from there.
pub(crate) fn confirm(promise: Lsn, durable: Lsn, matched: Index, out: &Outbox) -> (Index, Lsn) {
    let busy = promise > durable && out.writes.is_empty();
    if busy { (Index::ZERO, Lsn::ZERO) } else { (matched, promise) }
}
