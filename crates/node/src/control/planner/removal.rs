//! Removes members. A live member is drained first. A dead member is removed at once, and its shards are
//! re-replicated from the remaining replicas.
//!
//! ```text
//!   holds shards --drain--> others hold them --> leaves
//!        |
//!        +--dead, and each shard has a majority without it--> leaves at once
//! ```
//!
//! Progress is stored in the metadata, so a retry at any node resumes the removal.

use super::{Planner, PlannerStep, PlannerView};
use crate::event::{MemberError, Note, Response};
use crate::keyspace::Shard;
use crate::metadata::Change;
use alloc::vec::Vec;
use base::{NodeId, RequestId, Time};

/// Election timeouts of silence after which a member counts as dead. A restart takes less.
const DEAD_AFTER: u32 = 2;

/// A member that is to leave, and the request that waits for that.
#[derive(Debug)]
pub(super) struct Removal {
    id: RequestId,
    node: NodeId,
    /// The deadline for responding to the request.
    until: Time,
    /// The metadata has marked the member as drained.
    drained: bool,
    /// When to propose the drain again, in case a leader change lost it.
    retry_after: Time,
}

enum RemovalStep {
    /// Wait until the shards have moved if the member is drained, else until its liveness is known.
    Wait {
        drained: bool,
    },
    Drain,
    Propose(Change),
    End(MemberError),
}

impl Planner {
    /// Starts removing a member.
    pub(crate) fn remove_member(
        &mut self,
        view: &PlannerView<'_>,
        (id, node): (RequestId, NodeId),
        steps: &mut Vec<PlannerStep>,
    ) {
        let removal =
            Removal { id, node, until: view.wait_until(), drained: false, retry_after: view.now };
        self.advance_removal(view, removal, steps);
    }

    /// Advances all pending removals.
    pub(super) fn remove_members(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        for removal in core::mem::take(&mut self.removals) {
            self.advance_removal(view, removal, steps);
        }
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
        match next(view, &removal) {
            RemovalStep::End(why) => {
                return steps.push(PlannerStep::Respond(id, Response::Unchanged(why)));
            }
            RemovalStep::Propose(change) => {
                if matches!(change, Change::Remove { dead: true, .. }) && !view.is_reachable(node) {
                    steps.push(PlannerStep::Note(Note::GivenUp { node }));
                } else if removal.drained {
                    base::sometimes!(RemovedAfterDrain);
                }
                return steps.push(PlannerStep::Change(id, change));
            }
            RemovalStep::Drain if view.now < removal.retry_after => {}
            RemovalStep::Drain => {
                removal.retry_after = view.now + view.host.election_timeout() * 2;
                steps.push(PlannerStep::Announce(Vec::from([Change::Drain { node, on: true }])));
            }
            RemovalStep::Wait { drained } => removal.drained = drained,
        }
        self.removals.push(removal);
    }
}

fn next(view: &PlannerView<'_>, removal: &Removal) -> RemovalStep {
    let Removal { node, until, drained, .. } = *removal;
    let (metadata, keyspaces) = (view.metadata, view.metadata.keyspaces());
    // The local metadata may be stale, so the metadata leader decides.
    if !metadata.has(node) || !keyspaces.has_holder(node) {
        return RemovalStep::Propose(Change::Remove { node, dead: false });
    }
    let heard = view.is_reachable(node);
    let silence = view.host.connectivity.silence(view.now, node);
    let dead = !heard && silence >= view.host.election_timeout() * DEAD_AFTER;
    if base::mutant!(CopiesDroppedFirst, dead, true) {
        let spared = keyspaces.shards().all(|shard| has_majority_without(view, shard, node));
        return match spared {
            true => RemovalStep::Propose(Change::Remove { node, dead: true }),
            false => RemovalStep::End(MemberError::NoMajority),
        };
    }
    match keyspaces.is_drained(node) {
        false if drained => RemovalStep::End(MemberError::CalledOff),
        _ if until <= view.now => RemovalStep::End(MemberError::HoldsShards),
        drained if drained || !heard => RemovalStep::Wait { drained },
        _ if metadata.can_drain(node) => RemovalStep::Drain,
        _ => RemovalStep::End(MemberError::TooFewHolders),
    }
}

/// Whether a shard keeps its majority without this node.
fn has_majority_without(view: &PlannerView<'_>, shard: &Shard, node: NodeId) -> bool {
    let there = |holder| holder != node && view.is_reachable(holder);
    shard.since(node).is_none() || shard.has_majority(there)
}
