//! Finds the shards of keys and sessions.

use super::error::SeveralShards;
use super::key_range::KeyRange;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use placement::partition::{Partition, shard};

/// How a keyspace is spread over shards, which are numbered from 0 on.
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
    /// To one shard.
    One(usize),
    /// To each of these shards. For a session, the shard that owns it is first.
    Many(Vec<usize>),
}

impl Shards {
    /// The shard that owns a session.
    #[must_use]
    pub fn of_session(&self, id: i64) -> usize {
        shard(&id.to_be_bytes(), self.count)
    }

    /// The one shard that holds all these ranges.
    pub fn one(&self, ranges: &[KeyRange]) -> Result<usize, SeveralShards> {
        let mut shards = ranges.iter().map(|range| self.of_range(range));
        let first = shards.next().ok_or(self.refuse_keyspace())?;
        first.filter(|_| shards.all(|shard| shard == first)).ok_or_else(|| self.refuse(ranges))
    }

    /// Why a request for these ranges, which no single shard holds, is refused.
    fn refuse(&self, ranges: &[KeyRange]) -> SeveralShards {
        let all: Option<BTreeSet<usize>> = ranges.iter().map(|it| self.of_range(it)).collect();
        let Some(all) = all else { return self.refuse_range() };
        let mut numbers = all.iter().copied().map(small);
        let lowest = core::array::from_fn(|_| numbers.next().unwrap_or_default());
        SeveralShards::Keys { count: small(all.len()), lowest }
    }

    /// The refusal of a range whose keys may be in any shard.
    #[must_use]
    pub fn refuse_range(&self) -> SeveralShards {
        SeveralShards::Range(small(self.count))
    }

    /// The refusal of a request that concerns the whole keyspace.
    #[must_use]
    pub fn refuse_keyspace(&self) -> SeveralShards {
        SeveralShards::Keyspace(small(self.count))
    }

    /// The shard that has all keys of a range, if one has.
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

/// A count or number of shards, of which a cluster has a few thousand at most.
fn small(number: usize) -> u16 {
    u16::try_from(number).unwrap_or(u16::MAX)
}
