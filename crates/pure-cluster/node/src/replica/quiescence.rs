//! Quiesces idle groups. A quiescent group has no ticks or timers, so a node can host many of them
//! cheaply.
//!
//! ```text
//! leader    ..tick..tick..idle..idle--quiesces          wakes on a write
//!                          \  /  \  /    \                \
//! follower  ...............idle..idle.....quiesces         wakes
//!           |---------------------|
//!            one election timeout without activity
//! ```
//!
//! A replica is *idle* when its entire log is committed and applied, and it has no pending
//! requests. It reports this in its heartbeats. When all members are idle at the same ballot and
//! log position, the leader announces quiescence and stops ticking, and the idle followers do the
//! same. A replica wakes up on a write or on a heartbeat from an awake replica, so the whole group
//! wakes together.
//!
//! Quiescence does not delay failure detection. Nodes keep exchanging heartbeats, and when a node
//! becomes unresponsive, all groups that include it wake up.
//!
//! Each replica has its own clock, called *group time*, which is paused while the replica is
//! quiescent. On waking, it advances only by the time for which the leader has been unresponsive,
//! so the protocol does not notice the pause. *Node time* is never paused.

use crate::peer::heartbeat::Activity;
use alloc::vec::Vec;
use base::{Ballot, NodeId, Time};
use consensus::entry::Place;
use core::time::Duration;

/// The maximum time for which a replica stays quiescent. It then wakes up for periodic work, mainly
/// history compaction.
pub(crate) const QUIESCENCE_MAX: Duration = Duration::from_secs(60);

/// The current ballot and the position of the last log entry.
pub(crate) type IdlePosition = (Ballot, Place);

/// The quiescence state and clock of one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quiescence {
    /// The total time for which the group's clock has been paused.
    paused: Duration,
    /// The node time at which the replica quiesced, or `None` if it is awake.
    since: Option<Time>,
    /// The position at which the replica became idle, and the group time at which it did so.
    idle_at: Option<(IdlePosition, Time)>,
    /// The idle peers, each with its position and the group time of its last report.
    others: Vec<(NodeId, IdlePosition, Time)>,
    /// True if the replica is scheduled to quiesce at the end of the turn.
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

    /// Records the idle position, or `None` if the replica is busy. Returns true if it has been
    /// idle at that position for at least `timeout`.
    pub(crate) fn note(
        &mut self,
        group_time: Time,
        position: Option<IdlePosition>,
        timeout: Duration,
    ) -> bool {
        self.idle_at = match (self.idle_at, position) {
            (Some((at, since)), Some(position)) if at == position => Some((position, since)),
            (_, position) => position.map(|position| (position, group_time)),
        };
        self.idle_at.is_some_and(|(_, since)| since + timeout <= group_time)
    }

    /// Records the activity that a peer reported in its heartbeat.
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

    /// Returns true if a peer recently reported being idle at this position.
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

    /// Schedules the replica to quiesce at the end of the turn, unless work arrives first.
    pub(crate) const fn schedule(&mut self) {
        self.idle = true;
    }

    /// Returns true if the replica is quiescent.
    pub(crate) const fn has_begun(&self) -> bool {
        self.since.is_some()
    }

    /// Returns true if the replica is scheduled to quiesce.
    pub(crate) const fn is_idle(&self) -> bool {
        self.idle
    }

    /// Quiesces the replica if it is scheduled to do so and is still idle. Returns true if it
    /// quiesced. `now` is in node time.
    pub(crate) fn maybe_begin(&mut self, now: Time, position: Option<IdlePosition>) -> bool {
        let still_idle = position.is_some() && self.idle_at.map(|(at, _)| at) == position;
        let is_quiescent = core::mem::take(&mut self.idle) && still_idle;
        if is_quiescent {
            self.begin(now);
        }
        is_quiescent
    }

    /// Pauses the group's clock. Does nothing if it is already paused.
    pub(crate) fn begin(&mut self, now: Time) {
        self.since.get_or_insert(now);
    }

    /// Wakes the replica. `heard` is the time of the leader's last heartbeat, and the group's clock
    /// advances only by the time since then.
    pub(crate) fn wake(&mut self, now: Time, heard: Option<Time>) {
        let Some(since) = self.since.take() else { return };
        let unresponsive = heard.map_or(Duration::ZERO, |heard| now.since(heard.max(since)));
        self.paused += now.since(since).saturating_sub(unresponsive);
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

    /// Returns a replica that quiesced at time 5.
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
        assert_eq!(rest.group_time(at(60)), at(7), "the leader was unresponsive for 2s");
        assert_eq!(rest.node_time(at(7)), at(60));
        rest.wake(at(61), None);
        assert_eq!(rest.group_time(at(61)), at(8), "waking twice has no effect");
        let mut leads = quiescent();
        leads.wake(at(60), None);
        assert_eq!(leads.group_time(at(61)), at(6));
    }

    #[test]
    fn any_activity_restarts_the_idle_period_before_quiescence() {
        let mut rest = Quiescence::default();
        assert!(!rest.note(at(1), Some(position(7)), SECOND));
        assert!(!rest.note(at(2), Some(position(8)), SECOND), "a new entry was appended");
        assert!(!rest.note(at(3), None, SECOND), "a request is pending");
        assert!(!rest.note(at(4), Some(position(8)), SECOND));
        assert!(rest.note(at(5), Some(position(8)), SECOND));
        rest.schedule();
        assert!(!rest.maybe_begin(at(5), Some(position(9))), "a write arrived in the same turn");
        assert!(
            !rest.maybe_begin(at(5), Some(position(8))),
            "the schedule only lasts for one turn"
        );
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
