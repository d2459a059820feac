//! Maps keys to shards, and shards to their leaders and replicas.
//!
//! Any member can serve any call, so a stale map only costs an extra hop.

use super::member::MemberKey;
use alloc::collections::BTreeMap;
use alloc::{boxed::Box, vec, vec::Vec};
use placement::partition::{Partition, shard};
use proto::trimaranpb::Keyspace;

/// The shards of a keyspace, as reported by a member.
#[derive(Debug)]
pub enum ShardLayout {
    /// A single shard replicated on all voters, as in the `default` keyspace. Contains the leader's
    /// member ID, or 0 if there is no leader.
    Single(u64),
    /// The keyspace's entry in the keyspace list, which describes its shards.
    Sharded(Box<Keyspace>),
}

/// Selects a shard of a keyspace.
#[derive(Clone, Copy, Debug)]
pub enum ShardChoice<'a> {
    /// The shard that contains this key.
    Key(&'a [u8]),
    /// The shard with this index.
    Number(usize),
}

/// The shards of one keyspace.
#[derive(Debug)]
pub(crate) struct ShardMap {
    partition: Partition,
    pub(crate) shards: Vec<ShardMembers>,
}

/// The known members of one shard.
#[derive(Debug)]
pub(crate) struct ShardMembers {
    pub(crate) leader: Option<MemberKey>,
    /// The members that hold a replica of the shard, including the leader.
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

    /// Returns the index of the selected shard. If the keyspace does not exist, every key maps
    /// to 0.
    pub(crate) fn number(&self, choice: ShardChoice<'_>) -> usize {
        match choice {
            ShardChoice::Key(key) => shard(self.partition.part(key), self.shards.len().max(1)),
            ShardChoice::Number(number) => number,
        }
    }
}
