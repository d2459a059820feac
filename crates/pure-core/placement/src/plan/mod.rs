//! Plans the placement of replicas and leaders, with as few moves from the current placement as possible.
//!
//! ```text
//!   a plan keeps                                               fallback
//!   one replica of a shard on a node                           always
//!   one in a failure domain, as long as there are enough       as few as possible in one
//!   no node above 1.05 times its share of replicas             as little above it as possible
//!   no node below 0.95 times its share                         as near to it as possible
//!   as many replicas where they are as these four allow        always: it is a minimum-cost flow
//!   the same for leaders, among the replicas                   the same
//!   few different sets of nodes                                best effort
//! ```
//!
//! A node's share is proportional to its weight. A binary search finds the smallest excess at which a flow through
//! the network of shards, domains and nodes places every replica. The minimum-cost flow makes the fewest moves.
//!
//! Each shard prefers nodes that are neighbours on one of a few rings, which keeps the number of distinct replica
//! sets small. When three nodes fail at once, it is then unlikely that any shard loses all its replicas (Cidon et
//! al., "Copysets", 2013).

mod capacity;
mod domains;
mod lead;
mod spread;

use crate::place::{Excess, Node, Placed, WEIGHT_MAX};
use alloc::vec::Vec;
use base::NodeId;
use core::fmt;

/// A replica that must be created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaCopy {
    /// The number of the shard.
    pub shard: usize,
    /// The node that gets the replica.
    pub to: NodeId,
    /// The replica to remove afterwards; `None` for a new or under-replicated shard.
    pub instead_of: Option<NodeId>,
}

/// The target placement and the moves that reach it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// Where the shards will be, in the order in which they were given.
    pub shards: Vec<Placed>,
    /// The replicas that must be made, shard by shard.
    pub copies: Vec<ReplicaCopy>,
    /// The shards whose leadership moves although the current leader remains a replica.
    pub handovers: Vec<usize>,
    /// How far above its share of replicas a node may be.
    pub replicas: Excess,
    /// How far above its share of leaders a node may be.
    pub leaders: Excess,
}

/// Why planning failed. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PlanError {
    /// The replication factor is 0.
    NoReplicas,
    /// The replication factor exceeds the number of eligible nodes.
    TooFewNodes {
        /// Replicas of each shard.
        replicas: usize,
        /// Nodes that stay.
        nodes: usize,
    },
    /// A node is named twice.
    Twice(NodeId),
    /// An eligible node's weight is 0 or above `WEIGHT_MAX`.
    Weight(NodeId),
}

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoReplicas => write!(f, "0 replicas: a shard needs at least one"),
            Self::TooFewNodes { nodes: 0, .. } => {
                write!(
                    f,
                    "no node can hold shards yet; a new cluster first needs all of its members to start"
                )
            }
            Self::TooFewNodes { replicas, nodes } => write!(
                f,
                "{replicas} replicas need as many nodes, but only {nodes} can hold them now; start or add \
                 nodes, or ask for fewer replicas"
            ),
            Self::Twice(node) => write!(f, "{node} is named twice"),
            Self::Weight(node) => {
                write!(f, "the weight of {node} must be 1 to {WEIGHT_MAX}")
            }
        }
    }
}

impl core::error::Error for PlanError {}

/// Plans the placement of `replicas` replicas of each shard.
pub fn plan(nodes: &[Node], shards: &[Placed], replicas: usize) -> Result<Plan, PlanError> {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable_by_key(|node| node.id);
    check(&nodes, replicas)?;
    nodes.retain(|node| node.stays);
    let (replicas, held) = spread::spread(&nodes, shards, replicas);
    let (leaders, led) = lead::lead(&nodes, shards, &held);
    let copies = shards.iter().zip(&held).enumerate();
    let copies = copies.flat_map(|(shard, (old, new))| copies_of(shard, &old.replicas, new));
    let handed = |(old, (new, leader)): (&Placed, (&Vec<NodeId>, &NodeId))| {
        old.leader.is_some_and(|old| old != *leader && new.contains(&old))
    };
    let pairs = shards.iter().zip(held.iter().zip(&led)).enumerate();
    let handovers = pairs.filter(|(_, pair)| handed(*pair)).map(|(shard, _)| shard).collect();
    let copies = copies.collect();
    let placed = |(replicas, leader)| Placed { replicas, leader: Some(leader) };
    let shards = held.into_iter().zip(led).map(placed).collect();
    Ok(Plan { shards, copies, handovers, replicas, leaders })
}

fn check(nodes: &[Node], replicas: usize) -> Result<(), PlanError> {
    if replicas == 0 {
        return Err(PlanError::NoReplicas);
    }
    let twice = nodes.iter().zip(nodes.iter().skip(1)).find(|(one, next)| one.id == next.id);
    if let Some((node, _)) = twice {
        return Err(PlanError::Twice(node.id));
    }
    let mut stay = nodes.iter().filter(|node| node.stays);
    let count = stay.clone().count();
    if let Some(node) = stay.find(|node| !(1..=WEIGHT_MAX).contains(&node.weight)) {
        return Err(PlanError::Weight(node.id));
    }
    if count < replicas {
        return Err(PlanError::TooFewNodes { replicas, nodes: count });
    }
    Ok(())
}

/// Pairs each new replica with the replica that it replaces, if any.
fn copies_of(shard: usize, old: &[NodeId], new: &[NodeId]) -> Vec<ReplicaCopy> {
    let mut gone = old.iter().filter(|node| !new.contains(node));
    let added = new.iter().filter(|node| !old.contains(node));
    added.map(|to| ReplicaCopy { shard, to: *to, instead_of: gone.next().copied() }).collect()
}
