//! A small map for the leader's per-peer state. Groups have few peers and every response scans all
//! of them, so a sorted vector is cheaper than a tree.

use crate::contract::Timing;
use crate::members::Fitness;
use crate::replica::progress::Progress;
use alloc::vec::Vec;
use base::{Index, NodeId, Time};
use core::cmp::Reverse;

/// A map from peer to `T`, sorted by node ID.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PeerMap<T>(Vec<(NodeId, T)>);

impl<T> FromIterator<(NodeId, T)> for PeerMap<T> {
    /// Collects the peers, which must be in ascending order of ID.
    fn from_iter<I: IntoIterator<Item = (NodeId, T)>>(others: I) -> Self {
        Self(others.into_iter().collect())
    }
}

impl<T> PeerMap<T> {
    /// Updates the map to contain exactly the peers in `ids`, calling `new` for each peer that is
    /// added.
    pub(crate) fn sync_peers(&mut self, ids: &[NodeId], new: impl Fn() -> T) {
        self.0.retain(|(id, _)| ids.contains(id));
        for id in ids {
            if let Err(place) = self.0.binary_search_by_key(id, |(known, _)| *known) {
                self.0.insert(place, (*id, new()));
            }
        }
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&T> {
        self.iter().find(|(other, _)| *other == id).map(|(_, known)| known)
    }

    pub(crate) fn get_mut(&mut self, id: &NodeId) -> Option<&mut T> {
        self.iter_mut().find(|(other, _)| *other == id).map(|(_, known)| known)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &T)> {
        self.0.iter().map(|(id, known)| (id, known))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&NodeId, &mut T)> {
        self.0.iter_mut().map(|(id, known)| (&*id, known))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &NodeId> {
        self.0.iter().map(|(id, _)| id)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, known)| known)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut().map(|(_, known)| known)
    }
}

/// Queries on replication progress.
impl<T: AsRef<Progress>> PeerMap<T> {
    /// Returns the peers that have responded within the last election timeout.
    fn heard(&self, now: Time, timing: Timing) -> impl Iterator<Item = (NodeId, &T)> {
        let heard = move |known: &T| now.since(known.as_ref().heard) < timing.election;
        self.iter().filter(move |(_, known)| heard(known)).map(|(id, known)| (*id, known))
    }

    /// Returns the responsive peers that need a checkpoint, with their match indexes.
    pub(crate) fn behind(
        &self,
        now: Time,
        timing: Timing,
    ) -> impl Iterator<Item = (NodeId, Index)> {
        let behind = self.heard(now, timing).map(|(id, known)| (id, known.as_ref()));
        behind.filter(|(_, it)| it.pin().is_some()).map(|(id, it)| (id, it.matched()))
    }

    /// Returns the highest index up to which the log can be evicted, such that the peers that are
    /// receiving a checkpoint can still continue from it. Returns `None` if there are no such
    /// peers.
    pub(crate) fn pin(&self, now: Time, timing: Timing) -> Option<Index> {
        self.heard(now, timing).filter_map(|(_, known)| known.as_ref().pin()).min()
    }

    /// Returns the lowest match index of any responsive peer.
    pub(crate) fn min_matched(&self, now: Time, timing: Timing) -> Index {
        let matched = self.heard(now, timing).map(|(_, known)| known.as_ref().matched());
        matched.min().unwrap_or(Index(u64::MAX))
    }

    /// Returns the peers whose replication lag exceeds the limit.
    pub(crate) fn late(&self, now: Time) -> Vec<NodeId> {
        let late = self.iter().filter(|(_, known)| known.as_ref().lag().is_behind(now));
        late.map(|(id, _)| *id).collect()
    }

    /// Returns the peers that have reported that they are non-voting.
    pub(crate) fn non_voting(&self) -> Vec<NodeId> {
        self.iter().filter(|(_, known)| known.as_ref().is_non_voting()).map(|(id, _)| *id).collect()
    }

    /// Returns the best transferee: the most up-to-date peer that is responsive, is keeping up, and
    /// satisfies `able`.
    pub(crate) fn best_transferee(
        &self,
        now: Time,
        timing: Timing,
        able: impl Fn(NodeId, &T) -> bool,
    ) -> Option<NodeId> {
        let keeps_up = |it: &Progress| !it.is_non_voting() && it.lag().is_short(now);
        let fit = self.heard(now, timing).filter(|(id, known)| able(*id, known));
        let fit = fit.map(|(id, known)| (id, known.as_ref())).filter(|(_, it)| keeps_up(it));
        fit.max_by_key(|(id, it)| (it.matched(), Reverse(*id))).map(|(id, _)| id)
    }

    /// Returns the peer's match index, or `None` if the peer is unknown or non-voting.
    pub(crate) fn matched(&self, id: NodeId) -> Option<Index> {
        let progress = self.get(&id)?.as_ref();
        (!progress.is_non_voting()).then(|| progress.matched())
    }

    /// Returns the information needed to decide whether a membership change involving this peer is
    /// safe.
    pub(crate) fn fitness(&self, id: NodeId, now: Time, timing: Timing) -> Option<Fitness> {
        let progress = self.get(&id)?.as_ref();
        let keeps_up = progress.agrees() && progress.lag().is_within(now, timing.election);
        Some(Fitness { live: progress.is_live(now, timing), matched: progress.matched(), keeps_up })
    }
}
