//! The preconditions that release 0.1 checks when it applies entries. They are only used at cluster
//! version 1, and must not change.
//!
//! During a rolling upgrade, both releases apply the same log. If one of them rejected an entry
//! that the other accepted, their copies of the metadata would diverge.

use crate::keyspace::{Keyspace, KeyspaceError};
use crate::member::{Member, MemberError, Role};
use crate::state::keyspaces::Keyspaces;
use crate::state::members::Membership;
use alloc::vec::Vec;
use base::NodeId;
use base::limits::REPLICAS_DEFAULT;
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

/// Returns true if some shard depends on the replica on `node`, because its other complete replicas
/// that are up do not form a majority.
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

/// Checks that the cluster keeps its quorums without the members that are vacating or changing
/// address. A new participant cannot endanger a quorum, because it only votes after it has caught
/// up.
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
    // A new address takes effect immediately, and the groups must be able to make progress before
    // any vote has moved.
    let responses = |it: &Member| it.is_up() && !has_moved(it);
    let has_majority =
        |all: Vec<&Member>| all.iter().filter(|it| responses(it)).count() >= majority(all.len());
    let is_missed = |it: &Member| {
        let is_up = |node| members.get(node).is_some_and(responses);
        is_lost(it) && !responses(it) && is_needed(keyspaces, it.id, is_up)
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

/// Returns an error if a new keyspace was placed on a member that has since been drained, and no
/// other member could take over. `removed` lists the members that the same change removes.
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

/// Returns true if the other members are enough to hold all keyspaces.
pub(crate) fn can_leave(members: &Membership, keyspaces: &Keyspaces, node: NodeId) -> bool {
    let staying = members.holders().filter(|member| member.id != node).count();
    keyspaces.all().all(|it| staying >= holders_needed(it))
}

/// Returns an error if draining `node` would leave too few members to hold all replicas.
pub(crate) fn check_drain(
    members: &Membership,
    keyspaces: &Keyspaces,
    node: NodeId,
) -> Result<(), KeyspaceError> {
    // An automatic replication factor shrinks with the cluster, but a drain must not reduce it to
    // an unsafe level.
    let needed = |it: &Keyspace| match it.has_automatic_replicas {
        true => it.replicas.min(REPLICAS_DEFAULT),
        false => it.replicas,
    };
    let replicas = keyspaces.all().map(needed).max().unwrap_or_default();
    if members.holders().filter(|member| member.id != node).count() < replicas {
        return Err(KeyspaceError::TooFewHolders { replicas });
    }
    Ok(())
}

/// Returns true if `node` has the last replica of a shard. Replicas on removed nodes do not count,
/// because those nodes may be dead.
pub(crate) fn has_last_replica(
    keyspaces: &Keyspaces,
    node: NodeId,
    is_member: impl Fn(NodeId) -> bool,
) -> bool {
    keyspaces.shards().any(|shard| {
        shard.nodes == [node] || shard.complete_holders().filter(|it| is_member(*it)).eq([node])
    })
}

/// Returns the minimum number of members needed to hold a keyspace. An automatic replication factor
/// shrinks with the cluster, so one member is enough.
const fn holders_needed(keyspace: &Keyspace) -> usize {
    if keyspace.has_automatic_replicas { 1 } else { keyspace.replicas }
}
