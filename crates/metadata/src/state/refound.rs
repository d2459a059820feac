//! Adapts the keyspaces of a backup to the new cluster that is restored from it.

use super::keyspaces::Keyspaces;
use super::tombstones::Tombstones;
use crate::keyspace::Shard;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{GroupId, Index, NodeId};

impl Keyspaces {
    /// Assigns shards and leaders to `members` round-robin, as of `index`. Groups keep their ids, which are part of
    /// their states.
    pub(in crate::state) fn refounded(mut self, index: Index, members: &[NodeId]) -> Self {
        self.tombstones = Tombstones::default();
        let mut first = 0;
        for keyspace in self.all.values_mut() {
            keyspace.replicas = keyspace.replicas.clamp(1, members.len().max(1));
            for shard in &mut keyspace.shards {
                let turn = members.iter().cycle().skip(first).take(keyspace.replicas);
                let mut nodes: Vec<NodeId> = turn.copied().collect();
                let leader = nodes.first().copied().unwrap_or_default();
                nodes.sort_unstable();
                let group = shard.group;
                let made = index;
                let assigned = index;
                let settled = index;
                *shard = Shard { group, made, assigned, settled, ..Shard::new(nodes, leader) };
                shard.hold(index);
                first = (first + 1) % members.len().max(1);
            }
        }
        self
    }

    /// Drops the keyspaces that have no shard in `groups`. Returns a missing shard if a remaining keyspace is
    /// incomplete.
    pub(in crate::state) fn keep(&mut self, groups: &BTreeSet<GroupId>) -> Option<GroupId> {
        let has = |shard: &Shard| groups.contains(&shard.group);
        self.all.retain(|_, keyspace| keyspace.shards.iter().any(has));
        let Self { all, places, .. } = self;
        places.retain(|_, (keyspace, _)| all.contains_key(keyspace));
        self.shards().find(|shard| !has(shard)).map(|shard| shard.group)
    }
}
