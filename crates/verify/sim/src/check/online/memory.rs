//! Checks that a node's shards stay within its working memory, like a container would.
//!
//! The checker measures the logs and the unsaved values afresh, instead of reading the totals of the
//! node's account. It runs after every turn, and after a restart before the first one.

use crate::hardware::host::groups;
use crate::record::{Violation, name};
use base::memory::MemoryShares;
use base::{GroupId, Index};
use consensus::entry::Entry;
use node::lane::Lane;

/// The number of entries of the largest size by which a node may exceed its memory. It always lets
/// a keyspace make progress with one write from each node, however large that is.
const OVERSIZED_ENTRIES_MAX: u64 = 16;

/// Compares the memory that nodes use with their limit.
#[derive(Debug)]
pub(crate) struct MemoryChecker {
    shares: MemoryShares,
    /// The size of the largest entry that any node has held, in bytes.
    largest_entry: u64,
}

impl MemoryChecker {
    pub(crate) const fn new(shares: MemoryShares) -> Self {
        Self { shares, largest_entry: 0 }
    }

    /// Returns a violation if the node would have been killed.
    pub(crate) fn check(&mut self, node: usize, lane: &Lane) -> Option<Violation> {
        let memory = lane.replica_memory();
        if memory.log + memory.unsaved_values <= self.shares.working {
            return None;
        }
        let mut used = memory.unsaved_values;
        for entry in groups(lane).filter(|it| *it != GroupId::METADATA).flat_map(|it| log(lane, it))
        {
            used += entry.cost() as u64;
            self.largest_entry = self.largest_entry.max(entry.cost() as u64);
        }
        let limit = self.shares.working + OVERSIZED_ENTRIES_MAX * self.largest_entry;
        (used > limit).then(|| {
            let what = format!("holds {used} bytes of entries and values, but only has {limit}");
            Violation::new("memory", format!("{} {what}", name(node)))
        })
    }
}

/// Returns the entries that a replica has in memory.
fn log(lane: &Lane, group: GroupId) -> impl Iterator<Item = &Entry> {
    lane.replica(group).into_iter().flat_map(|protocol| {
        (protocol.status().first.0..).map_while(|index| protocol.entry(Index(index)))
    })
}
