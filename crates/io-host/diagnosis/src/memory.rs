//! Finds the members whose data is about to outgrow their memory, for `status` and `doctor`.

use crate::health::ClusterHealth;
use crate::text::size::size;
use proto::trimaranpb::DataMemory;
use std::fmt;

/// A member whose data and history use at least seven eighths of the memory that it has for them.
/// From that point on, it receives no more shards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LowMemory {
    /// The member's ID.
    pub id: u64,
    /// The member's name.
    pub name: String,
    /// The memory that its data and history use, in bytes.
    pub used: u64,
    /// The memory that they may use, in bytes.
    pub limit: u64,
}

impl LowMemory {
    /// Returns the members that are low on memory.
    #[must_use]
    pub fn find(health: &ClusterHealth) -> Vec<Self> {
        let low = health.nodes.iter().filter_map(|node| {
            let id = node.member.id;
            let memory = health.cluster_status.as_ref()?.memory.get(&id)?;
            let DataMemory { used, limit } = *memory;
            (used >= limit - limit / 8).then(|| Self { id, name: node.name(), used, limit })
        });
        low.collect()
    }
}

impl fmt::Display for LowMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, used, limit, .. } = self;
        if used > limit {
            let excess = size(used - limit);
            let limit = size(*limit);
            return write!(f, "{name} uses {excess} more than the {limit} that it has for data");
        }
        write!(
            f,
            "{name} uses {} of the {} of memory that it has for data",
            size(*used),
            size(*limit)
        )
    }
}
