//! Removes members from the cluster.
//!
//! Removing a member along with its replicas would reduce the fault tolerance of its shards, or
//! even cost them their majority. A live member is therefore drained first. A dead member cannot be
//! drained, so it is removed immediately, and its shards are re-replicated from the remaining
//! replicas.
//!
//! ```text
//!   live member --> drain --> its shards have moved --> remove
//!   dead member --> every shard has a majority without it --> remove
//! ```
//!
//! Removing a live member fails if too few members would remain to hold its shards. Removing a dead
//! member fails if any shard has no majority without it.
//!
//! Progress is stored in the metadata, so retrying the request on any node resumes the removal.

use super::{Planner, PlannerStep, PlannerView};
use crate::event::{MemberError, Note, Response};
use alloc::vec::Vec;
use base::{NodeId, RequestId, Time};
use metadata::member::{ListingState, Member, Role};
use metadata::state::change::Change;
use placement::risk::Risk;

/// The number of election timeouts after which an unresponsive member is treated as dead for
/// removal. This is longer than a restart takes.
const DEAD_AFTER: u32 = 2;

/// A member removal in progress, and the request that is waiting for it.
#[derive(Debug)]
pub(super) struct Removal {
    pub(super) id: RequestId,
    node: NodeId,
    /// The deadline for responding to the request.
    until: Time,
    /// Whether the metadata has marked the member as drained.
    drained: bool,
    /// When to propose the drain again, in case it was lost in a leader change.
    retry_after: Time,
}

enum RemovalStep {
    /// If the member is drained, waits for its shards to move. Otherwise waits until it is clear
    /// whether the member and the other replicas of its shards are alive.
    Wait {
        drained: bool,
    },
    Drain,
    Propose(Change),
    End(MemberError),
}

impl Planner {
    /// Starts removing a member.
    pub(super) fn remove_member(
        &mut self,
        view: &PlannerView<'_>,
        id: RequestId,
        node: NodeId,
        until: Time,
        steps: &mut Vec<PlannerStep>,
    ) {
        let removal = Removal {
            id,
            node,
            until: until.min(view.wait_until()),
            drained: false,
            retry_after: view.now,
        };
        self.advance_removal(view, removal, steps);
    }

    /// Advances all pending removals.
    pub(super) fn remove_members(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        for removal in core::mem::take(&mut self.removals) {
            self.advance_removal(view, removal, steps);
        }
    }

    /// On the metadata leader, advances the departure of members that a server list change has
    /// removed or demoted. Their votes and shards are moved by [`Planner::assign_votes`] and
    /// [`Planner::balance`].
    pub(super) fn vacate_members(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        let Some(log) = view.led_log() else { return };
        let mut vacating = view.members.all().filter(|it| it.is_vacating()).peekable();
        let is_step =
            |it| matches!(it, Change::Leave(_) | Change::Demote(_) | Change::Remove { .. });
        if vacating.peek().is_none() || view.is_pending(is_step) {
            return;
        }
        let are_votes_settled =
            view.host.votes.moving(log, view.metadata).is_some_and(<[_]>::is_empty);
        let step = |member: &Member| {
            let node = member.id;
            if member.role != Role::Learner && !view.members.is_drained(node) {
                return would_drain(view, node).then_some(Change::Leave(node));
            }
            let is_needed = member.role == Role::Voter || view.keyspaces.has_holder(node);
            let is_leaving = member.is_in(ListingState::Leaving);
            let last = if is_leaving {
                Change::Remove { node, dead: false }
            } else {
                Change::Demote(node)
            };
            (are_votes_settled && !is_needed).then_some(last)
        };
        steps.extend(vacating.find_map(step).map(|it| PlannerStep::Announce(Vec::from([it]))));
    }

    fn advance_removal(
        &mut self,
        view: &PlannerView<'_>,
        mut removal: Removal,
        steps: &mut Vec<PlannerStep>,
    ) {
        let Removal { id, node, .. } = removal;
        if !view.host.requests.has(id) {
            return;
        }
        // The outcome depends on whether the member and the other replicas of its shards are alive.
        steps.push(PlannerStep::Monitor(view.host.net.peers.ids().collect()));
        match next(view, &removal) {
            RemovalStep::End(why) => {
                return steps.push(PlannerStep::Respond(id, Response::Unchanged(why)));
            }
            RemovalStep::Propose(change) => {
                if matches!(change, Change::Remove { dead: true, .. }) && !view.is_reachable(node) {
                    steps.push(PlannerStep::Note(Note::RemovedWithoutDrain { node }));
                } else if removal.drained {
                    base::sometimes!(RemovedAfterDrain);
                }
                return steps.push(PlannerStep::Change(id, change));
            }
            RemovalStep::Drain if view.now < removal.retry_after => {}
            RemovalStep::Drain => {
                removal.retry_after = view.now + view.host.election_timeout() * 2;
                steps.push(PlannerStep::Prepare(id, Change::Leave(node)));
            }
            RemovalStep::Wait { drained } => removal.drained = drained,
        }
        self.removals.push(removal);
    }
}

fn next(view: &PlannerView<'_>, removal: &Removal) -> RemovalStep {
    let Removal { node, until, drained, .. } = *removal;
    // The local metadata may be stale, so let the metadata leader decide.
    if !view.members.has(node) || !view.keyspaces.has_holder(node) {
        return RemovalStep::Propose(Change::Remove { node, dead: false });
    }
    // Use `reaches`, because a process that has just died still has a valid heartbeat but its
    // connections are closed.
    let heard = view.host.net.reaches(view.now, node);
    let has_stopped_copying = is_dead(view, node) && is_only_copying(view, node);
    if base::mutant!(MemberRemovedBeforeDrain, is_dead(view, node) && !has_stopped_copying, true) {
        return if view.metadata.risks_of_losing(node, |it| view.is_reachable(it)).is_empty() {
            RemovalStep::Propose(Change::Remove { node, dead: true })
        } else if !view.metadata.risks_of_losing(node, |it| !is_dead(view, it)).is_empty() {
            RemovalStep::End(MemberError::NoMajority)
        } else if view.now < until {
            // Another replica's heartbeats are late, but it is too early to tell whether it is
            // dead.
            RemovalStep::Wait { drained }
        } else {
            RemovalStep::End(MemberError::HoldsShards)
        };
    }
    match view.members.is_drained(node) {
        false if drained => RemovalStep::End(MemberError::DrainCancelled),
        _ if until <= view.now => RemovalStep::End(MemberError::HoldsShards),
        drained if drained || !(heard || has_stopped_copying) => RemovalStep::Wait { drained },
        _ if would_drain(view, node) => RemovalStep::Drain,
        _ => RemovalStep::End(MemberError::TooFewHolders),
    }
}

/// Returns true if the only shards that may depend on the member are ones that it was still
/// copying, and those shards have a leader without it. The metadata cannot tell whether the member
/// votes in them yet, but a drain lets each group drop it safely.
fn is_only_copying(view: &PlannerView<'_>, node: NodeId) -> bool {
    let risks = view.metadata.risks_of_losing(node, |it| !is_dead(view, it));
    let is_refuted = |risk: &Risk| match *risk {
        Risk::MajorityInDoubt(group) => {
            let shard = view.keyspaces.shard(group);
            shard.is_some_and(|it| !it.is_complete_on(node))
                && view.host.leaders().has_leader(view.now, group) == Some(true)
        }
        _ => false,
    };
    !risks.is_empty() && risks.iter().all(is_refuted)
}

/// Returns true if the metadata group would accept the drain that precedes a removal.
fn would_drain(view: &PlannerView<'_>, node: NodeId) -> bool {
    view.metadata.after(Change::Leave(node)).members().is_drained(node)
}

fn is_dead(view: &PlannerView<'_>, node: NodeId) -> bool {
    let silence = view.host.net.links.silence(view.now, node);
    !view.is_reachable(node) && silence >= view.host.election_timeout() * DEAD_AFTER
}
