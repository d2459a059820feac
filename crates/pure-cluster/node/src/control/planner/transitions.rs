//! Ends the transition of a member when every affected group has committed its change.
//!
//! Clients see a member as it was until its transition ends, and a script then goes on to stop the next machine. So a
//! transition also lasts while a running new member is owed a vote or a replica, and while a removed one still holds a
//! shard.
//!
//! The metadata leader votes in `default` too, so it sees both groups for itself. Shards report their moves to the
//! metadata ([`super::placement`]).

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

    /// Whether the planner has yet to give the node a vote or a replica, or to take a replica from a removed one.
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
        // `is_silent` may have been set before the member started.
        if member.is_silent && !view.is_heard_anywhere(node) {
            // A member that is down gets nothing more for now. If it votes already, clients must learn that.
            return view.members.is_newcomer(node);
        }
        view.members.awaits_vote(node)
            || view.members.is_newcomer(node) && self.has_missing_voter(view)
            || view.metadata.is_getting_replicas(node)
            // During an outage nothing is assigned, and only further members may end it.
            || !self.liveness.is_paused() && awaits_replicas(view.host, node)
            || member.role == Role::Voter && is_repairing()
    }
}

/// Whether established members are making up for the replicas of a dead one. Until they have, a shard survives fewer
/// failures than the list of members suggests. A shard without a majority would hold up the transition for ever.
fn is_restoring_replicas(view: &PlannerView<'_>) -> bool {
    let is_up = |node| view.members.get(node).is_some_and(Member::is_up);
    let mut established =
        view.members.all().filter(|it| it.is_up() && !view.members.is_arriving(it.id));
    view.keyspaces.shards().all(|shard| shard.has_majority(is_up))
        && established.any(|it| view.host.has_room(it.id) && awaits_replicas(view.host, it.id))
}

/// Whether the metadata group and `default` have committed that the node votes, or that it does not, as the metadata
/// intends. No removed member may be left among their voters: the node may be its successor.
fn has_intended_vote(view: &PlannerView<'_>, node: NodeId) -> bool {
    let has_followed = |group| {
        let Some(replica) = view.host.groups.get(group) else { return false };
        let members = replica.log.members();
        // Until `default` has logged the newest intention, its leader may still act on an older one.
        let is_current =
            group == GroupId::METADATA || members.by() >= view.members.roles_changed().0;
        is_current
            && is_settled(&replica.log)
            && members.votes(node) == view.members.has_role(node, Role::Voter)
            && members.voters().into_iter().all(|voter| view.members.has(voter))
    };
    has_followed(GroupId::METADATA) && has_followed(GroupId::DEFAULT)
}
