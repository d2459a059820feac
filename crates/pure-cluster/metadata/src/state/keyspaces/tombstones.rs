//! Reserves the names of deleted keyspaces that some nodes may still be serving.
//!
//! A shard keeps serving requests as long as a quorum of its holders has not applied the deletion.
//! If the name were reused during that time, their clients would read deleted data and lose their
//! writes. Each node therefore confirms when it has permanently removed its replicas, and the name
//! becomes available once no shard has a majority left.

use crate::keyspace::{Keyspace, Shard};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::{Fixed, List, Usual};
use base::limits::{GROUPS_MAX, KEYSPACES_MAX};
use base::{Index, KeyspaceId, NodeId};

/// The maximum number of holders of a shard. Holders accumulate when a shard is reassigned before
/// its previous move has completed.
pub(in crate::state) const HOLDERS_MAX: usize = 32;

/// The deleted keyspaces whose names are still reserved.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::state) struct Tombstones {
    all: BTreeMap<KeyspaceId, Tombstone>,
}

/// A deleted keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Tombstone {
    /// The index of the entry that deleted the keyspace.
    deleted: Index,
    /// The distinct sets of holders that may still have one of its shards. Most shards share the
    /// same few sets.
    left: Vec<RemainingHolders>,
}

/// A set of nodes that held a shard together and may still have it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct RemainingHolders {
    /// The number of nodes needed to serve the shard.
    quorum: u64,
    /// The nodes, sorted by ID.
    nodes: Vec<NodeId>,
}

base::record!(Tombstones { all: List<(Fixed, Usual), KEYSPACES_MAX> });
base::record!(Tombstone { deleted, left: List<Usual, GROUPS_MAX> });
base::record!(RemainingHolders { quorum, nodes: List<Fixed, HOLDERS_MAX> });

impl RemainingHolders {
    /// Collects the holders of a shard that are still members. A removed member remains a holder
    /// until the move has settled, but would never confirm the deletion.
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

    /// Returns a node that has not confirmed a deletion, if more than [`GROUPS_MAX`] sets of
    /// holders are outstanding. No keyspace can be created in that state, so the number of sets
    /// never exceeds twice that limit.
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

    /// Returns a node that may still be serving the deleted keyspace with the given ID.
    pub(super) fn holder(&self, id: KeyspaceId) -> Option<NodeId> {
        self.all.get(&id)?.left.first()?.nodes.first().copied()
    }

    /// Returns the index of the latest deletion that `node` has not confirmed.
    pub(super) fn newest_of(&self, node: NodeId) -> Option<Index> {
        let held = |it: &&Tombstone| it.left.iter().any(|left| left.nodes.contains(&node));
        self.all.values().filter(held).map(|it| it.deleted).max()
    }

    /// Records that `node` has removed its replicas of all keyspaces that were deleted up to
    /// `until`.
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

    /// Deletes, at index 9, a keyspace with one shard on nodes 1, 2 and 3.
    fn deleted(moving: bool) -> (Tombstones, impl Fn(&Tombstones) -> bool) {
        let mut all = keyspaces();
        if moving {
            assign(&mut all, 6, &[1, 2, 4]);
        }
        let id = KeyspaceId::named(ORDERS);
        let mut tombstones = Tombstones::default();
        tombstones.add(Index(9), all.get(id).expect("the keyspace should exist"), |_| true);
        (tombstones, move |it| it.holder(id).is_none())
    }

    #[test]
    fn a_name_is_free_once_a_majority_has_cleared_the_deleted_keyspace() {
        let (mut all, is_free) = deleted(false);
        all.on_cleared(NodeId(1), Index(8));
        assert_eq!(
            all.newest_of(NodeId(1)),
            Some(Index(9)),
            "the confirmation was for an older deletion"
        );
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
