//! Tracks a leadership transfer, for all protocols.

use crate::contract::Timing;
use base::{Index, NodeId, Time, sometimes};
use core::time::Duration;

/// A follower with more replication lag is not a valid target, because proposals are blocked during a transfer.
const LAG_MAX: Duration = Duration::from_secs(5);

/// A leadership transfer in progress.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// When the transfer is abandoned.
    pub(crate) deadline: Time,
    /// Whether the target was asked to campaign since the last tick.
    pub(crate) notified: bool,
}

/// The time until a leader's entry is durable on a follower, including link, disk and backlog. Samples one entry at a
/// time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Lag {
    /// The sampled index, and when the leader had it.
    since: Option<(Index, Time)>,
    /// How long the last complete sample took.
    took: Option<Duration>,
    /// The entry before took longer than `LAG_MAX`, and the follower has not caught up since.
    trails: bool,
}

impl Lag {
    /// Nothing was written yet.
    pub(crate) const NONE: Self = Self { since: None, took: None, trails: false };

    /// The leader has entries up to `last`, and the follower has confirmed those up to `matched`.
    pub(crate) fn sample(&mut self, now: Time, last: Index, matched: Index) {
        if let Some((_, at)) = self.since.take_if(|(index, _)| *index <= matched) {
            self.took = Some(now.since(at));
            self.trails = now.since(at) > LAG_MAX && matched < last;
        }
        if self.since.is_none() && matched < last {
            self.since = Some((last, now));
        }
    }

    /// Whether entries take longer than `LAG_MAX` to reach its disk.
    pub(crate) fn is_behind(self, now: Time) -> bool {
        self.trails || self.since.is_some_and(|(_, at)| now.since(at) > LAG_MAX)
    }

    /// The longer of the last sample and the one in progress.
    fn known(self, now: Time) -> Duration {
        let already = self.since.map(|(_, at)| now.since(at));
        already.max(self.took).unwrap_or_default()
    }

    /// Whether the follower has completed a sample, and neither that nor the next one has taken longer than `limit`.
    /// The samples are the rounds in which a new server catches up (Ongaro's dissertation, 4.2.1).
    pub(crate) fn is_within(self, now: Time, limit: Duration) -> bool {
        self.took.is_some() && self.known(now) <= limit
    }

    /// Whether it is worth waiting for this follower.
    pub(crate) fn is_short(self, now: Time) -> bool {
        self.known(now) <= LAG_MAX
    }
}

impl Transfer {
    /// Before `to` campaigns, it must persist its pending writes, the missing entries and its promise. A leader that
    /// gave up earlier would still be replaced, and would accept writes that its successor lacks.
    pub(crate) fn new(to: NodeId, now: Time, timing: Timing, lag: Lag) -> Self {
        let takes = lag.known(now) * 4;
        Self { to, deadline: now + timing.election + takes, notified: false }
    }

    /// Whether to ask `to` to campaign now, which requires its log to reach `last`. `matched` is `None` if it is
    /// unreachable or non-voting.
    pub(crate) fn is_due(&mut self, matched: Option<Index>, last: Index) -> bool {
        if self.notified {
            return false;
        }
        if matched.is_none() {
            self.cancel();
        }
        self.notified = matched == Some(last);
        self.notified
    }

    /// Cancels the transfer because `to` is unreachable or has become non-voting. Proposals resume in the next step.
    const fn cancel(&mut self) {
        self.deadline = Time::ZERO;
    }
}

/// Called at each tick, because the request to campaign may have been lost.
pub(crate) const fn retry_on_tick(transfer: &mut Option<Transfer>) {
    if let Some(transfer) = transfer {
        transfer.notified = false;
    }
}

/// Ends a transfer that has timed out, and returns whether it did.
pub(crate) fn give_up(transfer: &mut Option<Transfer>, now: Time) -> bool {
    let late = |transfer: &mut Transfer| transfer.deadline <= now;
    let over = transfer.take_if(late).is_some();
    if over {
        sometimes!(TransferAbandoned);
    }
    over
}
