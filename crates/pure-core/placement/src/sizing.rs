//! How much disk a node needs for its data. The sizing guide, `doctor`, the planner and the tests use this one rule.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, NodeId};
use core::fmt::Display;

/// The most refused copies that a node reports.
pub const REFUSED_MAX: usize = 64;

/// The log, the reserve and the room for the next checkpoint together take so many segments: 1 GiB by default.
pub const FIXED_SEGMENTS: u64 = 16;

/// Bytes of data, by where a node keeps them.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DataSize {
    /// Keys and small values. They are in memory, and in each checkpoint.
    pub small: u64,
    /// Large values. They are only on disk, and the checkpoints share them.
    pub large: u64,
}

/// What replicas take on a node that does not have them yet.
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

    /// What a node lacks for this, if it has so much to `spare`.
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

/// What a member lacks for new replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shortfall {
    /// The member.
    pub node: NodeId,
    /// Whether it lacks memory. Otherwise it lacks disk space.
    pub is_memory: bool,
    /// The bytes that the replicas need.
    pub needed: u64,
    /// The bytes that it can spare.
    pub spare: u64,
}

impl Shortfall {
    /// The figures and the remedy, as the object of "needs". The member is called `name`.
    #[must_use]
    pub fn describe(&self, name: impl Display) -> String {
        format!(
            "{} MB of {} on {name}, which can spare {} MB: give it more, add a member, or delete data, compact and defrag",
            self.needed.div_ceil(1_000_000),
            if self.is_memory { "memory" } else { "disk" },
            self.spare / 1_000_000
        )
    }
}

/// What a log takes. Each level includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LogRoom {
    /// Only what the nodes write themselves, such as votes and the entries that time sessions. Reads depend on those.
    Internal,
    /// Also compactions, without which no deletion frees the disk.
    Compactions,
    /// Also deletions of ranges, and the sessions that ZooKeeper's clients need in order to read.
    BulkDeletions,
    /// Every command that stores nothing.
    Deletions,
    /// Also commands that store something. The log of a full disk never has this room.
    Writes,
}

impl LogRoom {
    /// The room of a full disk's log with `free_bytes`. The shares also cover what is written until the next heartbeat reports a change.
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

/// What a node can spare for background work, beside the share of its clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Headroom {
    /// The largest copy that fits. Its memory is nearly `u64::MAX` without a limit.
    pub spare: CopySize,
    /// What its log takes if its disk is full.
    pub log: LogRoom,
    /// The groups whose copies it has lately refused, and which still would not fit. There are at most [`REFUSED_MAX`].
    pub refused: Vec<GroupId>,
}

impl Headroom {
    /// Whether the node has refused a copy of this group. With the most refusals that it can report, it may have refused any.
    #[must_use]
    pub fn has_refused(&self, group: GroupId) -> bool {
        self.refused.len() >= REFUSED_MAX || self.refused.contains(&group)
    }
}

impl DataSize {
    /// One of `parts` equal parts, rounded up.
    #[must_use]
    pub fn divided(self, parts: usize) -> Self {
        let parts = parts.max(1) as u64;
        Self { small: self.small.div_ceil(parts), large: self.large.div_ceil(parts) }
    }

    /// Bytes of the files when this data was just written: two checkpoints, and `copies` of each large value.
    #[must_use]
    pub const fn file_bytes(self, copies: u64) -> u64 {
        self.small.saturating_mul(2).saturating_add(self.large.saturating_mul(copies))
    }

    /// Bytes of disk with which a node can always catch up. Beside its own files it then has room for their garbage, for a
    /// log that grows with the checkpoints, and for a third checkpoint or the whole copy of another node.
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
    fn the_rule_is_that_of_the_sizing_guide() {
        let size = DataSize { small: 1 << 30, large: 10 << 30 };
        assert_eq!(size.disk_bytes(1, 64 << 20) >> 30, 5 + 4 * 10 + 1);
        assert_eq!(size.disk_bytes(2, 64 << 20) >> 30, 5 + 5 * 10 + 1);
    }

    /// The minimum for votes used to cover the whole share of compactions, so a range deletion could leave no room for one.
    #[test]
    fn the_smallest_segment_has_a_share_for_each_kind_of_entry() {
        let rooms = [4, 6, 8, 9].map(|kib: u64| LogRoom::of(kib << 10, 64 << 10));
        let expected =
            [LogRoom::Internal, LogRoom::Compactions, LogRoom::BulkDeletions, LogRoom::Deletions];
        assert_eq!(rooms, expected);
    }
}
