//! Decides when a replica should campaign, defer to another candidate, or transfer its leadership.
//!
//! Election timeouts alone have two weaknesses: replicas can split the vote, and a leader with a
//! hung disk stays in office as long as it sends heartbeats. Replicas therefore defer to the
//! candidate that the election coordinator suggests. In addition, a leader that cannot commit
//! because of a stalled disk transfers leadership, provided that the remaining disks form a quorum.
//!
//! These decisions are only hints to the protocol. A bad hint can cause an extra election, but
//! cannot violate safety.

use super::ReplicatedLog;
use crate::disk::stall::STALL_ELECTIONS;
use crate::event::{RequestError, Response};
use crate::replica::turn::TurnContext;
use alloc::vec::Vec;
use base::{Index, NodeId, RequestId, Time};
use consensus::contract::{Input, Setup};
use consensus::coordinator::{ElectionCoordinator, Heartbeat, LocalStatus};
use model::{BadRequest, UnknownOutcome};

/// The election policy of one replica. It returns inputs for the protocol instead of stepping the
/// protocol directly.
#[derive(Debug)]
pub(crate) struct LeadershipPolicy {
    pub(crate) coordinator: ElectionCoordinator,
    /// The leader's commit index and the time since which it has not advanced. Only set while there
    /// are uncommitted entries.
    commit_since: Option<(Index, Time)>,
    /// The requests that are waiting for a leadership transfer, each with its transferee.
    pub(in crate::replica) transfers: Vec<(RequestId, NodeId)>,
}

impl LeadershipPolicy {
    pub(in crate::replica) fn new(setup: &Setup) -> Self {
        let coordinator = ElectionCoordinator::new(setup.me, setup.members.clone(), setup.timing);
        Self { coordinator, commit_since: None, transfers: Vec::new() }
    }

    /// Returns this replica's status for the election coordinator.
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

    /// Returns true if this leader cannot commit and should transfer leadership.
    ///
    /// A leader with a stalled disk can normally still commit using its followers' disks. That
    /// fails if it cannot reach a follower, or cannot read the checkpoint that a follower needs.
    /// The followers may then still be able to commit without it.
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

    /// Returns a protocol input if this replica should start or stop deferring to another
    /// candidate.
    pub(in crate::replica) fn update_deferral(
        &mut self,
        turn: &TurnContext<'_>,
        log: &ReplicatedLog,
        own: &LocalStatus,
    ) -> Option<Input> {
        // Assume that the disk is slow until the first sync has been measured.
        let sync = turn.stall.latency(turn.now, log.election_timeout / 2);
        self.coordinator.update_deferral(turn.group_time, own, sync).map(Input::Defer)
    }

    /// Returns true if the election coordinator has selected this replica to campaign now.
    pub(in crate::replica) fn should_campaign(
        &mut self,
        group_time: Time,
        log: &ReplicatedLog,
    ) -> bool {
        self.coordinator.deadline().is_some_and(|due| due <= group_time)
            && self.coordinator.claims(group_time, &self.own(group_time, log))
    }

    /// Responds to request `id` when the leadership transfer to `to` finishes. Fails the request
    /// immediately if the protocol did not start the transfer.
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
