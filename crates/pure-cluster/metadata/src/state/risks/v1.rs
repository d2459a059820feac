//! The preconditions with which release 0.1 applies entries. They must not change, and each passes from cluster version 2 on.
//!
//! During a rolling upgrade, both releases apply the same log. If one refused an entry that the other accepts, their
//! copies of the metadata would diverge.

use crate::keyspace::{Keyspace, KeyspaceError, Shard};
use crate::member::{Member, MemberError, Role};
use crate::state::servers::is_participant;
use crate::state::{Keyspaces, Metadata};
use crate::version::Version;
use alloc::vec::Vec;
use base::limits::REPLICAS_USUAL;
use base::{GroupId, NodeId};
use placement::plan::PlanError;

impl Metadata {
    pub(in crate::state) fn v1_may_leave(&self, node: NodeId) -> Result<(), MemberError> {
        if self.version() >= Version::V2 {
            return Ok(());
        }
        let member = self.members.get(&node).ok_or(MemberError::Unknown)?;
        if member.role == Role::Voter && self.voters() == 1 {
            return Err(MemberError::LastVoter);
        }
        let last = self.keyspaces.has_last_replica_on(node, |node| self.has(node));
        if base::mutant!(LastReplicaHolderRemoved, last, false) {
            return Err(MemberError::LastCopy);
        }
        Ok(())
    }

    pub(in crate::state) fn v1_check_majorities_without(
        &self,
        node: NodeId,
    ) -> Result<(), MemberError> {
        if self.version() >= Version::V2 {
            return Ok(());
        }
        let mut held = self.keyspaces.shards().filter(|shard| shard.since(node).is_some());
        let remains = |holder| holder != node && self.has(holder);
        if held.all(|shard| shard.has_majority(remains)) {
            Ok(())
        } else {
            Err(MemberError::NoMajority)
        }
    }

    /// A shard that cannot do without the replica of `node`: the other complete replicas that are up are no majority.
    pub(in crate::state) fn v1_shard_that_needs(
        &self,
        node: NodeId,
        is_up: impl Fn(NodeId) -> bool,
    ) -> Option<GroupId> {
        if self.version() >= Version::V2 {
            return None;
        }
        let counts = |other: NodeId| other != node && self.has(other) && is_up(other);
        let needs = |shard: &&Shard| {
            let complete: Vec<NodeId> = shard.complete_holders().collect();
            let others = complete.iter().filter(|other| counts(**other)).count();
            complete.contains(&node) && 2 * others <= complete.len()
        };
        self.keyspaces.shards().find(needs).map(|shard| shard.group)
    }

    /// Checks that the participants can do without the members that vacate or move. A new participant is a risk to no
    /// quorum, because it gets its vote only when it has caught up.
    pub(in crate::state) fn v1_check_participants(&self, before: &Self) -> Result<(), MemberError> {
        if self.version() >= Version::V2 {
            return Ok(());
        }
        let has_moved =
            |it: &Member| before.member(it.id).is_some_and(|old| old.peer_urls != it.peer_urls);
        let is_lost = |it: &Member| it.role != Role::Learner && (it.is_vacating() || has_moved(it));
        if !self.all().any(is_lost) {
            return Ok(());
        }
        let participants = || self.all().filter(|it| is_participant(it));
        // A new address takes effect at once, and the groups must be able to act before any vote has moved.
        let answers = |it: &Member| it.is_up() && !has_moved(it);
        let has_majority =
            |all: Vec<&Member>| 2 * all.iter().filter(|it| answers(it)).count() > all.len();
        let is_needed = |it: &Member| {
            let is_up = |node| self.member(node).is_some_and(answers);
            is_lost(it) && !answers(it) && self.v1_shard_that_needs(it.id, is_up).is_some()
        };
        let has_quorums = has_majority(participants().collect())
            && has_majority(self.with_role(Role::Voter).collect())
            && !self.all().any(is_needed);
        let set_by_operator = self.keyspaces.all().filter(|it| !it.has_automatic_replicas);
        let needed = set_by_operator.map(|it| it.replicas).max().unwrap_or_default();
        let holders =
            participants().filter(|it| it.may_hold() && !self.keyspaces.is_drained(it.id));
        match participants().count() {
            0 => Err(MemberError::LastVoter),
            _ if !has_quorums => Err(MemberError::ListWithoutQuorum),
            _ if holders.count() < needed.max(1) => Err(MemberError::TooFewHolders),
            _ => Ok(()),
        }
    }

    /// Fails if a new keyspace was placed on a member that has been drained since, and no other could take over.
    /// `removed` are the members that leave with the same change.
    pub(in crate::state) fn v1_check_drains(
        &self,
        new: &Keyspace,
        removed: &[NodeId],
    ) -> Result<(), KeyspaceError> {
        if self.version() >= Version::V2 {
            return Ok(());
        }
        let mut nodes = new.shards.iter().flat_map(|shard| &shard.nodes);
        let is_stale = nodes.any(|node| self.keyspaces.is_drained(*node));
        let staying = self.holders().filter(|it| !removed.contains(&it.id));
        if is_stale && staying.count() < holders_needed(new) {
            return Err(KeyspaceError::Changed);
        }
        Ok(())
    }

    /// Whether the others are enough to hold everything.
    pub(in crate::state) fn v1_can_leave(&self, node: NodeId) -> bool {
        if self.version() >= Version::V2 {
            return true;
        }
        let staying = self.holders().filter(|member| member.id != node).count();
        self.keyspaces.all().all(|it| staying >= holders_needed(it))
    }

    /// Fails if the remaining nodes would be too few to hold all replicas.
    pub(in crate::state) fn v1_check_drain(
        &self,
        node: NodeId,
        on: bool,
    ) -> Result<(), KeyspaceError> {
        if self.version() >= Version::V2 {
            return Ok(());
        }
        // An automatic number falls with the members, but a drain must not make it unsafe.
        let needed = |it: &Keyspace| match it.has_automatic_replicas {
            true => it.replicas.min(REPLICAS_USUAL),
            false => it.replicas,
        };
        let replicas = self.keyspaces.all().map(needed).max().unwrap_or_default();
        if on && self.holders().filter(|member| member.id != node).count() < replicas {
            return Err(KeyspaceError::TooFewHolders { replicas });
        }
        Ok(())
    }

    pub(in crate::state) fn v1_check_replicas(&self, replicas: usize) -> Result<(), KeyspaceError> {
        if self.version() >= Version::V2 {
            return Ok(());
        }
        let nodes = self.holders().count();
        let few = PlanError::TooFewNodes { replicas, nodes };
        if replicas > nodes { Err(KeyspaceError::Plan(few)) } else { Ok(()) }
    }
}

impl Keyspaces {
    /// Whether `node` has the last replica of a shard. Non-members do not count, because they may be dead.
    pub(in crate::state) fn has_last_replica_on(
        &self,
        node: NodeId,
        is_member: impl Fn(NodeId) -> bool,
    ) -> bool {
        self.shards().any(|shard| {
            shard.nodes == [node] || shard.complete_holders().filter(|it| is_member(*it)).eq([node])
        })
    }
}

/// The fewest members that can hold a keyspace. An automatic number of replicas falls with the number of members.
const fn holders_needed(keyspace: &Keyspace) -> usize {
    if keyspace.has_automatic_replicas { 1 } else { keyspace.replicas }
}
