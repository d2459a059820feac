//! The preconditions with which release 0.1 applies entries. They must not change, and hold only at cluster version 1.
//!
//! During a rolling upgrade, both releases apply the same log. If one refused an entry that the other accepts, their
//! copies of the metadata would diverge.

use crate::keyspace::{Keyspace, KeyspaceError};
use crate::member::{Member, MemberError, Role};
use crate::state::keyspaces::Keyspaces;
use crate::state::members::Membership;
use alloc::vec::Vec;
use base::NodeId;
use base::limits::REPLICAS_USUAL;
use placement::tolerance::{VoterSet, majority};

pub(crate) fn check_removal(
    members: &Membership,
    keyspaces: &Keyspaces,
    node: NodeId,
) -> Result<(), MemberError> {
    if members.has_role(node, Role::Voter) && members.voters() == 1 {
        return Err(MemberError::LastVoter);
    }
    let last = has_last_replica(keyspaces, node, |node| members.has(node));
    if base::mutant!(LastReplicaHolderRemoved, last, false) {
        return Err(MemberError::LastCopy);
    }
    Ok(())
}

pub(crate) fn has_majorities_without(
    members: &Membership,
    keyspaces: &Keyspaces,
    node: NodeId,
) -> bool {
    let mut held = keyspaces.shards().filter(|shard| shard.since(node).is_some());
    held.all(|shard| shard.has_majority(|holder| holder != node && members.has(holder)))
}

/// Whether a shard cannot do without the replica of `node`: the other complete replicas that are up are no majority.
pub(crate) fn is_needed(
    keyspaces: &Keyspaces,
    node: NodeId,
    is_up: impl Fn(NodeId) -> bool,
) -> bool {
    keyspaces.shards().any(|shard| {
        let complete: Vec<NodeId> = shard.complete_holders().collect();
        complete.contains(&node)
            && !VoterSet::majority(complete).has_quorum(|other| other != node && is_up(other))
    })
}

/// Checks that the participants can do without the members that vacate or move. A new participant is a risk to no
/// quorum, because it gets its vote only when it has caught up.
pub(crate) fn check_participants(
    before: &Membership,
    members: &Membership,
    keyspaces: &Keyspaces,
) -> Result<(), MemberError> {
    let has_moved =
        |it: &Member| before.get(it.id).is_some_and(|old| old.peer_urls != it.peer_urls);
    let is_lost = |it: &Member| it.role != Role::Learner && (it.is_vacating() || has_moved(it));
    if !members.all().any(is_lost) {
        return Ok(());
    }
    let participants = || members.all().filter(|it| it.is_participant());
    // A new address takes effect at once, and the groups must be able to act before any vote has moved.
    let answers = |it: &Member| it.is_up() && !has_moved(it);
    let has_majority =
        |all: Vec<&Member>| all.iter().filter(|it| answers(it)).count() >= majority(all.len());
    let is_missed = |it: &Member| {
        let is_up = |node| members.get(node).is_some_and(answers);
        is_lost(it) && !answers(it) && is_needed(keyspaces, it.id, is_up)
    };
    let has_quorums = has_majority(participants().collect())
        && has_majority(members.with_role(Role::Voter).collect())
        && !members.all().any(is_missed);
    let set_by_operator = keyspaces.all().filter(|it| !it.has_automatic_replicas);
    let needed = set_by_operator.map(|it| it.replicas).max().unwrap_or_default();
    let holders = members.holders().filter(|it| it.is_participant());
    match participants().count() {
        0 => Err(MemberError::LastVoter),
        _ if !has_quorums => Err(MemberError::ListWithoutQuorum),
        _ if holders.count() < needed.max(1) => Err(MemberError::TooFewHolders),
        _ => Ok(()),
    }
}

/// Fails if a new keyspace was placed on a member that has been drained since, and no other could take over.
/// `removed` are the members that leave with the same change.
pub(crate) fn check_placement(
    members: &Membership,
    new: &Keyspace,
    removed: &[NodeId],
) -> Result<(), KeyspaceError> {
    let mut nodes = new.shards.iter().flat_map(|shard| &shard.nodes);
    let is_stale = nodes.any(|node| members.is_drained(*node));
    let staying = members.holders().filter(|it| !removed.contains(&it.id));
    if is_stale && staying.count() < holders_needed(new) {
        return Err(KeyspaceError::Changed);
    }
    Ok(())
}

/// Whether the others are enough to hold everything.
pub(crate) fn can_leave(members: &Membership, keyspaces: &Keyspaces, node: NodeId) -> bool {
    let staying = members.holders().filter(|member| member.id != node).count();
    keyspaces.all().all(|it| staying >= holders_needed(it))
}

/// Fails if the remaining nodes would be too few to hold all replicas.
pub(crate) fn check_drain(
    members: &Membership,
    keyspaces: &Keyspaces,
    node: NodeId,
) -> Result<(), KeyspaceError> {
    // An automatic number falls with the members, but a drain must not make it unsafe.
    let needed = |it: &Keyspace| match it.has_automatic_replicas {
        true => it.replicas.min(REPLICAS_USUAL),
        false => it.replicas,
    };
    let replicas = keyspaces.all().map(needed).max().unwrap_or_default();
    if members.holders().filter(|member| member.id != node).count() < replicas {
        return Err(KeyspaceError::TooFewHolders { replicas });
    }
    Ok(())
}

/// Whether `node` has the last replica of a shard. Non-members do not count, because they may be dead.
pub(crate) fn has_last_replica(
    keyspaces: &Keyspaces,
    node: NodeId,
    is_member: impl Fn(NodeId) -> bool,
) -> bool {
    keyspaces.shards().any(|shard| {
        shard.nodes == [node] || shard.complete_holders().filter(|it| is_member(*it)).eq([node])
    })
}

/// The fewest members that can hold a keyspace. An automatic number of replicas falls with the number of members.
const fn holders_needed(keyspace: &Keyspace) -> usize {
    if keyspace.has_automatic_replicas { 1 } else { keyspace.replicas }
}
