//! Consistent hashing (Karger et al., "Consistent hashing and random trees", 1997).
//!
//! Each node is hashed to many points on a ring. A key belongs to the node at the next point after
//! the key's hash, and further copies go to the next distinct nodes.
//!
//! ```text
//!        n1    n2 n1  n3      n2   n3
//!   -----o-----o--o---o-------o----o----->
//!                   x
//! ```
//!
//! Here, a key that hashes to `x` belongs to n3, and its second copy goes to n2. If n3 is removed,
//! the key moves to n2 and the second copy to n1.
//!
//! Adding or removing a node moves only that node's keys. How evenly the keys are spread depends on
//! the number of points: with 16 nodes and 128 points per node, the busiest node gets about 1.2
//! times the average. Use [`crate::plan`] for a tighter balance.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::NodeId;
use base::checksum::hash64;

/// The default number of points per unit of weight.
pub const POINTS: u32 = 128;

/// The maximum number of points per node.
pub const POINTS_MAX: u32 = 1 << 20;

/// The [accounted size](base::limits#accounted-sizes) of a point, in bytes.
const POINT_COST: usize = 16;
base::assert_cost!((u64, NodeId), POINT_COST);

/// A consistent hash ring.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ring {
    /// The points on the ring in ascending order, each with the node that owns it.
    points: Vec<(u64, NodeId)>,
    /// The number of points that a node gets per unit of weight.
    points_per_weight: u32,
    /// Mixed into the hash, so that rings with different salts order the nodes differently.
    salt: u64,
}

impl Default for Ring {
    fn default() -> Self {
        Self::new(POINTS)
    }
}

impl Ring {
    /// Creates an empty ring that gives each node `points_per_weight` points per unit of weight.
    #[must_use]
    pub const fn new(points_per_weight: u32) -> Self {
        Self::salted(points_per_weight, 0)
    }

    /// Like [`Ring::new`], but with a salt that changes the order of the nodes.
    #[must_use]
    pub const fn salted(points_per_weight: u32, salt: u64) -> Self {
        Self { points: Vec::new(), points_per_weight, salt }
    }

    /// Adds a node to the ring, or changes the weight of an existing node. A node with a weight of
    /// 0 owns no keys.
    pub fn add_node(&mut self, node: NodeId, weight: u32) {
        self.remove_node(node);
        let count = self.points_per_weight.saturating_mul(weight).min(POINTS_MAX);
        let numbers = 0..count;
        let salt = self.salt;
        self.points.extend(numbers.map(|number| (point(salt, node, number), node)));
        self.points.sort_unstable();
    }

    /// Removes a node. Returns true if it was on the ring.
    pub fn remove_node(&mut self, node: NodeId) -> bool {
        let before = self.points.len();
        self.points.retain(|(_, other)| *other != node);
        self.points.len() < before
    }

    /// Returns the node that owns `key`, or `None` if the ring is empty.
    #[must_use]
    pub fn locate(&self, key: &[u8]) -> Option<NodeId> {
        let next = self.points.get(self.first(hash64(key))).or_else(|| self.points.first());
        next.map(|(_, node)| *node)
    }

    /// Returns the first `copies` distinct nodes for `key`, starting with its owner. Returns fewer
    /// if the ring does not have enough nodes.
    #[must_use]
    pub fn owners(&self, key: &[u8], copies: usize) -> Vec<NodeId> {
        self.walk(hash64(key)).take(copies).collect()
    }

    /// Iterates over all nodes in ring order, starting at the hash `at` and yielding each node
    /// once. Callers can skip nodes to limit their load or to spread replicas across failure
    /// domains.
    pub fn walk(&self, at: u64) -> impl Iterator<Item = NodeId> {
        let (before, after) = self.points.split_at(self.first(at));
        let mut seen = BTreeSet::new();
        after.iter().chain(before).map(|(_, node)| *node).filter(move |node| seen.insert(*node))
    }

    /// Returns the points on the ring in ascending order, each with the node that owns it.
    #[must_use]
    pub fn points(&self) -> &[(u64, NodeId)] {
        &self.points
    }

    /// Returns the index of the first point at or after `at`.
    fn first(&self, at: u64) -> usize {
        self.points.partition_point(|(point, _)| *point < at)
    }

    /// Returns the memory used by the ring, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.points.capacity() * POINT_COST
    }
}

fn point(salt: u64, node: NodeId, number: u32) -> u64 {
    let mut bytes = [0; 20];
    for (place, byte) in bytes
        .iter_mut()
        .zip(salt.to_le_bytes().into_iter().chain(node.0.to_le_bytes()).chain(number.to_le_bytes()))
    {
        *place = byte;
    }
    hash64(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const KEYS: u64 = 20_000;

    fn ring(nodes: u64) -> Ring {
        let mut ring = Ring::default();
        (1..=nodes).for_each(|node| ring.add_node(NodeId(node), 1));
        ring
    }

    fn owners(ring: &Ring) -> Vec<NodeId> {
        (0..KEYS).filter_map(|key| ring.locate(&key.to_le_bytes())).collect()
    }

    fn shares(ring: &Ring) -> BTreeMap<NodeId, u64> {
        let mut shares = BTreeMap::new();
        owners(ring).into_iter().for_each(|owner| *shares.entry(owner).or_default() += 1);
        shares
    }

    #[test]
    fn adding_a_node_moves_only_its_share_of_keys_and_only_to_it() {
        let mut ring = ring(5);
        let before = owners(&ring);
        ring.add_node(NodeId(6), 1);
        let after = owners(&ring);
        let moved: Vec<_> = before.iter().zip(&after).filter(|(old, new)| old != new).collect();
        assert!(
            moved.iter().all(|(_, new)| **new == NodeId(6)),
            "keys should only move to the new node"
        );
        let sixth = KEYS / 6;
        assert!((sixth / 2..sixth * 2).contains(&(moved.len() as u64)), "{}", moved.len());
        assert!(ring.remove_node(NodeId(6)) && !ring.remove_node(NodeId(6)));
        assert_eq!(owners(&ring), before, "removing the node should restore the original owners");
    }

    #[test]
    fn key_share_follows_weight_and_zero_weight_owns_no_keys() {
        let mut ring = ring(4);
        ring.add_node(NodeId(1), 3);
        ring.add_node(NodeId(2), 0);
        let shares = shares(&ring);
        assert_eq!(shares.get(&NodeId(2)), None);
        let heavy = shares[&NodeId(1)];
        let light = shares[&NodeId(3)];
        assert!(heavy > 2 * light && heavy < 5 * light, "{heavy} and {light}");
    }

    #[test]
    fn owners_are_distinct_and_keep_their_order_when_one_is_removed() {
        let mut ring = ring(4);
        let all = ring.owners(b"key", 9);
        assert_eq!(all.len(), 4);
        assert_eq!(ring.owners(b"key", 2), all[..2]);
        assert_eq!(ring.locate(b"key"), Some(all[0]));
        ring.remove_node(all[1]);
        assert_eq!(ring.owners(b"key", 2), [all[0], all[2]]);
        assert_eq!(Ring::default().locate(b"key"), None);
    }

    #[test]
    fn walking_past_full_nodes_finds_an_owner_for_every_key() {
        let ring = ring(8);
        let most = (KEYS / 8) * 5 / 4;
        let mut held: BTreeMap<NodeId, u64> = BTreeMap::new();
        for key in 0..KEYS {
            let capacity = |node: &NodeId| held.get(node).is_none_or(|held| *held < most);
            let owner = ring
                .walk(hash64(&key.to_le_bytes()))
                .find(capacity)
                .expect("some node should have capacity");
            *held.entry(owner).or_default() += 1;
        }
        assert_eq!(held.len(), 8, "every node should own keys: {held:?}");
    }
}
