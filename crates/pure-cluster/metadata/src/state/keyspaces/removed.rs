//! Updates shard placement when a node is removed.
//!
//! The removed node may still be a voter in a shard's group, so it loses its assignment but remains
//! a holder until the shard has settled. If it was the target of a move, completing that move would
//! drop a good replica without adding one. In that case, the holder that was going to be dropped is
//! assigned again.

use super::Keyspaces;
use super::tombstones::HOLDERS_MAX;
use crate::keyspace::{Holder, Shard};
use alloc::vec::Vec;
use base::{Index, NodeId};

impl Keyspaces {
    /// Returns true if `node` is a holder of any shard.
    pub fn has_holder(&self, node: NodeId) -> bool {
        self.shards().any(|shard| shard.since(node).is_some())
    }

    /// Reassigns the shards of `old` to `new`. The new node becomes a holder as of `index`, so it
    /// never bootstraps one of their groups.
    ///
    /// A shard that already has the maximum number of holders is skipped. It has to settle first,
    /// after which the planner adds the missing replica.
    pub(in crate::state) fn on_replaced(&mut self, index: Index, old: NodeId, new: NodeId) {
        for shard in self.all.values_mut().flat_map(|keyspace| &mut keyspace.shards) {
            if shard.nodes.contains(&old) && shard.holders.len() < HOLDERS_MAX {
                shard.nodes.retain(|node| *node != old);
                shard.nodes.push(new);
                shard.nodes.sort_unstable();
                shard.hold(index);
                base::invariant!(I162, shard.since(new) > Some(shard.made));
                if shard.leader == old {
                    shard.leader = new;
                }
            }
        }
    }

    /// Removes a node from the assignments of all shards.
    fn on_left(&mut self, index: Index, node: NodeId) {
        self.tombstones.on_cleared(node, Index(u64::MAX));
        for shard in self.all.values_mut().flat_map(|keyspace| &mut keyspace.shards) {
            if shard.since(node).is_some() {
                shard.moving = true;
                shard.assigned = index;
                shard.nodes.retain(|it| *it != node);
            }
            if shard.leader == node {
                shard.leader = shard.nodes.first().copied().unwrap_or_default();
            }
        }
    }

    /// Unassigns a removed node. Wherever it was about to replace another holder, the oldest such
    /// holder is assigned again. That includes holders added by an unfinished move, which may
    /// already have the data and be voting.
    pub(in crate::state) fn on_removed(
        &mut self,
        index: Index,
        node: NodeId,
        is_member: impl Fn(NodeId) -> bool,
    ) {
        let shards = self.all.values().flat_map(|keyspace| &keyspace.shards);
        let wanted: Vec<usize> = shards.map(|shard| shard.nodes.len()).collect();
        self.on_left(index, node);
        let shards = self.all.values_mut().flat_map(|keyspace| &mut keyspace.shards);
        for (shard, wanted) in shards.zip(wanted) {
            let Shard { nodes, holders, .. } = shard;
            for Holder { node: id, .. } in holders {
                if nodes.len() < wanted && *id != node && is_member(*id) && !nodes.contains(id) {
                    nodes.push(*id);
                }
            }
            nodes.sort_unstable();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{GROUP, assign, keyspaces, nodes};
    use super::*;

    #[test]
    fn a_replica_counts_as_the_last_one_until_the_move_to_others_settles() {
        let mut all = keyspaces();
        assign(&mut all, 6, &[1, 4, 5]);
        all.on_left(Index(7), NodeId(2));
        all.on_left(Index(8), NodeId(3));
        let has_last_replica_on = |all: &Keyspaces, id| {
            crate::state::risks::v1::has_last_replica(all, NodeId(id), |node| {
                ![2, 3].contains(&node.0)
            })
        };
        assert!(!has_last_replica_on(&all, 4), "node 4 has no data yet");
        assert!(has_last_replica_on(&all, 1), "the two new holders have no data yet");
        all.on_settled(Index(9), GROUP, Index(8));
        assert!(!has_last_replica_on(&all, 1));
    }

    #[test]
    fn removing_the_target_of_a_move_keeps_the_source_replica() {
        let mut all = keyspaces();
        assign(&mut all, 6, &[1, 2, 4]);
        all.on_removed(Index(7), NodeId(4), |_| true);
        let shard = all.shard(GROUP).unwrap();
        assert_eq!((shard.nodes.clone(), shard.assigned), (nodes(&[1, 2, 3]), Index(7)));
        all.on_settled(Index(8), GROUP, Index(7));
        all.on_removed(Index(9), NodeId(3), |_| true);
        assert_eq!(
            all.shard(GROUP).unwrap().nodes,
            nodes(&[1, 2]),
            "no other node holds the shard"
        );
    }

    /// Regression test: the shard dropped a voter in favor of a replacement that no longer existed,
    /// and ended up one replica short.
    #[test]
    fn removing_a_move_target_keeps_the_target_of_an_earlier_unfinished_move() {
        let mut all = keyspaces();
        assign(&mut all, 6, &[1, 2, 4]);
        all.on_removed(Index(7), NodeId(3), |_| true);
        assign(&mut all, 8, &[1, 2, 5]);
        all.on_removed(Index(9), NodeId(5), |id| id != NodeId(3));
        assert_eq!(all.shard(GROUP).unwrap().nodes, nodes(&[1, 2, 4]));
    }
}
