//! Quiesces idle groups: they have no ticks and no timers, and so cost nothing.
//!
//! ```text
//!   leader    ..tick..tick..idle..idle--quiesces                   wakes: a write
//!                            \  /  \  /    \                         \
//!   follower  ...............idle..idle.....quiesces                  wakes
//!             |---------------------|
//!              an election timeout without activity
//! ```
//!
//! A replica is *idle* when its whole log is committed and applied and no request is pending. It reports that in its
//! heartbeats. When all members are idle at the same ballot and log position, the leader announces quiescence and
//! stops ticking, and idle followers do the same. A write wakes a replica, and so does a heartbeat from an awake
//! one, so the group wakes together.
//!
//! Failure detection is not delayed. Node heartbeats continue, and when a node falls silent, all groups with that
//! member wake. A quiescent group's clock is paused. On waking it advances only by the leader's silence, so the
//! protocol does not notice the pause.

use crate::peer::heartbeat::Activity;
use alloc::vec::Vec;
use base::{Ballot, NodeId, Time};
use consensus::entry::Place;
use core::time::Duration;

/// A replica wakes after this long for time-based work, mainly to discard old history.
pub(crate) const QUIESCENCE_MAX: Duration = Duration::from_secs(60);

/// The current ballot and the position of the last log entry.
pub(crate) type IdlePosition = (Ballot, Place);

/// The quiescence state and clock of one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quiescence {
    /// The total time for which the group's clock was paused.
    paused: Duration,
    /// When it quiesced, on the node's clock.
    since: Option<Time>,
    /// The position at which it became idle, and the time on the group's clock.
    idle_at: Option<(IdlePosition, Time)>,
    /// The idle peers, their positions, and the times of their reports on the group's clock.
    others: Vec<(NodeId, IdlePosition, Time)>,
    /// It will quiesce at the end of the turn.
    idle: bool,
}

impl Quiescence {
    /// Converts node time to group time.
    pub(crate) fn group_time(&self, now: Time) -> Time {
        let now = self.since.unwrap_or(now);
        Time(now.0.saturating_sub(u64::try_from(self.paused.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Converts group time to node time.
    pub(crate) fn node_time(&self, group_time: Time) -> Time {
        group_time + self.paused
    }

    /// Records the idle position, or `None` if busy. Returns whether the replica has been idle there for `patience`.
    pub(crate) fn note(
        &mut self,
        group_time: Time,
        position: Option<IdlePosition>,
        patience: Duration,
    ) -> bool {
        self.idle_at = match (self.idle_at, position) {
            (Some((at, since)), Some(position)) if at == position => Some((position, since)),
            (_, position) => position.map(|position| (position, group_time)),
        };
        self.idle_at.is_some_and(|(_, since)| since + patience <= group_time)
    }

    /// Records the activity that a peer reports.
    pub(crate) fn on_activity(
        &mut self,
        group_time: Time,
        from: NodeId,
        activity: Activity,
        position: IdlePosition,
    ) {
        self.others.retain(|(id, ..)| *id != from);
        if activity != Activity::Awake {
            self.others.push((from, position, group_time));
        }
    }

    /// Whether a peer recently reported being idle at this position.
    pub(crate) fn has_heard(
        &self,
        group_time: Time,
        from: NodeId,
        position: IdlePosition,
        heartbeat_ttl: Duration,
    ) -> bool {
        self.others.iter().any(|(id, at, heard)| {
            (*id, *at) == (from, position) && group_time.since(*heard) < heartbeat_ttl
        })
    }

    /// Quiesces at the end of the turn, unless work arrives first.
    pub(crate) const fn schedule(&mut self) {
        self.idle = true;
    }

    /// Whether the replica is quiescent.
    pub(crate) const fn has_begun(&self) -> bool {
        self.since.is_some()
    }

    /// Whether quiescence is scheduled.
    pub(crate) const fn is_idle(&self) -> bool {
        self.idle
    }

    /// Quiesces at the end of a turn if scheduled and still idle, and returns whether it did. `now` is node time.
    pub(crate) fn maybe_begin(&mut self, now: Time, position: Option<IdlePosition>) -> bool {
        let still_idle = position.is_some() && self.idle_at.map(|(at, _)| at) == position;
        let is_quiescent = core::mem::take(&mut self.idle) && still_idle;
        if is_quiescent {
            self.begin(now);
        }
        is_quiescent
    }

    /// Pauses the group's clock, unless it is paused.
    pub(crate) fn begin(&mut self, now: Time) {
        self.since.get_or_insert(now);
    }

    /// Wakes the replica. The group's clock advances only by the silence of the leader, which was last `heard` at the
    /// given time.
    pub(crate) fn wake(&mut self, now: Time, heard: Option<Time>) {
        let Some(since) = self.since.take() else { return };
        let silent = heard.map_or(Duration::ZERO, |heard| now.since(heard.max(since)));
        self.paused += now.since(since).saturating_sub(silent);
        self.idle_at = None;
        self.idle = false;
        self.others.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Index;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u32) -> Time {
        Time::ZERO + SECOND * seconds
    }

    fn position(index: u64) -> IdlePosition {
        let ballot = Ballot::new(1, NodeId(1));
        (ballot, Place { ballot, index: Index(index) })
    }

    /// A replica that quiesced at time 5.
    fn quiescent() -> Quiescence {
        let mut rest = Quiescence::default();
        assert!(!rest.note(at(3), Some(position(7)), SECOND));
        assert!(rest.note(at(4), Some(position(7)), SECOND));
        rest.schedule();
        assert!(rest.maybe_begin(at(5), Some(position(7))));
        rest
    }

    #[test]
    fn quiescence_stops_the_group_clock_except_for_leader_silence() {
        let mut rest = quiescent();
        assert_eq!(rest.group_time(at(60)), at(5));
        rest.wake(at(60), Some(at(58)));
        assert_eq!(rest.group_time(at(60)), at(7), "two seconds of silence");
        assert_eq!(rest.node_time(at(7)), at(60));
        rest.wake(at(61), None);
        assert_eq!(rest.group_time(at(61)), at(8), "it was awake");
        let mut leads = quiescent();
        leads.wake(at(60), None);
        assert_eq!(leads.group_time(at(61)), at(6));
    }

    #[test]
    fn any_activity_restarts_the_idle_period_before_quiescence() {
        let mut rest = Quiescence::default();
        assert!(!rest.note(at(1), Some(position(7)), SECOND));
        assert!(!rest.note(at(2), Some(position(8)), SECOND), "one entry more");
        assert!(!rest.note(at(3), None, SECOND), "somebody waits");
        assert!(!rest.note(at(4), Some(position(8)), SECOND));
        assert!(rest.note(at(5), Some(position(8)), SECOND));
        rest.schedule();
        assert!(!rest.maybe_begin(at(5), Some(position(9))), "a write came in the same turn");
        assert!(!rest.maybe_begin(at(5), Some(position(8))), "that was to be then, not now");
    }

    #[test]
    fn a_peer_idle_report_holds_for_one_position_until_it_expires_or_the_peer_wakes() {
        let mut rest = Quiescence::default();
        let heard = |rest: &Quiescence, group_time, index| {
            rest.has_heard(group_time, NodeId(2), position(index), SECOND)
        };
        rest.on_activity(at(1), NodeId(2), Activity::Idle, position(7));
        assert!(heard(&rest, at(1), 7) && !heard(&rest, at(1), 8) && !heard(&rest, at(2), 7));
        rest.on_activity(at(2), NodeId(2), Activity::Awake, position(7));
        assert!(!heard(&rest, at(2), 7));
    }
}
