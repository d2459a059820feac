//! Repairs the placement of individual shards when the cluster-wide plan cannot be used.
//!
//! That happens if too few members are left to compute a plan, if the plan would move a shard off a
//! member that is offline for maintenance, or if it would move a shard to a member that cannot take
//! it. Only the replicas that need repair are moved, so the load may be uneven until a cluster-wide
//! plan can be used again.

use super::PlannerView;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::NodeId;
use metadata::keyspace::Shard;
use metadata::member::{Member, Presence};
use placement::place::Placed;

/// Chooses replacement nodes for the replicas that shards have lost.
pub(super) struct Substitutes<'a> {
    view: &'a PlannerView<'a>,
    /// The number of shards on each node, including the ones assigned by this pass.
    load: BTreeMap<NodeId, u64>,
}

impl<'a> Substitutes<'a> {
    pub(super) fn new(view: &'a PlannerView<'a>) -> Self {
        let mut load = BTreeMap::new();
        for node in view.keyspaces.shards().flat_map(|shard| &shard.nodes) {
            *load.entry(*node).or_default() += 1;
        }
        Self { view, load }
    }

    /// Returns true if the shard has the wrong number of replicas, or has a replica on a node that
    /// is dead, drained or out of space.
    pub(super) fn is_needed(&self, shard: &Shard, replicas: usize) -> bool {
        shard.nodes.len() != replicas || !shard.nodes.iter().all(|node| self.may_stay(shard, *node))
    }

    /// Returns true if a planned placement keeps the replicas on offline members, and only adds
    /// nodes that can take a replica.
    pub(super) fn can_follow(&self, shard: &Shard, planned: &Placed) -> bool {
        let is_offline =
            |node: NodeId| self.view.has_presence(node, Presence::Offline) && self.may_keep(node);
        let mut leaving = shard.nodes.iter().filter(|node| !planned.replicas.contains(node));
        let mut arriving = planned.replicas.iter().filter(|node| !shard.nodes.contains(node));
        !leaving.any(|node| is_offline(*node))
            && !planned.replicas.iter().any(|node| self.view.is_move_blocked_by(shard, *node))
            && !self.drops_healthy_replica(shard, planned)
            && arriving.all(|node| self.view.can_take(shard, *node))
    }

    /// Returns true if a planned placement reduces the number of replicas by dropping a healthy one,
    /// although it keeps one that is suspected to be down.
    fn drops_healthy_replica(&self, shard: &Shard, planned: &Placed) -> bool {
        let is_healthy = |node: NodeId| self.may_stay(shard, node) && !self.view.is_suspected(node);
        planned.replicas.len() < shard.nodes.len()
            && planned.replicas.iter().any(|node| self.view.is_suspected(*node))
            && shard.nodes.iter().any(|node| is_healthy(*node) && !planned.replicas.contains(node))
    }

    /// Returns a placement for the shard that replaces as many lost replicas as possible.
    pub(super) fn place(&mut self, shard: &Shard, replicas: usize) -> Placed {
        let (mut nodes, mut lost): (Vec<NodeId>, Vec<NodeId>) =
            shard.nodes.iter().partition(|node| self.may_stay(shard, **node));
        while nodes.len() > replicas
            && let Some(surplus) = self.least_useful(&nodes)
        {
            nodes.retain(|node| *node != surplus);
            self.load.entry(surplus).and_modify(|load| *load = load.saturating_sub(1));
        }
        while nodes.len() < replicas
            && let Some(substitute) = self.best_substitute(shard, &nodes)
        {
            *self.load.entry(substitute).or_default() += 1;
            nodes.push(substitute);
        }
        // A move to a dead node would never finish. Cancel it if it only adds replicas; otherwise
        // cancelling would lose a replica.
        let is_complete = |node: &NodeId| shard.is_complete_on(*node);
        if shard.holders.iter().all(|holder| shard.nodes.contains(&holder.node)) {
            lost.retain(|node| is_complete(node) || !self.view.has_presence(*node, Presence::Dead));
        }
        // Keep the nodes that could not be replaced, preferring drained nodes over dead ones.
        lost.sort_by_key(|node| self.view.has_presence(*node, Presence::Dead));
        lost.truncate(replicas.saturating_sub(nodes.len()));
        let leader = nodes.iter().find(|node| **node == shard.leader).or(nodes.first()).copied();
        nodes.extend(lost);
        nodes.sort_unstable();
        Placed { replicas: nodes, leader }
    }

    fn may_stay(&self, shard: &Shard, node: NodeId) -> bool {
        self.may_keep(node) && !self.view.is_move_blocked_by(shard, node)
    }

    fn may_keep(&self, node: NodeId) -> bool {
        self.view.members.get(node).is_some_and(|it| it.presence != Presence::Dead)
            && !self.view.members.is_drained(node)
    }

    /// Returns the best replacement node. Prefers the zone with the fewest of `nodes`, and then the
    /// lowest load relative to weight.
    fn best_substitute(&self, shard: &Shard, nodes: &[NodeId]) -> Option<NodeId> {
        let is_able = |it: &&Member| {
            it.may_hold()
                && it.presence == Presence::Up
                && self.may_keep(it.id)
                && self.view.can_take(shard, it.id)
                && !nodes.contains(&it.id)
        };
        let able = self.view.members.all().filter(is_able);
        able.min_by_key(|it| self.crowding(it, nodes)).map(|it| it.id)
    }

    /// Returns the replica to drop first: one that is suspected to be down, or else the most crowded.
    fn least_useful(&self, nodes: &[NodeId]) -> Option<NodeId> {
        let members = nodes.iter().filter_map(|node| self.view.members.get(*node));
        members
            .max_by_key(|it| (self.view.is_suspected(it.id), self.crowding(it, nodes)))
            .map(|it| it.id)
    }

    /// Returns the number of `nodes` in the member's zone, and the member's load relative to its
    /// weight.
    fn crowding(&self, member: &Member, nodes: &[NodeId]) -> (usize, u64) {
        let zone = &member.site.zone;
        let others = nodes.iter().filter_map(|node| self.view.members.get(*node));
        let in_zone = others.filter(|it| !zone.is_empty() && it.site.zone == *zone).count();
        let load = self.load.get(&member.id).copied().unwrap_or_default();
        let scale = u64::from(placement::place::WEIGHT_MAX);
        (in_zone, load * scale / u64::from(member.site.weight.max(1)))
    }
}
