//! Plans where each shard's replicas and leader should be.
//!
//! A good placement survives the loss of a failure domain and spreads load evenly. Moving a replica
//! means copying its data, so the plan should also change the current placement as little as
//! possible. A plain hash ring moves little data, but balances load poorly.
//!
//! # Rules
//!
//! | Rule | If it cannot be met |
//! |---|---|
//! | A node holds at most one replica of a shard. | Planning fails. |
//! | A failure domain holds at most one replica of a shard. | Each domain holds as few as possible. |
//! | No node has more than 1.05 times its fair share of replicas. | The limit is raised as little as possible. |
//! | No node has less than 0.95 times its fair share of replicas. | The plan comes as close as possible. |
//!
//! A node's fair share is proportional to its weight. The upper limit is rounded up to a whole
//! number of replicas, and the lower limit is rounded down.
//!
//! Of all placements that satisfy these rules, the planner picks one that copies the fewest
//! replicas. It then assigns leaders among the planned replicas, using the same balance limits.
//!
//! # Algorithm
//!
//! The rules are expressed as a flow network, in which each unit of flow is one replica:
//!
//! ```text
//!   source --> shard --> (shard, domain) --> node --> sink
//!
//!   edge                   capacity                    cost
//!   source to shard        the replication factor      0
//!   shard to domain        the limit per domain        0
//!   domain to node         1                           0 if the replica exists, else a move
//!   node to sink           the node's maximum load     negative up to its minimum load
//! ```
//!
//! A binary search finds the smallest load limit ([`Excess`]) at which the maximum flow places
//! every replica. The minimum-cost flow at that limit is the placement with the fewest moves.
//!
//! To break ties, each shard prefers nodes that are neighbors on one of a few hash rings. This
//! keeps the number of distinct replica sets small, so it is unlikely that three simultaneous
//! failures hit all three replicas of any shard (Cidon et al., "Copysets", 2013).
//!
//! # Example
//!
//! Five equal nodes hold 30 shards with 3 replicas each, or 18 replicas per node. When a sixth node
//! joins, the fair share drops to 15, so each node should have between 14 and 16. The plan copies
//! 14 replicas to the new node, and moves nothing between the existing nodes.

mod capacity;
mod domains;
mod lead;
mod spread;

use crate::place::{Excess, Node, Placed, WEIGHT_MAX};
use alloc::vec::Vec;
use base::NodeId;
use core::fmt;

/// A replica that must be created to carry out a plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaCopy {
    /// The shard number.
    pub shard: usize,
    /// The node on which to create the replica.
    pub to: NodeId,
    /// The node whose replica should be removed afterward, or `None` if the shard is new or
    /// under-replicated.
    pub instead_of: Option<NodeId>,
}

/// A target placement, and the changes needed to reach it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// The target placement of each shard, in the same order as the input.
    pub shards: Vec<Placed>,
    /// The replicas to create, in shard order.
    pub copies: Vec<ReplicaCopy>,
    /// The shards that need a leadership transfer even though their current leader remains a
    /// replica.
    pub handovers: Vec<usize>,
    /// The limit on replicas per node that the plan satisfies, relative to the fair share.
    pub replicas: Excess,
    /// The limit on leaders per node that the plan satisfies, relative to the fair share.
    pub leaders: Excess,
}

/// The reason why no plan could be computed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PlanError {
    /// The replication factor is 0.
    NoReplicas,
    /// The replication factor exceeds the number of eligible nodes.
    TooFewNodes {
        /// The requested number of replicas per shard.
        replicas: usize,
        /// The number of eligible nodes.
        nodes: usize,
    },
    /// The same node appears more than once in the input.
    Twice(NodeId),
    /// An eligible node has a weight of 0 or above [`WEIGHT_MAX`].
    Weight(NodeId),
}

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoReplicas => write!(f, "a shard must have at least one replica"),
            Self::TooFewNodes { nodes: 0, .. } => {
                write!(
                    f,
                    "no members are available to hold shards; in a new cluster, wait until all \
                     members have started"
                )
            }
            Self::TooFewNodes { replicas, nodes } => write!(
                f,
                "not enough members for {replicas} replicas (only {nodes} available); start or add \
                 members, or request fewer replicas"
            ),
            Self::Twice(node) => write!(f, "{node} is listed more than once"),
            Self::Weight(node) => {
                write!(f, "the weight of {node} must be between 1 and {WEIGHT_MAX}")
            }
        }
    }
}

impl core::error::Error for PlanError {}

/// Computes a placement with `replicas` replicas per shard, starting from the current placement in
/// `shards`. See the module documentation for the rules.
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

/// Returns the replicas to create for a shard, pairing each with an old replica that it replaces,
/// if there is one.
fn copies_of(shard: usize, old: &[NodeId], new: &[NodeId]) -> Vec<ReplicaCopy> {
    let mut gone = old.iter().filter(|node| !new.contains(node));
    let added = new.iter().filter(|node| !old.contains(node));
    added.map(|to| ReplicaCopy { shard, to: *to, instead_of: gone.next().copied() }).collect()
}
