//! Computes how much disk space a node needs for its data, and describes how much capacity it has
//! left.
//!
//! The sizing guide, `doctor`, the planner and the tests all use the formula in
//! [`DataSize::disk_bytes`]. For example, with the default 64 MiB segments, a node that has 1 GiB
//! of keys and small values and one copy of 10 GiB of large values needs:
//!
//! ```text
//!   two checkpoints of the small data     2 *  1 GiB    2 GiB
//!   the large values                      1 * 10 GiB   10 GiB
//!   working space                         3 * 11 GiB   33 GiB
//!   fixed overhead                       16 * 64 MiB    1 GiB
//!                                                      46 GiB
//! ```

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, NodeId};
use core::fmt::Display;

/// The maximum number of rejected shard copies that a node reports.
pub const REJECTED_MAX: usize = 64;

/// The fixed disk overhead in log segments, which is 1 GiB by default. It covers the log, the
/// reserve, and free space for the next checkpoint.
pub const FIXED_SEGMENTS: u64 = 16;

/// The size of a node's data in bytes, split by how it is stored.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DataSize {
    /// Keys and small values, which are kept in memory and written to every checkpoint.
    pub small: u64,
    /// Large values, which are kept only on disk and shared between checkpoints.
    pub large: u64,
}

/// The disk space and memory that a node needs in order to take on new replicas, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[expect(missing_docs, reason = "the fields count bytes")]
pub struct CopySize {
    pub disk: u64,
    pub memory: u64,
}

impl CopySize {
    /// Subtracts `taken` from both sizes, saturating at zero.
    #[must_use]
    pub const fn less(self, taken: Self) -> Self {
        Self {
            disk: self.disk.saturating_sub(taken.disk),
            memory: self.memory.saturating_sub(taken.memory),
        }
    }

    /// Returns the shortfall if this does not fit into the `spare` capacity of `node`. Memory is
    /// checked before disk space.
    #[must_use]
    pub const fn shortfall(self, node: NodeId, spare: Self) -> Option<Shortfall> {
        if self.memory > spare.memory {
            Some(Shortfall { node, is_memory: true, needed: self.memory, spare: spare.memory })
        } else if self.disk > spare.disk {
            Some(Shortfall { node, is_memory: false, needed: self.disk, spare: spare.disk })
        } else {
            None
        }
    }
}

impl core::ops::AddAssign for CopySize {
    fn add_assign(&mut self, other: Self) {
        self.disk = self.disk.saturating_add(other.disk);
        self.memory = self.memory.saturating_add(other.memory);
    }
}

/// Describes a member that does not have enough capacity for new replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shortfall {
    /// The member's ID.
    pub node: NodeId,
    /// True if the member is short of memory, and false if it is short of disk space.
    pub is_memory: bool,
    /// The number of bytes that the replicas need.
    pub needed: u64,
    /// The number of bytes that the member has available.
    pub spare: u64,
}

impl Shortfall {
    /// Describes the shortfall and how to fix it, referring to the member as `name`. The text is
    /// phrased to follow the word "needs".
    #[must_use]
    pub fn describe(&self, name: impl Display) -> String {
        format!(
            "{} MB of {} on {name}, but only {} MB is available; add capacity, add a member, or \
             delete data and then run `trimaran ctl compaction` and `trimaran ctl defrag`",
            self.needed.div_ceil(1_000_000),
            if self.is_memory { "memory" } else { "disk space" },
            self.spare / 1_000_000
        )
    }
}

/// The kinds of entries that a log still accepts as its disk fills up. Each level also accepts
/// everything in the levels before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LogSpace {
    /// Only internal records, such as votes and the entries that keep time for sessions. Reads
    /// depend on these.
    Internal,
    /// Also compactions, without which deletions do not free any disk space.
    Compactions,
    /// Also range deletions, and the sessions that ZooKeeper clients need in order to read.
    BulkDeletions,
    /// Also all other commands that do not store new data.
    Deletions,
    /// Also commands that store new data. A log on a full disk is never at this level.
    Writes,
}

impl LogSpace {
    /// Returns the level for a log on a full disk, given that it has `free_bytes` left. Each
    /// level's share of the space also covers the writes that arrive before the next heartbeat
    /// reports the new level.
    #[must_use]
    pub fn of(free_bytes: u64, segment_bytes: u64) -> Self {
        const INTERNAL_BYTES_MIN: u64 = 4 << 10;
        let share = segment_bytes / 32;
        let internal = INTERNAL_BYTES_MIN.max(share);
        if free_bytes <= internal {
            Self::Internal
        } else if free_bytes <= internal + share {
            Self::Compactions
        } else if free_bytes <= internal + 2 * share {
            Self::BulkDeletions
        } else {
            Self::Deletions
        }
    }
}

/// The capacity that a node has available for background work, after reserving a share for client
/// writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Headroom {
    /// The size of the largest shard copy that fits. Without a memory limit, `memory` is close to
    /// `u64::MAX`.
    pub spare: CopySize,
    /// The kinds of entries that the node's log accepts if its disk is full.
    pub log: LogSpace,
    /// The groups whose copies the node has recently rejected and still cannot fit. The list has at
    /// most [`REJECTED_MAX`] elements.
    pub rejected: Vec<GroupId>,
}

impl Headroom {
    /// Returns true if the node has rejected a copy of `group`. If the list of rejections is full
    /// it may be incomplete, so this returns true for every group.
    #[must_use]
    pub fn has_rejected(&self, group: GroupId) -> bool {
        self.rejected.len() >= REJECTED_MAX || self.rejected.contains(&group)
    }
}

impl DataSize {
    /// Returns the size of one of `parts` equal parts, rounded up.
    #[must_use]
    pub fn divided(self, parts: usize) -> Self {
        let parts = parts.max(1) as u64;
        Self { small: self.small.div_ceil(parts), large: self.large.div_ceil(parts) }
    }

    /// Returns the size of the files right after this data was written: two checkpoints, plus
    /// `copies` copies of each large value.
    #[must_use]
    pub const fn file_bytes(self, copies: u64) -> u64 {
        self.small.saturating_mul(2).saturating_add(self.large.saturating_mul(copies))
    }

    /// Returns the disk size in bytes that guarantees that a node can always catch up.
    ///
    /// In addition to the node's own files, this leaves space for garbage in those files, for a log
    /// that grows with the checkpoint size, and for either a third checkpoint or a full copy from
    /// another node.
    #[must_use]
    pub const fn disk_bytes(self, copies: u64, segment_bytes: u64) -> u64 {
        let beside = self.small.saturating_add(self.large).saturating_mul(3);
        self.file_bytes(copies)
            .saturating_add(beside)
            .saturating_add(FIXED_SEGMENTS * segment_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_size_matches_the_sizing_guide() {
        let size = DataSize { small: 1 << 30, large: 10 << 30 };
        assert_eq!(size.disk_bytes(1, 64 << 20) >> 30, 5 + 4 * 10 + 1);
        assert_eq!(size.disk_bytes(2, 64 << 20) >> 30, 5 + 5 * 10 + 1);
    }

    /// Regression test: the minimum reserved for votes used to overlap the entire share for
    /// compactions, so a range deletion could leave no space for a compaction.
    #[test]
    fn the_smallest_segment_has_a_share_for_each_kind_of_entry() {
        let capacities = [4, 6, 8, 9].map(|kib: u64| LogSpace::of(kib << 10, 64 << 10));
        let expected = [
            LogSpace::Internal,
            LogSpace::Compactions,
            LogSpace::BulkDeletions,
            LogSpace::Deletions,
        ];
        assert_eq!(capacities, expected);
    }
}
