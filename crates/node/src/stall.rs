//! Whether the disks of the cluster answer. A disk has stalled when one operation of the log has
//! lasted for several election timeouts: nothing has failed, and nothing becomes durable there.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{NodeId, Time};
use consensus::members::Members;
use consensus::quorum::Quorum;
use core::time::Duration;

/// So many election timeouts. Disks that are merely slow answer within one or two, and elect.
pub(crate) const STALL_ELECTIONS: u32 = 3;

/// How this node's disk answers, and whose disks have stalled.
#[derive(Debug)]
pub(crate) struct Stall {
    /// An operation that takes longer means that the disk has stalled.
    bound: Duration,
    /// When the operation under way began, or when records began to wait for the file of the next
    /// segment.
    begun: Option<Time>,
    /// How long the last one took.
    last: Option<Duration>,
    /// Whether the one under way was too late at the last heartbeat.
    late: bool,
    /// Since when this disk has stalled.
    since: Option<Time>,
    /// Other nodes that say the same of theirs.
    others: BTreeSet<NodeId>,
}

impl Stall {
    /// A disk of which nothing is known.
    pub(crate) fn new(election: Duration) -> Self {
        Self {
            bound: election * STALL_ELECTIONS,
            begun: None,
            last: None,
            late: false,
            since: None,
            others: BTreeSet::new(),
        }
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
        self.since.is_some()
    }

    /// How long this disk takes for what it is asked, if it has stalled.
    pub(crate) fn stalled(&self, now: Time) -> Option<Duration> {
        self.since.map(|_| self.latency(now, Duration::ZERO))
    }

    /// The operation under way has ended.
    pub(crate) fn on_done(&mut self, now: Time) {
        self.last = Some(self.wait(now));
        self.begun = None;
    }

    /// The turn is over, and something `waits` for the disk or not. Says for how long the disk had
    /// stalled if it answers again: one that is late every time has not recovered in between.
    pub(crate) fn end_turn(&mut self, now: Time, waits: bool) -> Option<Duration> {
        if waits {
            self.begun.get_or_insert(now);
        } else {
            self.begun = None;
        }
        let answers = !waits || self.last.is_none_or(|last| last < self.bound);
        self.since.take_if(|_| answers).map(|since| now.since(since))
    }

    /// A heartbeat: these other nodes are there. Says how long the disk has not answered if it has
    /// just stalled. The second heartbeat in a row decides: after a pause of the whole process the
    /// first one comes before the answer of the disk.
    pub(crate) fn on_tick(
        &mut self,
        now: Time,
        is_there: impl Fn(NodeId) -> bool,
    ) -> Option<Duration> {
        self.others.retain(|node| is_there(*node));
        let wait = self.wait(now);
        let late = wait >= self.bound;
        let was_late = core::mem::replace(&mut self.late, late);
        if !(late && was_late) || self.since.is_some() {
            return None;
        }
        (self.since, self.last) = (self.begun, Some(wait));
        Some(wait)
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

    /// The same, if writes wait for them; nobody if the other voters are enough.
    pub(crate) fn blocking(&self, me: NodeId, members: &Members) -> Vec<NodeId> {
        let enough = members.are_enough(Quorum::Commit, |id| !self.has(me, id));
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
    fn a_disk_that_answers_and_has_nothing_to_do_is_well() {
        let mut stall = stalled();
        stall.on_done(at(10));
        assert_eq!(stall.end_turn(at(10), false), Some(SECOND * 9));
        assert_eq!((stall.stalled(at(10)), stall.end_turn(at(11), false)), (None, None));
    }

    #[test]
    fn a_disk_that_is_late_each_time_has_not_recovered_in_between() {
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
    fn a_process_that_slept_does_not_accuse_its_disk() {
        let mut stall = Stall::new(SECOND);
        stall.end_turn(at(1), true);
        assert_eq!(stall.on_tick(at(90), |_| true), None);
        stall.on_done(at(90));
        stall.end_turn(at(90), true);
        assert_eq!(stall.on_tick(at(91), |_| true), None);
    }

    #[test]
    fn writes_wait_for_stalled_disks_only_if_the_others_are_too_few() {
        let (me, other) = (NodeId(1), NodeId(2));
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
