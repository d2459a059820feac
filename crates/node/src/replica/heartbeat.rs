//! When this replica should stand for leader: the trigger, and what it is told.

use super::{Replica, Turn};
use crate::rest::Activity;
use crate::stall::STALL_ELECTIONS;
use base::{NodeId, Time};
use consensus::contract::Input;
use consensus::coordinator::{Heartbeat, Own};

impl Replica {
    /// A tick: what the other nodes are to be told of this replica.
    pub(crate) fn tick(&mut self, turn: &mut Turn<'_>) -> (Activity, Heartbeat) {
        let activity = self.activity(turn);
        if activity != Activity::Rests {
            self.step(turn, Input::Tick);
        }
        self.follow_disk(turn);
        self.hand_over_if_stuck(turn);
        let mut own = self.own(turn.now);
        own.candidate &= !turn.stall.is_stalled();
        self.maybe_defer(turn, &own);
        if let Some(quorum) = self.coordinator.tick(turn.now, &own) {
            self.step(turn, Input::Reach { quorum });
        }
        (activity, self.coordinator.heartbeat(turn.now, &own))
    }

    /// The others choose without this disk, so one whose disk works should lead once the queue of
    /// this one is full and stays so. A burst of writes fills it too: who hands over for that
    /// gives the next leader the same burst, and nobody leads for long.
    fn follow_disk(&mut self, turn: &mut Turn<'_>) {
        let Some((since, durable)) = self.queue_full else { return };
        let writes = turn.wal.durable() > durable;
        let late = turn.now.since(since) >= self.patience * STALL_ELECTIONS;
        if base::mutant!(BurstEndsLeadership, late && !writes, true) {
            self.leave(turn);
        }
        self.queue_full.take_if(|_| writes);
    }

    /// A leader whose disk has stalled commits with the disks of its followers. If it cannot, because it does not
    /// reach one or cannot read the checkpoint that one needs, they may be able to among themselves.
    fn hand_over_if_stuck(&mut self, turn: &mut Turn<'_>) {
        let status = self.leads().then(|| self.protocol.status());
        let waits = status.filter(|it| it.commit < it.last).map(|it| it.commit);
        self.commit_since.take_if(|(commit, _)| Some(*commit) != waits);
        let Some(commit) = waits else { return };
        let (_, since) = *self.commit_since.get_or_insert((commit, turn.now));
        let stuck =
            turn.stall.is_stalled() && turn.now.since(since) >= self.patience * STALL_ELECTIONS;
        if base::mutant!(StalledLeaderStays, stuck, false)
            && turn.stall.blocking(self.me, self.members()).is_empty()
        {
            self.leave(turn);
        }
    }

    /// The same of one that rests: of a moment ago.
    pub(crate) fn last_heartbeat(&self, clock: Time) -> Heartbeat {
        self.coordinator.heartbeat(self.time(clock), &self.own(self.time(clock)))
    }

    /// Another replica's heartbeat. A leader that says that it leads no more is as
    /// good as gone.
    pub(crate) fn on_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        from: NodeId,
        both_ways: bool,
        (activity, heartbeat): (Activity, Heartbeat),
    ) {
        self.on_activity(turn, from, activity, heartbeat);
        let own = self.own(turn.now);
        if self.coordinator.on_heartbeat(turn.now, from, both_ways, heartbeat, &own) {
            base::sometimes!(Abdicated);
            self.step(turn, Input::Link { peer: from, up: false });
        }
        self.maybe_defer(turn, &own);
    }

    fn maybe_defer(&mut self, turn: &mut Turn<'_>, own: &Own) {
        // After a start the disk may be slow.
        let sync = turn.stall.latency(turn.clock, self.patience / 2);
        if let Some(defers) = self.coordinator.update_deferral(turn.now, own, sync) {
            self.step(turn, Input::Defer(defers));
        }
    }

    /// Claims, if it is time.
    pub(super) fn maybe_claim(&mut self, turn: &mut Turn<'_>) {
        if self.coordinator.deadline().is_some_and(|due| due <= turn.now)
            && self.coordinator.claims(turn.now, &self.own(turn.now))
        {
            self.step(turn, Input::Claim);
        }
    }

    fn own(&self, now: Time) -> Own {
        let (status, heard) = (self.protocol.status(), self.protocol.heard());
        let candidate = self.protocol.is_candidate(|node| self.coordinator.is_there(now, node));
        let last = self.protocol.last();
        Own { ballot: status.ballot, leader: status.leader, candidate, heard, last }
    }
}
