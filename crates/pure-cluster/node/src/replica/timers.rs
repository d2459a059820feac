//! Runs a replica's timers and heartbeats, and decides when they can be stopped (see
//! [`crate::replica::quiescence`]).
//!
//! A quiescent replica receives no ticks, so any work that depends on a tick would hang. A replica
//! therefore only counts as idle if it has a leader, has applied its entire log, and has no pending
//! requests, jobs or deadlines.
//!
//! The tick also transfers leadership away from a leader that is blocked on its disk or on a large
//! value. Such a leader keeps sending heartbeats, so its followers would never time out.

use super::Replica;
use crate::peer::heartbeat::Activity;
use crate::replica::quiescence::{IdlePosition, QUIESCENCE_MAX};
use crate::replica::turn::TurnContext;
use alloc::vec::Vec;
use base::time::earliest;
use base::{Ballot, Index, NodeId, Time};
use consensus::contract::{Input, Status};
use consensus::coordinator::Heartbeat;
use core::time::Duration;

/// A replica that is blocked on large values gives up leadership at most once in this many election
/// timeouts.
const STUCK_LEADER_TIMEOUTS: u32 = 10;

impl Replica {
    /// Returns the group time at which [`Replica::on_timeout`] must next be called.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let consensus =
            earliest(self.log.protocol().deadline(), self.leadership.coordinator.deadline());
        earliest(consensus, self.work_deadline())
    }

    /// Returns the next deadline, excluding the election and replication timers.
    fn work_deadline(&self) -> Option<Time> {
        let service = self.state.machine.service();
        let deadlines = [
            service
                .and_then(|it| self.state.sessions.deadline(it.sessions()?, self.log_time_lag())),
            (!self.state.is_swept()).then_some(self.writes.next_sweep()),
            self.writes.pending.deadline(),
            self.reads.deadline(),
            // A response at the end of a turn can start another read, for example after a
            // permission check. That read must not wait for an unrelated event to start the next
            // turn.
            (self.reads.pending.any_gathered() && self.log.leader().is_some())
                .then_some(Time::ZERO),
            service.and_then(|_| self.watches.deadline()),
            self.checkpoints.deadline(self.log.election_timeout),
        ];
        deadlines.into_iter().fold(None, earliest)
    }

    pub(crate) fn on_timeout(&mut self, turn: &mut TurnContext<'_>) {
        if self.log.protocol().deadline().is_some_and(|due| due <= turn.group_time) {
            self.step(turn, Input::Timeout);
        }
        if self.leadership.should_campaign(turn.group_time, &self.log) {
            self.step(turn, Input::Claim);
        }
        let is_missing_state = self.is_missing_state();
        self.reads.on_timeout(turn, &mut self.log, &self.state, is_missing_state);
        self.writes.on_timeout(turn, &self.log);
        self.advance(turn);
        self.checkpoints.continue_fetch(turn, &self.log, self.state.machine.applied());
        self.log.dirty |= self.deadline().is_some_and(|due| due <= turn.group_time)
            || self.reads.needs_flush()
            || self.writes.pending.any_parked();
    }

    /// Advances the timers once per heartbeat interval, and returns this replica's part of the
    /// node's heartbeat.
    pub(crate) fn tick(&mut self, turn: &mut TurnContext<'_>) -> (Activity, Heartbeat) {
        self.unlisted_peers.retain(|(_, heard)| turn.now.since(*heard) < self.log.election_timeout);
        self.checkpoints.follow_voters(self.log.members());
        let activity = self.update_activity(turn);
        if activity != Activity::Quiescent {
            self.step(turn, Input::Tick);
        }
        if self.log.check_queue_stuck(turn) {
            self.transfer_leadership(turn, None);
        }
        let hands_over = self.check_values_stuck(turn);
        if self.leadership.check_commit_stuck(turn, &self.log) || hands_over {
            self.transfer_leadership(turn, None);
        }
        let mut own = self.leadership.own(turn.group_time, &self.log);
        own.candidate &= !turn.stall.is_stalled() && !self.state.is_stuck;
        if let Some(input) = self.leadership.update_deferral(turn, &self.log, &own) {
            self.step(turn, input);
        }
        if let Some(quorum) = self.leadership.coordinator.tick(turn.group_time, &own) {
            self.step(turn, Input::Reach { quorum });
        }
        (activity, self.leadership.coordinator.heartbeat(turn.group_time, &own))
    }

    /// Checks whether the next entry has waited too long for its large values. Returns true if
    /// leadership should be transferred. All replicas may be waiting for the same value, so a
    /// replica that is re-elected soon afterwards keeps its leadership.
    fn check_values_stuck(&mut self, turn: &mut TurnContext<'_>) -> bool {
        if self.state.is_stuck && self.state.awaited.is_some() {
            self.reconsider_wait(turn);
        }
        let timeout = self.log.election_timeout;
        let since = self.state.awaited.as_ref().map(|(_, since)| *since);
        self.state.is_stuck = since.is_some_and(|it| turn.now.since(it) > timeout);
        if !(self.state.is_stuck && self.log.leads()) {
            return false;
        }
        self.state
            .last_transfer_at
            .take_if(|it| turn.now.since(*it) > timeout * STUCK_LEADER_TIMEOUTS);
        *self.state.last_transfer_at.get_or_insert(turn.now) >= self.log.lead_since
    }

    /// Returns true if a local request or an unapplied entry needs another turn to complete.
    pub(crate) fn has_requests_in_flight(&self) -> bool {
        !self.reads.is_idle() || !self.writes.is_idle() || self.unapplied_entries().next().is_some()
    }

    /// Returns true if the unapplied entries are approaching the delay or size at which a leader
    /// rejects writes.
    pub(crate) fn has_long_backlog(&self, now: Time) -> bool {
        let unapplied = &self.log.unapplied;
        unapplied.delay(now) > self.log.election_timeout * 3 / 4 || unapplied.is_quarter_full()
    }

    /// Returns the nodes whose heartbeats should include this replica's heartbeat.
    pub(crate) fn heartbeat_recipients(&self) -> Vec<NodeId> {
        let mut all = self.log.participants();
        let unlisted_peers = self.unlisted_peers.iter().map(|(node, _)| *node);
        all.extend(unlisted_peers.filter(|node| !all.contains(node)).collect::<Vec<_>>());
        all
    }

    /// Stops the timers of a replica that its group no longer uses, unless it has pending work.
    /// Returns the time at which to wake it.
    pub(crate) fn maybe_suspend(&mut self, now: Time) -> Option<Time> {
        let is_idle = !self.log.leads()
            && !self.log.waits_for_disk()
            && self.checkpoints.is_idle()
            && !self.checkpoints.stored.is_requested()
            && self.repairing.is_none()
            && self.reads.is_idle()
            && self.writes.is_idle();
        is_idle.then(|| {
            self.quiescence.begin(now);
            now + QUIESCENCE_MAX
        })
    }

    /// Handles a heartbeat from another replica. `both_ways` is true if the sender is also
    /// receiving this node's heartbeats.
    pub(crate) fn on_heartbeat(
        &mut self,
        turn: &mut TurnContext<'_>,
        from: NodeId,
        both_ways: bool,
        activity: Activity,
        heartbeat: Heartbeat,
    ) {
        if self.contradicted.contains_key(&from) {
            return;
        }
        if !self.log.members().votes(from) && !self.log.members().learns(from) {
            self.unlisted_peers.retain(|(node, _)| *node != from);
            self.unlisted_peers.push((from, turn.now));
        }
        self.log.on_peer_end(from, heartbeat.last.index);
        self.remind_follower(turn, from, heartbeat.last);
        let position = (heartbeat.ballot, heartbeat.last);
        self.quiescence.on_activity(turn.group_time, from, activity, position);
        let leader_quiesces = self.log.leader() == Some(from) && activity == Activity::Quiescent;
        if leader_quiesces && self.idle_position(turn) == Some(position) {
            self.quiescence.note(turn.group_time, Some(position), Duration::ZERO);
            self.quiescence.schedule();
        }
        let own = self.leadership.own(turn.group_time, &self.log);
        let coordinator = &mut self.leadership.coordinator;
        if coordinator.on_heartbeat(turn.group_time, from, both_ways, heartbeat, &own) {
            // Treat a leader that has stepped down as if its connection had closed.
            base::sometimes!(StepDownAnnounced);
            self.step(turn, Input::Link { peer: from, up: false });
        }
        if let Some(input) = self.leadership.update_deferral(turn, &self.log, &own) {
            self.step(turn, input);
        }
    }

    /// Returns the position of the end of the log, if the entire log is committed and applied and
    /// the replica has no other work.
    fn idle_position(&self, turn: &TurnContext<'_>) -> Option<IdlePosition> {
        let Self { log, state, checkpoints, .. } = self;
        let Status { ballot, last, commit, confirmed, transfer, serves, .. } =
            log.protocol().status();
        let applied = last == commit && confirmed == last && state.machine.applied() == last;
        let settled = applied && !log.waits_for_disk() && !log.members().is_joint();
        let led = log.leader().is_some() && transfer.is_none() && (serves || !log.leads());
        let no_requests =
            self.reads.is_idle() && self.writes.is_idle() && self.leadership.transfers.is_empty();
        let no_jobs = self.repairing.is_none() && checkpoints.is_idle() && !checkpoints.needed_by_follower
            // The job scheduler only visits replicas that are awake.
            && !checkpoints.stored.is_requested();
        let idle = settled
            && led
            && no_requests
            && no_jobs
            && self.work_deadline().is_none()
            && state.is_idle()
            && (self.non_voting || state.machine.housekeeping(turn.own, log.leads()).is_none());
        idle.then(|| (ballot, log.protocol().last()))
    }

    /// Returns the ballot and last index if this replica is quiescent and counts towards quorums.
    ///
    /// Such a replica has applied its entire log, and has neither promised nor accepted anything
    /// since the leader announced that its log ends at that index. Dormant replicas are excluded,
    /// because they stop their clocks without such an announcement.
    pub(crate) fn quiescent_position(&self) -> Option<(Ballot, Index)> {
        let counts = || {
            !self.non_voting
                && self.contradicted.is_empty()
                && self.log.members().votes(self.log.me)
        };
        (self.quiescence.has_begun() && !self.is_dormant && counts()).then(|| {
            let Status { ballot, last, .. } = self.log.protocol().status();
            (ballot, last)
        })
    }

    /// Determines the activity to report in the next heartbeat. A leader quiesces once all members,
    /// including itself, are idle at the same position.
    fn update_activity(&mut self, turn: &TurnContext<'_>) -> Activity {
        let group_time = turn.group_time;
        let position = self.idle_position(turn);
        let timeout = self.log.election_timeout;
        let long_enough = self.quiescence.note(group_time, position, timeout);
        let Some(position) = position.filter(|_| long_enough) else { return Activity::Awake };
        let is_idle = |id| {
            id == self.log.me || self.quiescence.has_heard(group_time, id, position, timeout / 2)
        };
        let all_idle = || self.log.participants().into_iter().all(is_idle);
        if !self.log.leads() || !all_idle() {
            return Activity::Idle;
        }
        self.quiescence.schedule();
        Activity::Quiescent
    }

    /// Quiesces the replica at the end of a turn, if it is scheduled to do so and is still idle.
    /// Returns the time at which to wake it.
    pub(crate) fn maybe_quiesce(&mut self, turn: &TurnContext<'_>) -> Option<Time> {
        let quiesces = self.quiescence.is_idle()
            && self.quiescence.maybe_begin(turn.now, self.idle_position(turn));
        quiesces.then(|| {
            let interval = self.state.policy.as_ref().map_or(QUIESCENCE_MAX, |it| it.interval());
            turn.now + interval.min(QUIESCENCE_MAX)
        })
    }
}
