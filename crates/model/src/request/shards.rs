//! Finds the shards of keys and sessions.

use super::error::BadRequest;
use super::key_range::KeyRange;
use alloc::vec::Vec;
use cluster::partition::{Partition, shard};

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
    pub fn one(&self, ranges: &[KeyRange]) -> Result<usize, BadRequest> {
        let mut shards = ranges.iter().map(|range| self.of_range(range));
        let first = shards.next().flatten();
        first.filter(|_| shards.all(|shard| shard == first)).ok_or(BadRequest::SeveralShards)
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
