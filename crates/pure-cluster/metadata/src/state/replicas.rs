//! Queries that combine the membership with the keyspaces: which nodes should replicate a group,
//! and which members are still waiting for replicas.

use super::{DesiredMembers, MemberRole, Metadata};
use crate::keyspace::{Holder, Keyspace, ServiceKind, Shard};
use crate::member::{Member, Presence, Role};
use crate::version::Version;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::limits::REPLICAS_DEFAULT;
use base::{GroupId, NodeId};
use model::servers::ServerList;

impl Metadata {
    /// Returns the desired role of each node in a group.
    ///
    /// The metadata group is replicated by all members, the keyspace `default` by the voters and
    /// learners, and a shard by the nodes that it is assigned to.
    pub fn wanted(&self, group: GroupId) -> DesiredMembers {
        let has_started = |node| self.members.incarnation(node).is_some();
        if let Some(shard) = self.keyspaces.shard(group) {
            let role = |Holder { node, since }: &Holder| {
                // The progress of a new holder's log also shows that it has started.
                let started =
                    base::mutant!(ReplicaDroppedBeforeSuccessor, true, has_started(*node));
                let voter = MemberRole::Voter { started, since: since.0 };
                (*node, if shard.nodes.contains(node) { voter } else { MemberRole::Gone })
            };
            return DesiredMembers {
                by: shard.assigned.0,
                roles: shard.holders.iter().map(role).collect(),
            };
        }
        if group > GroupId::DEFAULT {
            return DesiredMembers { by: 0, roles: Vec::new() };
        }
        let is_metadata = group == GroupId::METADATA;
        let role = |member: &Member| match member.role {
            Role::Voter => MemberRole::Voter { started: has_started(member.id), since: 0 },
            Role::Standby => MemberRole::Standby { follows: is_metadata },
            Role::Learner => MemberRole::Learner,
        };
        let needed = |node| is_metadata && !self.has_left(node);
        let role_of_gone = |node| if needed(node) { MemberRole::Leaving } else { MemberRole::Gone };
        let gone = self.members.all_removed().map(|node| (node, role_of_gone(node)));
        let roles =
            self.members.all().map(|member| (member.id, role(member))).chain(gone).collect();
        DesiredMembers { by: if is_metadata { 0 } else { self.members.roles_changed().0 }, roles }
    }

    /// Returns true if a node has been removed, and no group needs it any longer.
    pub fn has_left(&self, node: NodeId) -> bool {
        self.members.gone(node).is_some()
            && !self.members.is_departing(node)
            && !self.keyspaces.has_holder(node)
    }

    /// Returns the ZooKeeper server list.
    pub fn server_list(&self) -> ServerList {
        let awaits_replicas = |node| self.is_getting_replicas(node) || self.may_get_replicas(node);
        self.members.server_list(self.version(), awaits_replicas)
    }

    /// Returns true if it has not been decided whether a new member becomes an additional voter or
    /// replaces an existing one. Until then it is given no replicas, because that could make it an
    /// additional voter in their groups.
    pub fn awaits_role(&self, node: NodeId) -> bool {
        self.members.is_arriving(node)
            && self.members.awaits_vote(node)
            && !self.keyspaces.has_holder(node)
    }

    /// Returns true if this member is receiving a replica of an under-replicated shard.
    pub fn is_getting_replicas(&self, node: NodeId) -> bool {
        self.short_shards_without(node).any(|(shard, _)| shard.nodes.contains(&node))
    }

    /// Returns true if this member could take a replica of an under-replicated shard that the
    /// planner has not assigned yet.
    pub fn may_get_replicas(&self, node: NodeId) -> bool {
        let can_take = |it: &Member| it.may_hold() && it.presence == Presence::Up;
        let has_vacancy = |shard: &Shard, replicas: usize| {
            shard.nodes.iter().filter(|it| self.members.lives(**it)).count() < replicas
        };
        self.members.get(node).is_some_and(can_take)
            && !self.members.is_drained(node)
            && self.short_shards_without(node).any(|(shard, replicas)| has_vacancy(shard, replicas))
    }

    /// Returns the shards that have too few complete replicas and none on this node, each with its
    /// replication factor. Shards without a majority are excluded, because they cannot add
    /// replicas.
    fn short_shards_without(&self, node: NodeId) -> impl Iterator<Item = (&Shard, usize)> {
        let all =
            self.keyspaces.all().flat_map(|it| it.shards.iter().map(|shard| (shard, it.replicas)));
        all.filter(move |(shard, replicas)| {
            !shard.is_complete_on(node)
                && shard.complete_holders().filter(|it| self.members.lives(*it)).count() < *replicas
                && shard.has_majority(|holder| self.members.lives(holder))
        })
    }

    /// Returns true if a member is dead and its vote and shards have been taken over, so that it
    /// only remains to be removed.
    pub fn is_replaced(&self, member: &Member) -> bool {
        member.presence == Presence::Dead
            && member.role == Role::Standby
            && !self.keyspaces.has_holder(member.id)
    }

    /// Returns the members that are eligible to hold shards.
    pub(super) fn holders(&self) -> impl Iterator<Item = &Member> {
        let is_replaced = |it: &Member| self.version() >= Version::V2 && self.is_replaced(it);
        self.members.holders().filter(move |it| !is_replaced(it))
    }

    /// Returns the members that may appear in a placement.
    ///
    /// Fully drained members are excluded. A placement may have been planned before the drain, and
    /// the operator may have stopped the member since.
    pub(super) fn assignable(&self) -> BTreeSet<NodeId> {
        let candidates = self.members.all().filter(|it| it.role != Role::Learner);
        let mut nodes: BTreeSet<NodeId> = candidates.map(|it| it.id).collect();
        if self.version() >= Version::V2 {
            nodes.retain(|it| !self.members.is_drained(*it) || self.keyspaces.has_holder(*it));
        }
        nodes
    }

    /// Returns the default replication factor for a data model, assuming that there are enough
    /// members.
    ///
    /// A keyspace whose data model cannot be sharded takes the place of an entire cluster of that
    /// system, so it tolerates as many failures as `default` does.
    pub fn default_replicas(&self, service: ServiceKind) -> usize {
        if service.is_sharded() {
            return REPLICAS_DEFAULT;
        }
        if self.version() < Version::V2 {
            return self.members.voters_max();
        }
        // Count a newcomer and the dead voter that it replaces as a single member.
        let has_lost_vote = |it: &Member| it.role == Role::Standby && it.presence == Presence::Dead;
        let counted = self.holders().filter(|it| !has_lost_vote(it) && !self.awaits_role(it.id));
        counted.count().min(self.members.voters_max()).max(1)
    }

    /// Updates the automatic replication factors to match the current membership. The planner then
    /// adds or removes replicas.
    pub(super) fn adjust_replicas(&mut self) {
        let holders = self.holders().count().max(1);
        let automatic = self.keyspaces.all().filter(|it| it.has_automatic_replicas);
        let wanted = |it: &Keyspace| (it.id, self.default_replicas(it.service).min(holders));
        for (id, replicas) in automatic.map(wanted).collect::<Vec<_>>() {
            self.keyspaces.adjust_replicas(id, replicas);
        }
    }
}
