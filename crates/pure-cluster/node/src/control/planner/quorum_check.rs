//! Rejects the removal of a live voter unless a quorum of the remaining voters responds after the
//! request arrives.
//!
//! A voter that has just hung still appears to be live for a while, so earlier heartbeats are not
//! enough. The groups perform the same check before they drop a voter
//! ([`crate::control::membership`]). By then, however, the departure has been recorded in the
//! metadata and can no longer be cancelled.

use super::{Planner, PlannerStep, PlannerView};
use crate::event::{Member, MemberError, Response, Unavailable};
use alloc::vec::Vec;
use base::{NodeId, RequestId, Time};
use metadata::member::Role;
use metadata::state::change::Change;
use placement::risk::Risk;
use placement::tolerance::VoterSet;

/// An admitted request for a change that may remove voters.
#[derive(Debug)]
pub(crate) struct QuorumCheck {
    pub(crate) id: RequestId,
    pub(crate) change: Change,
    /// When the request arrived.
    pub(crate) began: Time,
    /// The deadline for responding to the request.
    pub(crate) until: Time,
}

impl Planner {
    /// Lets a change proceed, rejects it, or queues it to wait for more heartbeats.
    pub(crate) fn check_quorum(
        &mut self,
        view: &PlannerView<'_>,
        check: QuorumCheck,
        steps: &mut Vec<PlannerStep>,
    ) {
        let id = check.id;
        if !view.host.requests.has(id) {
            return;
        }
        match (check.rejection(view), &check.change) {
            (None, &Change::Remove { node, .. }) => {
                self.remove_member(view, id, node, check.until, steps);
            }
            (None, _) => steps.push(PlannerStep::Change(id, check.change)),
            (Some(rejection), _) if view.now.since(check.began) > view.host.election_timeout() => {
                steps.push(PlannerStep::Respond(id, rejection));
            }
            (Some(_), _) => {
                steps.push(PlannerStep::Monitor(view.host.net.peers.ids().collect()));
                self.quorum_checks.push(check);
            }
        }
    }

    /// Advances all pending checks.
    pub(super) fn check_quorums(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        for check in core::mem::take(&mut self.quorum_checks) {
            self.check_quorum(view, check, steps);
        }
    }
}

impl QuorumCheck {
    /// Returns the rejection to send if no more heartbeats arrive, or `None` if the check has
    /// passed.
    fn rejection(&self, view: &PlannerView<'_>) -> Option<Response> {
        let PlannerView { host, metadata, members, now, .. } = *view;
        let is_heard = |id| id == host.own.me || host.net.links.heard(id) > Some(self.began);
        let is_live_voter = |id: NodeId| {
            members.has_role(id, Role::Voter)
                && (id == host.own.me || !host.net.links.is_unresponsive(now, id))
        };
        if let Change::Remove { node, .. } = self.change {
            let others = members.with_role(Role::Voter).map(|it| it.id).filter(|id| *id != node);
            let others = VoterSet::majority(others);
            // If this is the last voter, let the metadata group reject the removal with a more
            // specific error.
            let is_needed = !others.voters.is_empty() && !others.has_quorum(is_heard);
            return (is_live_voter(node) && is_needed)
                .then(|| Response::Error(Unavailable::AtRisk.into()));
        }
        let after = metadata.after(self.change.clone());
        let is_given_up = |it: &Member| {
            !it.is_vacating() && after.members().get(it.id).is_some_and(Member::is_vacating)
        };
        let is_needed = members.all().any(|it| is_live_voter(it.id) && is_given_up(it))
            && after.risks(is_heard).has(Risk::NoFutureQuorum);
        is_needed.then_some(Response::Unchanged(MemberError::ListWithoutQuorum))
    }
}
