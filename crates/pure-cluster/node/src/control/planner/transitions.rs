//! Ends a member's *transition* once every affected group has committed the membership change.
//!
//! Clients see a member's old state until its transition ends, and scripts wait for that before
//! they stop the next machine. A transition therefore also continues while a running new member has
//! yet to receive a vote or a replica, and while a removed member still holds a shard.
//!
//! The metadata leader also votes in the `default` group, so it can observe both groups directly.
//! Shards report their completed moves to the metadata group ([`super::placement`]).

use super::{Planner, PlannerStep, PlannerView};
use crate::control::membership::is_settled;
use crate::control::membership::promotion::awaits_replicas;
use crate::replica::log::pending_changes::pending_changes;
use alloc::vec::Vec;
use base::{GroupId, NodeId};
use metadata::member::{Member, Role};
use metadata::state::change::Change;

impl Planner {
    pub(super) fn end_transitions(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        let Some(log) = view.led_log() else { return };
        let mut ended = Vec::new();
        for (node, transition) in view.members.transitions() {
            if has_intended_vote(view, node) && !self.has_more_steps(view, node) {
                ended.push(Change::Followed { node, since: transition.since });
            }
        }
        let mut pending = pending_changes(log, view.metadata.applied());
        if !ended.is_empty() && !pending.any(|it| matches!(it, Change::Followed { .. })) {
            steps.push(PlannerStep::Announce(ended));
        }
    }

    /// Returns true if the planner still has to give the node a vote or a replica, or move a
    /// replica off a removed node.
    fn has_more_steps(&self, view: &PlannerView<'_>, node: NodeId) -> bool {
        let is_repairing = || !self.liveness.is_paused() && is_restoring_replicas(view);
        let Some(member) = view.members.get(node) else {
            return view.keyspaces.has_holder(node) || is_repairing();
        };
        if !view.members.is_arriving(node) {
            return false;
        }
        if !member.has_started() || view.members.incarnation(node).is_none() {
            return true;
        }
        // `is_unresponsive` alone is not enough, because it may have been set before the member started.
        if member.is_unresponsive && !view.is_heard_anywhere(node) {
            // A member that is down will not be given anything more for now. If it already votes,
            // clients need to see that.
            return view.members.is_newcomer(node);
        }
        view.members.awaits_vote(node)
            || view.members.is_newcomer(node) && self.has_missing_voter(view)
            || view.metadata.is_getting_replicas(node)
            // Nothing is assigned during an outage, and adding more members may be the only way to
            // end it.
            || !self.liveness.is_paused() && awaits_replicas(view.host, node)
            || member.role == Role::Voter && is_repairing()
    }
}

/// Returns true if existing members are re-replicating the shards of a dead member. Until they
/// finish, those shards tolerate fewer failures than the member list suggests. Returns false if any
/// shard has lost its majority, because the transition would otherwise never end.
fn is_restoring_replicas(view: &PlannerView<'_>) -> bool {
    let is_up = |node| view.members.get(node).is_some_and(Member::is_up);
    let mut established =
        view.members.all().filter(|it| it.is_up() && !view.members.is_arriving(it.id));
    view.keyspaces.shards().all(|shard| shard.has_majority(is_up))
        && established.any(|it| view.host.has_space(it.id) && awaits_replicas(view.host, it.id))
}

/// Returns true if both the metadata group and the `default` group have committed the node's
/// intended voting status. They must also have dropped all removed voters, because the node may be
/// replacing one of them.
fn has_intended_vote(view: &PlannerView<'_>, node: NodeId) -> bool {
    let has_followed = |group| {
        let Some(replica) = view.host.groups.get(group) else { return false };
        let members = replica.log.members();
        // Until the `default` group has logged the latest role change, its leader may still act on
        // an older one.
        let is_current =
            group == GroupId::METADATA || members.by() >= view.members.roles_changed().0;
        is_current
            && is_settled(&replica.log)
            && members.votes(node) == view.members.has_role(node, Role::Voter)
            && members.voters().into_iter().all(|voter| view.members.has(voter))
    };
    has_followed(GroupId::METADATA) && has_followed(GroupId::DEFAULT)
}
