//! The inputs to the planner: the available nodes and the current placement of each shard.

use alloc::vec::Vec;
pub use base::NodeId;
use core::fmt;

/// A node, as seen by the planner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Node {
    /// The node's ID.
    pub id: NodeId,
    /// The node's capacity relative to the other nodes, from 1 to [`WEIGHT_MAX`].
    pub weight: u32,
    /// The node's failure domain, such as a machine, rack or zone. Nodes in the same domain may
    /// fail together.
    pub domain: u32,
    /// True if the node may hold replicas. False if it is being drained or is dead.
    pub stays: bool,
}

/// Converts the zone name of each node to a failure domain number. A node with an empty zone name
/// gets its own domain.
#[must_use]
pub fn domains<'a>(zones: impl Iterator<Item = &'a str>) -> Vec<u32> {
    let mut first = alloc::collections::BTreeMap::new();
    let domain = |(at, zone): (u32, &'a str)| {
        if zone.is_empty() { at } else { *first.entry(zone).or_insert(at) }
    };
    (0..).zip(zones).map(domain).collect()
}

/// The placement of a shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Placed {
    /// The nodes that hold a replica of the shard. Empty for a new shard.
    pub replicas: Vec<NodeId>,
    /// The node that leads the shard, if any.
    pub leader: Option<NodeId>,
}

/// The maximum weight of a node.
pub const WEIGHT_MAX: u32 = 10_000;

/// A limit on a node's load, in thousandths of its fair share. For example, 1,050 allows 5% more
/// than the fair share. The resulting number of replicas or leaders is rounded up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Excess(pub u32);

impl Excess {
    /// The excess that every plan allows. This slack prevents a small change to the cluster from
    /// moving many replicas.
    pub const USUAL: Self = Self(1_050);
}

impl fmt::Display for Excess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}", self.0 / 1_000, self.0 % 1_000)
    }
}
