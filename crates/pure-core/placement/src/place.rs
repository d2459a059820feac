//! The inputs of placement planning: nodes and shard placements.

use alloc::vec::Vec;
pub use base::NodeId;
use core::fmt;

/// A node as input to the planner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Node {
    /// Its id.
    pub id: NodeId,
    /// The capacity relative to other nodes; at least 1.
    pub weight: u32,
    /// The failure domain, such as a machine, rack or zone.
    pub domain: u32,
    /// Whether the node may hold replicas. False if it is drained or dead.
    pub stays: bool,
}

/// Numbers the failure domains of nodes with these zones. A node with an empty zone is a domain of its own.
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
    /// The nodes that hold it; none if it is new.
    pub replicas: Vec<NodeId>,
    /// The replica that leads.
    pub leader: Option<NodeId>,
}

/// The greatest weight of a node.
pub const WEIGHT_MAX: u32 = 10_000;

/// A node's maximum load in thousandths of its fair share. The resulting count is rounded up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Excess(pub u32);

impl Excess {
    /// The slack that every plan allows, so that adding one node does not move everything.
    pub const USUAL: Self = Self(1_050);
}

impl fmt::Display for Excess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}", self.0 / 1_000, self.0 % 1_000)
    }
}
