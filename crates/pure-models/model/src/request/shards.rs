//! Maps keys and sessions to shards.

use super::error::SeveralShards;
use super::key_range::KeyRange;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use placement::partition::{Partition, shard};

/// Describes how a keyspace is partitioned into shards. Shards are numbered from 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shards {
    /// The part of a key that selects its shard.
    pub partition: Partition,
    /// The number of shards.
    pub count: usize,
}

/// The destination of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Route {
    /// A single shard.
    One(usize),
    /// Each of the given shards. For a session request, the shard that owns the session comes
    /// first.
    Many(Vec<usize>),
}

impl Shards {
    /// Returns the shard that owns a session.
    #[must_use]
    pub fn of_session(&self, id: i64) -> usize {
        shard(&id.to_be_bytes(), self.count)
    }

    /// Returns the shard that holds all of the given ranges, or an error if no single shard does.
    pub fn one(&self, ranges: &[KeyRange]) -> Result<usize, SeveralShards> {
        let mut shards = ranges.iter().map(|range| self.of_range(range));
        let first = shards.next().ok_or(self.reject_keyspace())?;
        first.filter(|_| shards.all(|shard| shard == first)).ok_or_else(|| self.reject(ranges))
    }

    /// Builds the error for a request whose ranges span multiple shards.
    fn reject(&self, ranges: &[KeyRange]) -> SeveralShards {
        let all: Option<BTreeSet<usize>> = ranges.iter().map(|it| self.of_range(it)).collect();
        let Some(all) = all else { return self.reject_range() };
        let mut numbers = all.iter().copied().map(small);
        let lowest = core::array::from_fn(|_| numbers.next().unwrap_or_default());
        SeveralShards::Keys { count: small(all.len()), lowest }
    }

    /// Returns the error for a key range that may span all shards.
    #[must_use]
    pub fn reject_range(&self) -> SeveralShards {
        SeveralShards::Range(small(self.count))
    }

    /// Returns the error for a request that applies to the entire keyspace.
    #[must_use]
    pub fn reject_keyspace(&self) -> SeveralShards {
        SeveralShards::Keyspace(small(self.count))
    }

    /// Returns the shard that holds every key in the range, or `None` if the range may span
    /// multiple shards.
    #[must_use]
    pub fn of_range(&self, range: &KeyRange) -> Option<usize> {
        let part = match range {
            KeyRange::One(key) => self.partition.part(key),
            KeyRange::Span { start, end } => self.partition.common(start, end)?,
            KeyRange::From(_) => return None,
        };
        Some(shard(part, self.count))
    }
}

/// Converts a shard count or shard number to `u16`. A cluster has at most a few thousand shards.
fn small(number: usize) -> u16 {
    u16::try_from(number).unwrap_or(u16::MAX)
}
