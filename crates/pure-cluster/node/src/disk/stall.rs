//! Detects stalled disks.
//!
//! A disk has stalled when a WAL operation or a large value read has been pending for several
//! election timeouts. There is no error, but the node cannot persist or read anything. It still
//! sends heartbeats, so its peers would consider it healthy. The node therefore reports the stall
//! in its heartbeats, and is then avoided when choosing leaders, voters and new replicas.
//!
//! An operation must be overdue on two consecutive ticks, so that a process pause is not mistaken
//! for a stall.

use crate::event::Note;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{NodeId, Time};
use consensus::members::Members;
use core::time::Duration;

/// The stall threshold, in election timeouts. A disk that is merely slow responds within one or
/// two, and elections can still succeed.
pub(crate) const STALL_ELECTIONS: u32 = 3;

/// The latency of the local disk, and the peers whose disks have stalled.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// The operation latency at which the disk counts as stalled.
    bound: Duration,
    /// The time at which the current operation started, or at which records started waiting for a
    /// new segment.
    begun: Option<Time>,
    /// The duration of the last completed operation.
    last: Option<Duration>,
    /// True if the current operation was overdue at the last tick.
    late: bool,
    /// The start of the current stall, if any.
    since: Option<Time>,
    /// The start time of the value read that was overdue at the last tick. `read_stall` is its
    /// duration once it counts as a stall.
    late_read: Option<Time>,
    read_stall: Option<Duration>,
    /// The peers that report a stalled disk.
    others: BTreeSet<NodeId>,
}

impl Stall {
    pub(crate) fn new(election: Duration) -> Self {
        Self { bound: election * STALL_ELECTIONS, ..Self::default() }
    }

    /// Returns how long the current operation has been pending.
    pub(crate) fn wait(&self, now: Time) -> Duration {
        self.begun.map_or(Duration::ZERO, |begun| now.since(begun))
    }

    /// Returns the duration of the last operation or of the current one, whichever is longer. If no
    /// operation has completed yet, `unknown` is used as the last duration.
    pub(crate) fn latency(&self, now: Time, unknown: Duration) -> Duration {
        self.wait(now).max(self.last.unwrap_or(unknown))
    }

    /// Returns true if the local disk has stalled.
    pub(crate) const fn is_stalled(&self) -> bool {
        self.since.is_some() || self.read_stall.is_some()
    }

    /// Returns the disk's latency if it has stalled, and `None` otherwise.
    pub(crate) fn stalled(&self, now: Time) -> Option<Duration> {
        self.since.map(|_| self.latency(now, Duration::ZERO)).max(self.read_stall)
    }

    /// Records the completion of the current operation.
    pub(crate) fn on_done(&mut self, now: Time) {
        self.last = Some(self.wait(now));
        self.begun = None;
    }

    /// Updates the timer at the end of a turn. `waits` is true if anything is waiting for the disk.
    /// Returns the duration of the stall if one has just ended. A stall continues for as long as
    /// every operation exceeds the threshold.
    pub(crate) fn end_turn(&mut self, now: Time, waits: bool) -> Option<Duration> {
        if waits {
            self.begun.get_or_insert(now);
        } else {
            self.begun = None;
        }
        let responses = !waits || self.last.is_none_or(|last| last < self.bound);
        let since = self.since.take_if(|_| responses)?;
        self.read_stall.is_none().then(|| now.since(since))
    }

    /// Drops unreachable peers and checks the local disk. If a new stall is detected, returns its
    /// duration so far. Detection takes two consecutive ticks, because after a process pause the
    /// first tick arrives before the disk's response.
    pub(crate) fn on_tick(
        &mut self,
        now: Time,
        is_reachable: impl Fn(NodeId) -> bool,
    ) -> Option<Duration> {
        self.others.retain(|node| is_reachable(*node));
        let wait = self.wait(now);
        let late = wait >= self.bound;
        let was_late = core::mem::replace(&mut self.late, late);
        if !(late && was_late) || self.since.is_some() {
            return None;
        }
        self.since = self.begun;
        self.last = Some(wait);
        Some(wait)
    }

    /// Checks for stalled value reads, given the start time of the oldest one. Returns a note if a
    /// stall has started or ended.
    pub(crate) fn on_read_tick(&mut self, now: Time, since: Option<Time>) -> Option<Note> {
        let late = since.filter(|it| now.since(*it) >= self.bound);
        let was_late = core::mem::replace(&mut self.late_read, late).is_some();
        let stall = late.filter(|_| was_late).map(|it| now.since(it));
        match (core::mem::replace(&mut self.read_stall, stall), stall) {
            _ if self.since.is_some() => None,
            (None, Some(unresponsive_for)) => Some(Note::DiskStalled { unresponsive_for }),
            (Some(lasted), None) => Some(Note::DiskStallEnded { lasted }),
            _ => None,
        }
    }

    /// Records whether a peer's heartbeat reports a stalled disk.
    pub(crate) fn on_heartbeat(&mut self, from: NodeId, stalled: bool) {
        if stalled {
            self.others.insert(from);
        } else {
            self.others.remove(&from);
        }
    }

    /// Returns the voters of a group whose disks have stalled.
    pub(crate) fn of(&self, me: NodeId, members: &Members) -> Vec<NodeId> {
        let mut voters = members.voters();
        voters.retain(|id| self.has(me, *id));
        voters
    }

    /// Returns the stalled voters if they block writes, or an empty list if the other voters form a
    /// quorum.
    pub(crate) fn blocking(&self, me: NodeId, members: &Members) -> Vec<NodeId> {
        let enough = members.is_quorum(|id| !self.has(me, id));
        if enough { Vec::new() } else { self.of(me, members) }
    }

    /// Returns true if the given node's disk has stalled.
    pub(crate) fn has(&self, me: NodeId, node: NodeId) -> bool {
        if node == me { self.is_stalled() } else { self.others.contains(&node) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::quorum::Voters;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u32) -> Time {
        Time::ZERO + SECOND * seconds
    }

    /// Returns a disk with an operation that has been pending since time 1, after checking it at
    /// times 3 to 6.
    fn stalled() -> Stall {
        let mut stall = Stall::new(SECOND);
        stall.end_turn(at(1), true);
        assert_eq!(stall.on_tick(at(3), |_| true), None, "slow, but not stalled");
        assert_eq!(stall.on_tick(at(4), |_| true), None, "the process may have been paused");
        assert_eq!(stall.on_tick(at(5), |_| true), Some(SECOND * 4));
        assert_eq!(stall.on_tick(at(6), |_| true), None, "a stall is reported only once");
        assert_eq!(stall.stalled(at(9)), Some(SECOND * 8));
        stall
    }

    #[test]
    fn a_stall_ends_when_the_disk_responds_and_has_no_pending_work() {
        let mut stall = stalled();
        stall.on_done(at(10));
        assert_eq!(stall.end_turn(at(10), false), Some(SECOND * 9));
        assert_eq!((stall.stalled(at(10)), stall.end_turn(at(11), false)), (None, None));
    }

    #[test]
    fn a_stall_lasts_while_every_disk_operation_is_slow() {
        let mut stall = stalled();
        for (end, took) in [(10, 9), (15, 5)] {
            stall.on_done(at(end));
            assert_eq!(stall.end_turn(at(end), true), None);
            assert_eq!(stall.on_tick(at(end), |_| true), None);
            assert_eq!(stall.stalled(at(end)), Some(SECOND * took));
        }
        stall.on_done(at(16));
        assert_eq!(stall.end_turn(at(16), true), Some(SECOND * 15));
    }

    #[test]
    fn a_process_pause_is_not_reported_as_a_disk_stall() {
        let mut stall = Stall::new(SECOND);
        stall.end_turn(at(1), true);
        assert_eq!(stall.on_tick(at(90), |_| true), None);
        stall.on_done(at(90));
        stall.end_turn(at(90), true);
        assert_eq!(stall.on_tick(at(91), |_| true), None);
    }

    #[test]
    fn stalled_disks_block_writes_only_if_there_is_no_quorum_without_them() {
        let me = NodeId(1);
        let other = NodeId(2);
        let members = Members::new(Voters::majority([1, 2, 3].map(NodeId)));
        let mut stall = stalled();
        assert_eq!(stall.of(me, &members), [me]);
        assert_eq!(stall.blocking(me, &members), []);
        stall.on_heartbeat(other, true);
        assert_eq!(stall.blocking(me, &members), [me, other]);
        stall.on_tick(at(9), |node| node != other);
        assert_eq!(stall.of(me, &members), [me], "unreachable peers are forgotten");
    }
}
