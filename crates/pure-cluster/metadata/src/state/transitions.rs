//! Records the changes of members that the groups have not carried out yet (docs/decisions/0088-transitions.md).
//!
//! ```text
//!   Join, Promote, Vote, Replace, Remove --> in transition --the groups have committed it--> Followed
//! ```
//!
//! The roles in the metadata are intentions. A script takes a reply, a list of members or a probe as permission to
//! destroy a machine, so all three show the state from before a transition until it has ended. Cluster version 1
//! records no transitions.

use super::Metadata;
use crate::keyspace::Shard;
use crate::member::{Member, Presence, Role, Transition};
use crate::version::Version;
use alloc::vec::Vec;
use base::{Index, NodeId};

impl Metadata {
    /// The members as clients see them, ascending by id: each as it was before its transition.
    pub fn shown_members(&self) -> Vec<Member> {
        let mut members: Vec<Member> = self.all().chain(self.departing()).cloned().collect();
        members.sort_by_key(|member| member.id);
        for member in &mut members {
            member.role = self.shown_role(member);
        }
        members
    }

    /// The role of a member as clients see it.
    pub fn shown_role(&self, member: &Member) -> Role {
        self.transition(member.id).map_or(member.role, |it| it.shown)
    }

    /// The members that are in transition, ascending by id.
    pub fn transitions(&self) -> impl Iterator<Item = (NodeId, &Transition)> {
        self.transitions.iter().map(|(node, transition)| (*node, transition))
    }

    /// The transition of a member or of a removed one.
    pub fn transition(&self, node: NodeId) -> Option<&Transition> {
        self.transitions.get(&node)
    }

    /// The removed members on which some group may still count.
    pub fn departing(&self) -> impl Iterator<Item = &Member> {
        self.transitions.values().filter_map(|transition| transition.removed.as_ref())
    }

    /// Whether this node is one of those.
    pub fn is_departing(&self, node: NodeId) -> bool {
        self.transition(node).is_some_and(|it| it.removed.is_some())
    }

    /// Whether a member is new or promoted, and is not known to vote in every group in which it should.
    pub fn is_arriving(&self, node: NodeId) -> bool {
        let is_rising =
            |it: &Transition| it.shown != Role::Voter || self.has_role(node, Role::Voter);
        self.has(node) && self.transition(node).is_some_and(is_rising)
    }

    /// Whether a standby has joined by itself, and may still take the place of a missing voter.
    pub fn is_newcomer(&self, node: NodeId) -> bool {
        self.has_role(node, Role::Standby) && self.transition(node).is_some_and(|it| it.is_newcomer)
    }

    /// Whether a member is a standby for which a vote is free.
    pub fn awaits_vote(&self, node: NodeId) -> bool {
        let may_vote = |it: &Member| {
            it.role == Role::Standby && it.presence != Presence::Offline && !it.is_vacating()
        };
        self.member(node).is_some_and(may_vote) && self.has_free_vote()
    }

    /// Whether it is undecided if a new member becomes a further voter or replaces one. Until that is decided it gets
    /// no replicas, which could make it a further voter of their groups.
    pub fn awaits_role(&self, node: NodeId) -> bool {
        self.is_arriving(node) && self.awaits_vote(node) && !self.keyspaces.has_holder(node)
    }

    /// Whether some shard has too few replicas, and this member is getting one of them.
    pub fn is_getting_replicas(&self, node: NodeId) -> bool {
        self.short_shards_without(node).any(|(shard, _)| shard.nodes.contains(&node))
    }

    /// Whether some shard has too few replicas, and the planner has yet to assign one that this member could take.
    pub fn may_get_replicas(&self, node: NodeId) -> bool {
        let can_take = |it: &Member| it.may_hold() && it.presence == Presence::Up;
        let has_vacancy = |shard: &Shard, replicas: usize| {
            shard.nodes.iter().filter(|it| self.lives(**it)).count() < replicas
        };
        self.member(node).is_some_and(can_take)
            && !self.keyspaces.is_drained(node)
            && self.short_shards_without(node).any(|(shard, replicas)| has_vacancy(shard, replicas))
    }

    /// The shards that have too few complete replicas and none on this node, each with the number that it should have.
    /// A shard without a majority does not count, because it cannot add any.
    fn short_shards_without(&self, node: NodeId) -> impl Iterator<Item = (&Shard, usize)> {
        let all =
            self.keyspaces.all().flat_map(|it| it.shards.iter().map(|shard| (shard, it.replicas)));
        all.filter(move |(shard, replicas)| {
            shard.complete_holders().all(|holder| holder != node)
                && shard.complete_holders().filter(|it| self.lives(*it)).count() < *replicas
                && shard.has_majority(|holder| self.lives(holder))
        })
    }

    /// Whether a node is a member, and is not dead.
    pub(super) fn lives(&self, node: NodeId) -> bool {
        self.member(node).is_some_and(|it| it.presence != Presence::Dead)
    }

    /// Whether a member is dead, and others have its vote and its shards. It only waits for its removal.
    pub fn is_replaced(&self, member: &Member) -> bool {
        member.presence == Presence::Dead
            && member.role == Role::Standby
            && !self.keyspaces.has_holder(member.id)
    }

    /// Begins the transition of a member that has had this role, or renews the one that it is in. Returns `None` at
    /// cluster version 1.
    pub(super) fn begin_transition(
        &mut self,
        index: Index,
        node: NodeId,
        shown: Role,
    ) -> Option<&mut Transition> {
        if self.version() < Version::V2 {
            return None;
        }
        let first = Transition { since: index, shown, is_newcomer: false, removed: None };
        let transition = self.transitions.entry(node).or_insert(first);
        transition.since = index;
        Some(transition)
    }

    /// Lets a member that has just become a standby take the place of a missing voter.
    pub(super) fn mark_newcomer(&mut self, node: NodeId) {
        if let Some(transition) = self.transitions.get_mut(&node) {
            transition.is_newcomer = true;
        }
    }

    /// Ends a transition, unless the member has changed again since the entry that the report is about.
    pub(super) fn end_transition(&mut self, node: NodeId, since: Index) {
        if self.transition(node).is_some_and(|it| it.since == since) {
            self.transitions.remove(&node);
        }
    }
}
