//! Detects stalled disks. A disk has stalled when one log operation, or one read of a large value, has lasted several election
//! timeouts: there is no error, but nothing becomes durable or can be read.
//!
//! Such a node still sends heartbeats, so its peers would take it for healthy. It therefore reports the stall in them,
//! and is passed over for leaderships, votes and new replicas. An operation must be overdue at two ticks in a row, so
//! that a pause of the process does not count as a stall.

use crate::event::Note;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{NodeId, Time};
use consensus::members::Members;
use core::time::Duration;

/// The stall threshold in election timeouts. Disks that are merely slow respond within one or two, and elections
/// still succeed.
pub(crate) const STALL_ELECTIONS: u32 = 3;

/// The latency of the local disk, and the peers whose disks have stalled.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// An operation that takes longer means that the disk has stalled.
    bound: Duration,
    /// When the operation under way began, or when records began to wait for the file of the next
    /// segment.
    begun: Option<Time>,
    /// How long the last one took.
    last: Option<Duration>,
    /// Whether the current operation was overdue at the last heartbeat.
    late: bool,
    /// Since when this disk has stalled.
    since: Option<Time>,
    /// The start of the read of values that was overdue at the last heartbeat, and for how long that has stalled.
    late_read: Option<Time>,
    read_stall: Option<Duration>,
    /// The peers that report a stalled disk.
    others: BTreeSet<NodeId>,
}

impl Stall {
    pub(crate) fn new(election: Duration) -> Self {
        Self { bound: election * STALL_ELECTIONS, ..Self::default() }
    }

    /// How long the operation under way has lasted.
    pub(crate) fn wait(&self, now: Time) -> Duration {
        self.begun.map_or(Duration::ZERO, |begun| now.since(begun))
    }

    /// How long the last operation took, or the one under way if that has taken longer. `unknown` stands for the
    /// last one until there is one.
    pub(crate) fn latency(&self, now: Time, unknown: Duration) -> Duration {
        self.wait(now).max(self.last.unwrap_or(unknown))
    }

    /// Whether this disk has stalled.
    pub(crate) const fn is_stalled(&self) -> bool {
        self.since.is_some() || self.read_stall.is_some()
    }

    /// The disk's latency, if it has stalled.
    pub(crate) fn stalled(&self, now: Time) -> Option<Duration> {
        self.since.map(|_| self.latency(now, Duration::ZERO)).max(self.read_stall)
    }

    /// The operation under way has ended.
    pub(crate) fn on_done(&mut self, now: Time) {
        self.last = Some(self.wait(now));
        self.begun = None;
    }

    /// Ends a turn; `waits` is whether anything waits for the disk. Returns the duration of a stall that has just
    /// ended. A disk whose every operation is overdue stays stalled.
    pub(crate) fn end_turn(&mut self, now: Time, waits: bool) -> Option<Duration> {
        if waits {
            self.begun.get_or_insert(now);
        } else {
            self.begun = None;
        }
        let answers = !waits || self.last.is_none_or(|last| last < self.bound);
        let since = self.since.take_if(|_| answers)?;
        self.read_stall.is_none().then(|| now.since(since))
    }

    /// Forgets unreachable peers and checks the local disk. Returns the wait so far if it has just stalled. That
    /// takes two consecutive ticks, because after a process pause the first tick precedes the disk's response.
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

    /// Checks the reads of values, of which the oldest began at `since`. Returns the start or the end of a stall.
    pub(crate) fn on_read_tick(&mut self, now: Time, since: Option<Time>) -> Option<Note> {
        let late = since.filter(|it| now.since(*it) >= self.bound);
        let was_late = core::mem::replace(&mut self.late_read, late).is_some();
        let stall = late.filter(|_| was_late).map(|it| now.since(it));
        match (core::mem::replace(&mut self.read_stall, stall), stall) {
            _ if self.since.is_some() => None,
            (None, Some(silent_for)) => Some(Note::DiskStalled { silent_for }),
            (Some(lasted), None) => Some(Note::DiskAnswers { lasted }),
            _ => None,
        }
    }

    /// Another node says whether its disk has stalled.
    pub(crate) fn on_heartbeat(&mut self, from: NodeId, stalled: bool) {
        if stalled {
            self.others.insert(from);
        } else {
            self.others.remove(&from);
        }
    }

    /// The voters of a group whose disks have stalled.
    pub(crate) fn of(&self, me: NodeId, members: &Members) -> Vec<NodeId> {
        let mut voters = members.voters();
        voters.retain(|id| self.has(me, *id));
        voters
    }

    /// The stalled voters if they block writes; empty if the others form a quorum.
    pub(crate) fn blocking(&self, me: NodeId, members: &Members) -> Vec<NodeId> {
        let enough = members.are_enough(|id| !self.has(me, id));
        if enough { Vec::new() } else { self.of(me, members) }
    }

    /// Whether the disk of a node has stalled.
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

    /// A disk that has not answered since the first second, seen at each one from the fourth on.
    fn stalled() -> Stall {
        let mut stall = Stall::new(SECOND);
        stall.end_turn(at(1), true);
        assert_eq!(stall.on_tick(at(3), |_| true), None, "it is slow");
        assert_eq!(stall.on_tick(at(4), |_| true), None, "the whole process may have slept");
        assert_eq!(stall.on_tick(at(5), |_| true), Some(SECOND * 4));
        assert_eq!(stall.on_tick(at(6), |_| true), None, "it is said once");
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
    fn stalled_disks_block_writes_only_if_the_others_are_no_quorum() {
        let me = NodeId(1);
        let other = NodeId(2);
        let members = Members::new(Voters::majority([1, 2, 3].map(NodeId)));
        let mut stall = stalled();
        assert_eq!(stall.of(me, &members), [me]);
        assert_eq!(stall.blocking(me, &members), []);
        stall.on_heartbeat(other, true);
        assert_eq!(stall.blocking(me, &members), [me, other]);
        stall.on_tick(at(9), |node| node != other);
        assert_eq!(stall.of(me, &members), [me], "a node that is gone says nothing");
    }
}
