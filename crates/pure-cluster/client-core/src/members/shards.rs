//! Maps keys to shards, and shards to the members that lead and hold them.
//!
//! Every member serves every call, so a stale map costs only an extra hop.

use super::member::MemberKey;
use alloc::collections::BTreeMap;
use alloc::{boxed::Box, vec, vec::Vec};
use placement::partition::{Partition, shard};
use proto::trimaranpb::Keyspace;

/// What a member says about the shards of a keyspace.
#[derive(Debug)]
pub enum ShardLayout {
    /// All voters hold its one shard, as for `default`. The member with this id leads it, or none if that is 0.
    Single(u64),
    /// Its entry in the list of keyspaces.
    Sharded(Box<Keyspace>),
}

/// Selects a shard of a keyspace.
#[derive(Clone, Copy, Debug)]
pub enum ShardChoice<'a> {
    /// The shard of this key.
    Key(&'a [u8]),
    /// The shard at this position.
    Number(usize),
}

/// The shards of one keyspace.
#[derive(Debug)]
pub(crate) struct ShardMap {
    partition: Partition,
    pub(crate) shards: Vec<ShardMembers>,
}

/// The members of one shard, as far as they are known.
#[derive(Debug)]
pub(crate) struct ShardMembers {
    pub(crate) leader: Option<MemberKey>,
    /// The members that hold it, including the leader.
    pub(crate) holders: Vec<MemberKey>,
}

impl ShardMap {
    pub(crate) fn new(layout: &ShardLayout, listed: &BTreeMap<u64, Option<MemberKey>>) -> Self {
        let member = |id: &u64| listed.get(id).copied().flatten();
        let keyspace = match layout {
            ShardLayout::Sharded(keyspace) => keyspace,
            ShardLayout::Single(leader) => {
                let holders = listed.keys().filter_map(member).collect();
                let shards = vec![ShardMembers { leader: member(leader), holders }];
                return Self { partition: Partition::default(), shards };
            }
        };
        let parts = keyspace.partition.unwrap_or_default();
        let small = |number: u32| u8::try_from(number).unwrap_or_default();
        let partition = Partition {
            delimiter: small(parts.delimiter),
            depth: small(parts.depth),
            skips_leading_delimiter: parts.skips_leading_delimiter,
        };
        let shards = keyspace.shards.iter().map(|shard| ShardMembers {
            leader: member(&shard.leader),
            holders: shard.nodes.iter().filter_map(member).collect(),
        });
        Self { partition, shards: shards.collect() }
    }

    /// The position of a shard; 0 for a key of a keyspace that does not exist.
    pub(crate) fn number(&self, choice: ShardChoice<'_>) -> usize {
        match choice {
            ShardChoice::Key(key) => shard(self.partition.part(key), self.shards.len().max(1)),
            ShardChoice::Number(number) => number,
        }
    }
}
