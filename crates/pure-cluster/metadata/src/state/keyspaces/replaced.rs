//! Remembers the shards that a rebuild has replaced.
//!
//! At the switch, the initial data of a new shard is only in its logs, where one damaged record loses
//! all of it, and a member that missed the rebuild has no copy at all. The members therefore keep the
//! files of the old shards for a while. This record tells them which files those are and when a
//! quorum has checkpoints of the new shards, and lets a quorum recovery put the old ones back.

use super::{Keyspaces, places};
use crate::keyspace::{Keyspace, Partition, Shard};
use alloc::vec::Vec;
use base::codec::{Fixed, Flag, List, Usual};
use base::{GroupId, KeyspaceId, NodeId};
use consensus::kind::ProtocolKind;

/// The number of rebuilds whose old shards are remembered.
pub(in crate::state) const REPLACED_MAX: usize = 256;

/// The shards that the latest rebuilds have replaced.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::state) struct Replaced {
    /// Oldest first.
    all: Vec<ReplacedShards>,
}

base::record!(Replaced { all: List<Usual, REPLACED_MAX> });

impl Replaced {
    /// Records that the current shards of a keyspace are being replaced.
    pub(in crate::state) fn add(&mut self, keyspace: &Keyspace, were_filled: bool) {
        // All of a keyspace's earlier shards wait for its newest ones.
        self.all
            .iter_mut()
            .filter(|it| it.keyspace == keyspace.id)
            .for_each(|it| it.stored_by = None);
        self.all.push(ReplacedShards {
            keyspace: keyspace.id,
            first_group: keyspace.group(0).unwrap_or_default(),
            count: keyspace.shards.len() as u64,
            partition: keyspace.partition,
            protocol: keyspace.protocol,
            were_filled,
            stored_by: Some(Vec::new()),
        });
        self.all.drain(..self.all.len().saturating_sub(REPLACED_MAX));
    }

    pub(in crate::state) fn newest_first(&self) -> impl Iterator<Item = &ReplacedShards> {
        self.all.iter().rev()
    }

    pub(in crate::state) fn unreleased(&self) -> impl Iterator<Item = (KeyspaceId, &[NodeId])> {
        self.all.iter().filter_map(|it| Some((it.keyspace, it.stored_by.as_deref()?)))
    }

    /// Records that `node` has checkpoints of its replicas of the keyspace's current shards.
    pub(in crate::state) fn on_stored(&mut self, keyspace: &Keyspace, node: NodeId) {
        let Some(old) = self.all.iter_mut().rfind(|it| it.keyspace == keyspace.id) else { return };
        let Some(stored_by) = &mut old.stored_by else { return };
        let is_holder = |node: &NodeId| keyspace.shards.iter().any(|it| it.since(*node).is_some());
        stored_by.retain(|it| *it != node);
        stored_by.push(node);
        stored_by.retain(is_holder);
        if keyspace.shards.iter().all(|it| it.has_majority(|node| stored_by.contains(&node))) {
            old.stored_by = None;
        }
    }

    /// Forgets the shards of a deleted keyspace.
    pub(in crate::state) fn forget(&mut self, keyspace: KeyspaceId) {
        self.all.retain(|it| it.keyspace != keyspace);
    }
}

/// The shards that a keyspace had before a rebuild. Requires cluster version 4.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplacedShards {
    /// The keyspace that the shards belonged to.
    pub keyspace: KeyspaceId,
    /// The group of the first shard. The others follow consecutively.
    first_group: GroupId,
    count: u64,
    partition: Partition,
    /// The consensus protocol that the shards used.
    pub protocol: ProtocolKind,
    /// True if the shards were themselves filled by a rebuild.
    pub were_filled: bool,
    /// The nodes that have checkpoints of the keyspace's current shards, or `None` once they include
    /// a quorum of each shard.
    stored_by: Option<Vec<NodeId>>,
}

/// The encoding of a [`Partition`] on its own.
struct PartitionRule;
base::record!(Partition as PartitionRule { delimiter, depth, skips_leading_delimiter: Flag });

base::record!(ReplacedShards {
    keyspace: Fixed,
    first_group,
    count,
    partition: PartitionRule,
    protocol,
    were_filled: Flag,
    stored_by
});

impl ReplacedShards {
    /// Returns the groups of the shards, in shard order.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        (self.first_group.0..self.first_group.0 + self.count).map(GroupId)
    }

    /// Returns true if `group` replicated one of the shards.
    pub fn contains(&self, group: GroupId) -> bool {
        group.0.checked_sub(self.first_group.0).is_some_and(|it| it < self.count)
    }
}

impl Keyspaces {
    /// Gives a keyspace its earlier shards back, without any holders.
    pub(in crate::state) fn revert(&mut self, old: &ReplacedShards) {
        let Ok(current) = self.remove(old.keyspace) else { return };
        let shards: Vec<Shard> =
            old.groups().map(|group| Shard { group, ..Shard::default() }).collect();
        let keyspace =
            Keyspace { partition: old.partition, protocol: old.protocol, shards, ..current };
        self.places.extend(places(&keyspace));
        self.all.insert(keyspace.id, keyspace);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::{Holder, ServiceKind};
    use base::Index;

    fn keyspace(name: &str) -> Keyspace {
        let holders = [1, 2, 3].map(|id| Holder { node: NodeId(id), since: Index(1) }).into();
        Keyspace {
            id: KeyspaceId::named(name),
            name: name.into(),
            partition: Partition::default(),
            service: ServiceKind::Etcd,
            protocol: ProtocolKind::Raft,
            replicas: 3,
            has_automatic_replicas: false,
            quota: None,
            shards: Vec::from([Shard { holders, settled: Index(1), ..Shard::default() }]),
        }
    }

    #[test]
    fn each_keyspace_keeps_its_old_shards_until_its_own_new_ones_are_stored() {
        let [first, second] = ["first", "second"].map(keyspace);
        let waiting = |it: &Replaced| Vec::from_iter(it.unreleased().map(|(id, _)| id));
        let mut replaced = Replaced::default();
        replaced.add(&first, false);
        replaced.on_stored(&first, NodeId(1));
        replaced.add(&first, true);
        replaced.add(&second, false);
        assert_eq!(waiting(&replaced), [first.id, second.id]);
        replaced.on_stored(&second, NodeId(1));
        replaced.on_stored(&second, NodeId(2));
        replaced.on_stored(&first, NodeId(2));
        assert_eq!(waiting(&replaced), [first.id], "node 1 only stored its previous shards");
        replaced.on_stored(&first, NodeId(3));
        assert_eq!(waiting(&replaced), []);
    }
}
