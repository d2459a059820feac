//! A leadership that is handed over while the leader lives, in every protocol.

use crate::contract::Timing;
use base::{Index, NodeId, Time, mutant, sometimes};
use core::time::Duration;

/// Whose disk takes longer than this for a few entries is no heir: nothing is proposed meanwhile.
const LAG_MAX: Duration = Duration::from_secs(5);

/// A leadership that is being handed over.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// When it has come to nothing.
    pub(crate) deadline: Time,
    /// Whether the follower was told to stand since the last tick.
    pub(crate) told: bool,
}

/// How long a follower takes until its disk has what the leader has: its link and its disk, as they
/// are, and what it lacks. One entry at a time is looked at.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Lag {
    /// The entry, and when the leader had it.
    since: Option<(Index, Time)>,
    took: Duration,
    /// The entry before took longer than `LAG_MAX`, and the follower has not caught up since.
    trails: bool,
}

impl Lag {
    /// Nothing was written yet.
    pub(crate) const NONE: Self = Self { since: None, took: Duration::ZERO, trails: false };

    /// The leader has entries up to `last`, and the follower has confirmed those up to `matched`.
    pub(crate) fn look(&mut self, now: Time, last: Index, matched: Index) {
        if let Some((_, at)) = self.since.take_if(|(index, _)| *index <= matched) {
            self.took = now.since(at);
            self.trails = self.took > LAG_MAX && matched < last;
        }
        if self.since.is_none() && matched < last {
            self.since = Some((last, now));
        }
    }

    /// Whether entries take longer than `LAG_MAX` to reach its disk.
    pub(crate) fn is_behind(self, now: Time) -> bool {
        self.trails || self.since.is_some_and(|(_, at)| now.since(at) > LAG_MAX)
    }

    /// How long it took last, or takes already.
    fn known(self, now: Time) -> Duration {
        let already = self.since.map(|(_, at)| now.since(at));
        already.unwrap_or_default().max(self.took)
    }

    /// Whether it is worth waiting for this follower.
    pub(crate) fn is_short(self, now: Time) -> bool {
        self.known(now) <= LAG_MAX
    }
}

impl Transfer {
    /// Until `to` stands, its disk writes what is under way, then what it lacks, and then its
    /// promise: whoever gave up before would be replaced all the same, and take writes that the
    /// next leader does not have.
    pub(crate) fn new(to: NodeId, now: Time, timing: Timing, lag: Lag) -> Self {
        let takes = mutant!(TransferUnmeasured, lag.known(now) * 4, Duration::ZERO);
        Self { to, deadline: now + timing.election + takes, told: false }
    }

    /// Whether `to` is to be told now that it should stand: once it has the log up to `last`. It has
    /// it up to `matched`; nothing if it is gone or keeps no promises.
    pub(crate) fn is_due(&mut self, matched: Option<Index>, last: Index) -> bool {
        if self.told {
            return false;
        }
        if matched.is_none() {
            self.call_off();
        }
        self.told = matched == Some(last);
        self.told
    }

    /// `to` will not stand: it is gone, or has lost its promises since. Proposals are taken again
    /// in the next step.
    const fn call_off(&mut self) {
        self.deadline = Time::ZERO;
    }
}

/// A tick: who was told to stand may not have heard it.
pub(crate) const fn again(transfer: &mut Option<Transfer>) {
    if let Some(transfer) = transfer {
        transfer.told = false;
    }
}

/// Whether a transfer has just come to nothing.
pub(crate) fn give_up(transfer: &mut Option<Transfer>, now: Time) -> bool {
    let late = |transfer: &mut Transfer| mutant!(TransferForEver, transfer.deadline <= now, false);
    let over = transfer.take_if(late).is_some();
    if over {
        sometimes!(TransferAbandoned);
    }
    over
}
