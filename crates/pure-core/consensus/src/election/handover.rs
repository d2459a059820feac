//! Tracks leadership transfers, and the replication lag that determines whether a follower is a
//! suitable transferee.

use crate::contract::Timing;
use base::{Index, NodeId, Time, sometimes};
use core::time::Duration;

/// The maximum replication lag of a transferee. Proposals are blocked while the transferee catches
/// up, so the wait must be short.
const LAG_MAX: Duration = Duration::from_secs(5);

/// A leadership transfer in progress.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// The time at which the transfer is abandoned.
    pub(crate) deadline: Time,
    /// True if the transferee has been told to campaign since the last tick.
    pub(crate) notified: bool,
}

/// Measures a follower's replication lag: the time from when the leader appends an entry until it
/// is durable on the follower. This includes network, disk and queuing delays. One entry is sampled
/// at a time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Lag {
    /// The index being sampled, and the time when the sample started.
    since: Option<(Index, Time)>,
    /// The duration of the last completed sample.
    took: Option<Duration>,
    /// True if the last sample exceeded `LAG_MAX` and the follower had still not caught up when it
    /// completed.
    trails: bool,
}

impl Lag {
    /// The initial state, with no samples.
    pub(crate) const NONE: Self = Self { since: None, took: None, trails: false };

    /// Updates the measurement, given the leader's last index and the follower's match index.
    pub(crate) fn sample(&mut self, now: Time, last: Index, matched: Index) {
        if let Some((_, at)) = self.since.take_if(|(index, _)| *index <= matched) {
            self.took = Some(now.since(at));
            self.trails = now.since(at) > LAG_MAX && matched < last;
        }
        if self.since.is_none() && matched < last {
            self.since = Some((last, now));
        }
    }

    /// Returns true if entries take longer than `LAG_MAX` to become durable on the follower.
    pub(crate) fn is_behind(self, now: Time) -> bool {
        self.trails || self.since.is_some_and(|(_, at)| now.since(at) > LAG_MAX)
    }

    /// Returns the duration of the last sample or the age of the current one, whichever is longer.
    fn known(self, now: Time) -> Duration {
        let already = self.since.map(|(_, at)| now.since(at));
        already.max(self.took).unwrap_or_default()
    }

    /// Returns true if the follower has completed a sample, and neither that sample nor the current
    /// one exceeds `limit`. The samples correspond to the catch-up rounds for new servers in
    /// Ongaro's dissertation, 4.2.1.
    pub(crate) fn is_within(self, now: Time, limit: Duration) -> bool {
        self.took.is_some() && self.known(now) <= limit
    }

    /// Returns true if the lag is low enough for a leadership transfer.
    pub(crate) fn is_short(self, now: Time) -> bool {
        self.known(now) <= LAG_MAX
    }
}

impl Transfer {
    /// Starts a transfer, with a deadline that allows for the transferee's lag.
    ///
    /// The transferee must sync its pending writes, its missing entries and its promise before it
    /// can campaign. If the leader gave up sooner, it would resume accepting writes and then be
    /// replaced anyway, by a successor that does not have those writes.
    pub(crate) fn new(to: NodeId, now: Time, timing: Timing, lag: Lag) -> Self {
        let takes = lag.known(now) * 4;
        Self { to, deadline: now + timing.election + takes, notified: false }
    }

    /// Returns true if the transferee should be told to campaign now, which requires its log to
    /// have reached `last`. `matched` is `None` if the transferee is unreachable or non-voting, in
    /// which case the transfer is cancelled.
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

    /// Cancels the transfer by expiring its deadline. Proposals resume on the next timeout.
    const fn cancel(&mut self) {
        self.deadline = Time::ZERO;
    }
}

/// Allows the request to campaign to be sent again, in case it was lost. Called on every tick.
pub(crate) const fn retry_on_tick(transfer: &mut Option<Transfer>) {
    if let Some(transfer) = transfer {
        transfer.notified = false;
    }
}

/// Abandons the transfer if it has timed out. Returns true if it was abandoned.
pub(crate) fn give_up(transfer: &mut Option<Transfer>, now: Time) -> bool {
    let late = |transfer: &mut Transfer| transfer.deadline <= now;
    let over = transfer.take_if(late).is_some();
    if over {
        sometimes!(TransferAbandoned);
    }
    over
}
