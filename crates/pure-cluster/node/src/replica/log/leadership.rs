//! Decides when a replica campaigns, leaves an election to another one, or gives up its leadership.
//!
//! Timeouts alone let replicas split the vote, and keep a leader in place whose heartbeats arrive although its disk
//! hangs. So replicas defer to the candidate that the election coordinator suggests, and a leader that cannot commit on
//! a stalled disk hands over if the other disks form a quorum. These are hints to the protocol: a wrong one can cost an
//! election, but never safety.

use super::ReplicatedLog;
use crate::disk::stall::STALL_ELECTIONS;
use crate::event::{RequestError, Response};
use crate::replica::turn::TurnContext;
use alloc::vec::Vec;
use base::{Index, NodeId, RequestId, Time};
use consensus::contract::{Input, Setup};
use consensus::coordinator::{ElectionCoordinator, Heartbeat, LocalStatus};
use model::{BadRequest, UnknownOutcome};

/// The election policy of one replica. It returns inputs for the protocol and never steps it.
#[derive(Debug)]
pub(crate) struct LeadershipPolicy {
    pub(crate) coordinator: ElectionCoordinator,
    /// The commit index of a leader that has uncommitted entries, and since when it has not moved.
    commit_since: Option<(Index, Time)>,
    /// Requests that wait for a leadership transfer, with their targets.
    pub(in crate::replica) transfers: Vec<(RequestId, NodeId)>,
}

impl LeadershipPolicy {
    pub(in crate::replica) fn new(setup: &Setup) -> Self {
        let coordinator = ElectionCoordinator::new(setup.me, setup.members.clone(), setup.timing);
        Self { coordinator, commit_since: None, transfers: Vec::new() }
    }

    /// What the coordinator needs to know about this replica.
    pub(in crate::replica) fn own(&self, group_time: Time, log: &ReplicatedLog) -> LocalStatus {
        let protocol = log.protocol();
        let status = protocol.status();
        let heard = protocol.heard();
        let last = protocol.last();
        let candidate = protocol.is_candidate(|node| self.coordinator.is_there(group_time, node));
        let ballot = status.ballot;
        let leader = status.leader;
        let is_promise_large = protocol.is_promise_large();
        LocalStatus { ballot, leader, candidate, is_promise_large, heard, last }
    }

    pub(crate) fn heartbeat(&self, group_time: Time, log: &ReplicatedLog) -> Heartbeat {
        self.coordinator.heartbeat(group_time, &self.own(group_time, log))
    }

    /// Whether this leader should hand over because it cannot commit.
    ///
    /// A leader whose disk has stalled commits with the disks of its followers. If it does not reach one, or cannot
    /// read the checkpoint that one needs, they may still be able to commit among themselves.
    pub(in crate::replica) fn check_commit_stuck(
        &mut self,
        turn: &TurnContext<'_>,
        log: &ReplicatedLog,
    ) -> bool {
        let status = log.leads().then(|| log.protocol().status());
        let waits = status.filter(|it| it.commit < it.last).map(|it| it.commit);
        self.commit_since.take_if(|(commit, _)| Some(*commit) != waits);
        let Some(commit) = waits else { return false };
        let (_, since) = *self.commit_since.get_or_insert((commit, turn.group_time));
        let late = turn.group_time.since(since) >= log.election_timeout * STALL_ELECTIONS;
        turn.stall.is_stalled() && late && turn.stall.blocking(log.me, log.members()).is_empty()
    }

    /// The input for a replica that begins or ceases to defer to another candidate.
    pub(in crate::replica) fn update_deferral(
        &mut self,
        turn: &TurnContext<'_>,
        log: &ReplicatedLog,
        own: &LocalStatus,
    ) -> Option<Input> {
        // Until the first sync is measured, the disk is assumed to be slow.
        let sync = turn.stall.latency(turn.now, log.election_timeout / 2);
        self.coordinator.update_deferral(turn.group_time, own, sync).map(Input::Defer)
    }

    /// Whether it is this replica's turn to campaign.
    pub(in crate::replica) fn should_campaign(
        &mut self,
        group_time: Time,
        log: &ReplicatedLog,
    ) -> bool {
        self.coordinator.deadline().is_some_and(|due| due <= group_time)
            && self.coordinator.claims(group_time, &self.own(group_time, log))
    }

    /// Responds to `id` when the transfer to `to` ends, or at once if the protocol did not begin it.
    pub(crate) fn await_transfer(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        id: RequestId,
        to: NodeId,
    ) {
        if log.protocol().status().transfer == Some(to) {
            self.transfers.push((id, to));
        } else {
            turn.requests.fail(id, BadRequest::BadTransferee);
        }
    }

    pub(in crate::replica) fn on_new_leader(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
    ) {
        for (id, to) in self.transfers.drain(..) {
            let response = if log.leader() == Some(to) {
                base::sometimes!(LeadershipMoved);
                Response::Done
            } else {
                Response::Error(RequestError::Unknown(UnknownOutcome::TimedOut))
            };
            log.respond(turn, id, log.protocol().status().commit, response);
        }
    }
}
