//! Reserves the names of deleted keyspaces that some nodes may still serve.
//!
//! A quorum of holders that have not applied a deletion keeps serving the shard. If the name were reused by then,
//! their clients would read deleted data and lose their writes. So each node confirms when its replicas are
//! permanently removed, and the name is freed when no shard has a majority left.

use crate::keyspace::{Keyspace, Shard};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::{Fixed, List, Usual};
use base::limits::{GROUPS_MAX, KEYSPACES_MAX};
use base::{Index, KeyspaceId, NodeId};

/// The limit on holders of one shard. They accumulate if a move is reassigned before it completes.
pub(in crate::state) const HOLDERS_MAX: usize = 32;

/// The deleted keyspaces whose names are still reserved.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::state) struct Tombstones {
    all: BTreeMap<KeyspaceId, Tombstone>,
}

/// A deleted keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Tombstone {
    /// The entry that deleted it.
    deleted: Index,
    /// The distinct holder sets that may still have a shard. Most shards share the same few sets.
    left: Vec<RemainingHolders>,
}

/// Nodes that held a shard together and may still have it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct RemainingHolders {
    /// How many of them are needed to serve it.
    quorum: u64,
    /// Ascending.
    nodes: Vec<NodeId>,
}

base::record!(Tombstones { all: List<(Fixed, Usual), KEYSPACES_MAX> });
base::record!(Tombstone { deleted, left: List<Usual, GROUPS_MAX> });
base::record!(RemainingHolders { quorum, nodes: List<Fixed, HOLDERS_MAX> });

impl RemainingHolders {
    /// A removed member stays a holder until the move has settled. It would never confirm the deletion, so it is left out.
    fn of(shard: &Shard, is_member: impl Fn(NodeId) -> bool) -> Self {
        let holders = shard.holders.iter().map(|holder| holder.node);
        let mut nodes: Vec<NodeId> = holders.filter(|node| is_member(*node)).collect();
        nodes.sort_unstable();
        // During a move, the metadata does not know which holders are voters.
        let quorum =
            if shard.moving { 1 } else { placement::tolerance::majority(nodes.len()) as u64 };
        Self { quorum, nodes }
    }
}

impl Tombstones {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// A node that has yet to confirm a deletion, if more than [`GROUPS_MAX`] sets of holders are left. No keyspace is
    /// created then, so the sets never exceed twice that number.
    pub(super) fn overdue(&self) -> Option<NodeId> {
        let sets = || self.all.values().flat_map(|it| &it.left);
        sets().nth(GROUPS_MAX).and_then(|_| sets().find_map(|it| it.nodes.first().copied()))
    }

    pub(super) fn add(
        &mut self,
        deleted: Index,
        keyspace: &Keyspace,
        is_member: impl Fn(NodeId) -> bool,
    ) {
        let mut left: Vec<RemainingHolders> =
            keyspace.shards.iter().map(|shard| RemainingHolders::of(shard, &is_member)).collect();
        left.sort_unstable();
        left.dedup();
        self.all.insert(keyspace.id, Tombstone { deleted, left });
    }

    /// A node that may still answer for the deleted keyspace of this id.
    pub(super) fn holder(&self, id: KeyspaceId) -> Option<NodeId> {
        self.all.get(&id)?.left.first()?.nodes.first().copied()
    }

    /// The newest deletion that `node` has not confirmed.
    pub(super) fn newest_of(&self, node: NodeId) -> Option<Index> {
        let held = |it: &&Tombstone| it.left.iter().any(|left| left.nodes.contains(&node));
        self.all.values().filter(held).map(|it| it.deleted).max()
    }

    /// Records that `node` has removed all keyspaces deleted up to `until`.
    pub(in crate::state) fn on_cleared(&mut self, node: NodeId, until: Index) {
        self.all.retain(|_, it| {
            if it.deleted <= until {
                it.left.iter_mut().for_each(|left| left.nodes.retain(|other| *other != node));
                it.left.retain(|left| left.nodes.len() as u64 >= left.quorum);
            }
            !it.left.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{assign, keyspaces};
    use super::*;
    use base::codec::Codec;
    use base::codec::Reader;

    const ORDERS: &str = "orders";

    /// The keyspace of one shard on the nodes 1, 2 and 3 is deleted at 9.
    fn deleted(moving: bool) -> (Tombstones, impl Fn(&Tombstones) -> bool) {
        let mut all = keyspaces();
        if moving {
            assign(&mut all, 6, &[1, 2, 4]);
        }
        let id = KeyspaceId::named(ORDERS);
        let mut tombstones = Tombstones::default();
        tombstones.add(Index(9), all.get(id).expect("it was made"), |_| true);
        (tombstones, move |it| it.holder(id).is_none())
    }

    #[test]
    fn a_name_is_free_once_a_majority_has_cleared_the_deleted_keyspace() {
        let (mut all, is_free) = deleted(false);
        all.on_cleared(NodeId(1), Index(8));
        assert_eq!(all.newest_of(NodeId(1)), Some(Index(9)), "it spoke of an older one");
        all.on_cleared(NodeId(1), Index(9));
        assert_eq!((all.newest_of(NodeId(1)), is_free(&all)), (None, false));
        all.on_cleared(NodeId(3), Index(12));
        assert!(is_free(&all) && all == Tombstones::default());
    }

    #[test]
    fn the_name_stays_reserved_until_all_nodes_of_a_moving_shard_have_cleared_it() {
        let (mut all, is_free) = deleted(true);
        for node in 1..=4 {
            assert!(!is_free(&all));
            all.on_cleared(NodeId(node), Index(9));
        }
        assert!(is_free(&all));
    }

    #[test]
    fn tombstones_round_trip_through_their_encoding() {
        let (all, _) = deleted(true);
        let mut bytes = Vec::new();
        all.put(&mut bytes);
        let mut reader = Reader::new(bytes::Bytes::from(bytes));
        assert_eq!(Tombstones::take(&mut reader), Ok(all));
    }
}
