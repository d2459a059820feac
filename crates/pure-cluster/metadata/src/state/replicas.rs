//! Answers what follows from the members and the keyspaces together: who should replicate a group, and who is owed a replica.

use super::{DesiredMembers, MemberRole, Metadata};
use crate::keyspace::{Holder, Keyspace, ServiceKind, Shard};
use crate::member::{Member, Presence, Role};
use crate::version::Version;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::limits::REPLICAS_USUAL;
use base::{GroupId, NodeId};
use model::servers::ServerList;

impl Metadata {
    /// The desired role of each node in a group. All members replicate the metadata, voters and learners the keyspace
    /// `default`, and its assigned nodes a shard.
    pub fn wanted(&self, group: GroupId) -> DesiredMembers {
        let has_started = |node| self.members.incarnation(node).is_some();
        if let Some(shard) = self.keyspaces.shard(group) {
            let role = |Holder { node, since }: &Holder| {
                // A new holder of a shard shows by its log that it has started.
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
        let needed = |node| {
            is_metadata && (self.members.is_departing(node) || self.keyspaces.has_holder(node))
        };
        let role_of_gone = |node| if needed(node) { MemberRole::Leaving } else { MemberRole::Gone };
        let gone = self.members.all_gone().map(|node| (node, role_of_gone(node)));
        let roles =
            self.members.all().map(|member| (member.id, role(member))).chain(gone).collect();
        DesiredMembers { by: if is_metadata { 0 } else { self.members.roles_changed().0 }, roles }
    }

    /// The list of servers.
    pub fn server_list(&self) -> ServerList {
        let awaits_replicas = |node| self.is_getting_replicas(node) || self.may_get_replicas(node);
        self.members.server_list(self.version(), awaits_replicas)
    }

    /// Whether it is undecided if a new member becomes a further voter or replaces one. Until that is decided it gets
    /// no replicas, which could make it a further voter of their groups.
    pub fn awaits_role(&self, node: NodeId) -> bool {
        self.members.is_arriving(node)
            && self.members.awaits_vote(node)
            && !self.keyspaces.has_holder(node)
    }

    /// Whether some shard has too few replicas, and this member is getting one of them.
    pub fn is_getting_replicas(&self, node: NodeId) -> bool {
        self.short_shards_without(node).any(|(shard, _)| shard.nodes.contains(&node))
    }

    /// Whether some shard has too few replicas, and the planner has yet to assign one that this member could take.
    pub fn may_get_replicas(&self, node: NodeId) -> bool {
        let can_take = |it: &Member| it.may_hold() && it.presence == Presence::Up;
        let has_vacancy = |shard: &Shard, replicas: usize| {
            shard.nodes.iter().filter(|it| self.members.lives(**it)).count() < replicas
        };
        self.members.get(node).is_some_and(can_take)
            && !self.members.is_drained(node)
            && self.short_shards_without(node).any(|(shard, replicas)| has_vacancy(shard, replicas))
    }

    /// The shards that have too few complete replicas and none on this node, each with the number that it should have.
    /// A shard without a majority does not count, because it cannot add any.
    fn short_shards_without(&self, node: NodeId) -> impl Iterator<Item = (&Shard, usize)> {
        let all =
            self.keyspaces.all().flat_map(|it| it.shards.iter().map(|shard| (shard, it.replicas)));
        all.filter(move |(shard, replicas)| {
            !shard.is_complete_on(node)
                && shard.complete_holders().filter(|it| self.members.lives(*it)).count() < *replicas
                && shard.has_majority(|holder| self.members.lives(holder))
        })
    }

    /// Whether a member is dead, and others have its vote and its shards. It only waits for its removal.
    pub fn is_replaced(&self, member: &Member) -> bool {
        member.presence == Presence::Dead
            && member.role == Role::Standby
            && !self.keyspaces.has_holder(member.id)
    }

    /// The members that may hold shards.
    pub(super) fn holders(&self) -> impl Iterator<Item = &Member> {
        let is_replaced = |it: &Member| self.version() >= Version::V2 && self.is_replaced(it);
        self.members.holders().filter(move |it| !is_replaced(it))
    }

    /// The members that a placement may name. It may have been planned before a drain, whose success has meanwhile
    /// permitted the operator to stop that member.
    pub(super) fn assignable(&self) -> BTreeSet<NodeId> {
        let candidates = self.members.all().filter(|it| it.role != Role::Learner);
        let mut nodes: BTreeSet<NodeId> = candidates.map(|it| it.id).collect();
        if self.version() >= Version::V2 {
            nodes.retain(|it| !self.members.is_drained(*it) || self.keyspaces.has_holder(*it));
        }
        nodes
    }

    /// The number of replicas that a keyspace has unless an operator sets one, if there are enough members. A service
    /// without shards stands for a whole cluster of its own kind, and tolerates as many failures as `default`.
    pub fn usual_replicas(&self, service: ServiceKind) -> usize {
        if service.is_sharded() {
            return REPLICAS_USUAL;
        }
        if self.version() < Version::V2 {
            return self.members.voters_max();
        }
        // A newcomer and the dead voter whose place it takes count as one.
        let has_lost_vote = |it: &Member| it.role == Role::Standby && it.presence == Presence::Dead;
        let counted = self.holders().filter(|it| !has_lost_vote(it) && !self.awaits_role(it.id));
        counted.count().min(self.members.voters_max()).max(1)
    }

    /// Makes the automatic numbers of replicas follow the members. The planner then adds or removes replicas.
    pub(super) fn adjust_replicas(&mut self) {
        let holders = self.holders().count().max(1);
        let automatic = self.keyspaces.all().filter(|it| it.has_automatic_replicas);
        let wanted = |it: &Keyspace| (it.id, self.usual_replicas(it.service).min(holders));
        for (id, replicas) in automatic.map(wanted).collect::<Vec<_>>() {
            self.keyspaces.adjust_replicas(id, replicas);
        }
    }
}
