//! Tracks the other nodes and their addresses.
//!
//! The metadata group is the source of truth for addresses, but a node has to reach its peers to
//! replicate the metadata in the first place. If the node was offline for a long time or lost its
//! log, the current leader may be missing from its copy of the metadata, and it would never catch
//! up. To break this cycle, the node also uses addresses that peers announce and addresses that it
//! saved earlier, until its metadata is up to date.

use crate::event::{Peer, Trust};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::MEMBERS_MAX;
use base::{Incarnation, NodeId};
use metadata::bootstrap::Bootstrap;
use metadata::member::Member;

/// A borrowed [`Peer`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PeerRef<'a> {
    pub(crate) id: NodeId,
    pub(crate) name: &'a str,
    pub(crate) urls: &'a [String],
    pub(crate) registered: Option<Incarnation>,
    pub(crate) trust: Trust,
}

impl<'a> From<&'a Member> for PeerRef<'a> {
    fn from(member: &'a Member) -> Self {
        let Member { id, name, peer_urls, .. } = member;
        Self { id: *id, name, urls: peer_urls, registered: None, trust: Trust::Member }
    }
}

impl<'a> From<&'a Peer> for PeerRef<'a> {
    fn from(Peer { id, name, urls, registered, trust }: &'a Peer) -> Self {
        Self { id: *id, name, urls, registered: *registered, trust: *trust }
    }
}

impl PartialEq<Peer> for PeerRef<'_> {
    fn eq(&self, other: &Peer) -> bool {
        *self == PeerRef::from(other)
    }
}

impl From<PeerRef<'_>> for Peer {
    fn from(peer: PeerRef<'_>) -> Self {
        Self {
            id: peer.id,
            name: peer.name.into(),
            urls: peer.urls.to_vec(),
            registered: peer.registered,
            trust: peer.trust,
        }
    }
}

/// Returns the initial peers listed in the bootstrap record.
pub(crate) fn first(bootstrap: &Bootstrap, me: NodeId) -> Vec<Peer> {
    bootstrap.members.iter().filter(|it| it.id != me).map(Peer::from).collect()
}

/// All nodes that this node communicates with.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peers {
    known: BTreeMap<NodeId, Peer>,
    /// Members that joined while this node was offline and are known only from address
    /// announcements. Holds at most `MEMBERS_MAX` entries.
    announced: BTreeMap<NodeId, Peer>,
    /// The members that this node had saved before it lost its log. They take precedence over the
    /// local metadata until it has caught up.
    pub(crate) remembered: Vec<Peer>,
}

impl Peers {
    pub(crate) fn new(first: Vec<Peer>) -> Self {
        let known = first.into_iter().map(|peer| (peer.id, peer)).collect();
        Self { known, ..Self::default() }
    }

    /// Returns the peer IDs in ascending order.
    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.known.keys().copied()
    }

    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.known.contains_key(&node)
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&Peer> {
        self.known.get(&node)
    }

    /// Records the announced address of an unknown member.
    pub(crate) fn on_member_address(&mut self, id: NodeId, urls: Vec<String>) {
        if self.announced.len() < MEMBERS_MAX {
            self.announced.insert(id, Peer::new(id, String::new(), urls));
        }
    }

    /// Returns true if calling [`Peers::replace`] with `known` would change nothing.
    pub(crate) fn are(&self, known: &BTreeMap<NodeId, PeerRef<'_>>) -> bool {
        self.announced.is_empty() && known.values().eq(self.known.values())
    }

    /// Replaces the peer set with `known` plus the announced peers, and returns the new list if it
    /// changed. Announced peers are given the trust level `of_announced`, or dropped if that level
    /// is [`Trust::Unknown`].
    pub(crate) fn replace(
        &mut self,
        known: BTreeMap<NodeId, Peer>,
        of_announced: Trust,
    ) -> Option<Vec<Peer>> {
        self.announced.retain(|id, _| !known.contains_key(id) && of_announced != Trust::Unknown);
        self.announced.values_mut().for_each(|it| it.trust = of_announced);
        let mut all = known;
        all.extend(self.announced.clone());
        let changed = all != self.known;
        self.known = all;
        changed.then(|| self.known.values().cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(id: u64) -> (NodeId, Peer) {
        let id = NodeId(id);
        (id, Peer::new(id, String::new(), vec![format!("http://{id}:1")]))
    }

    #[test]
    fn a_peer_missing_from_the_metadata_is_kept_until_the_metadata_lists_it() {
        let mut peers = Peers::new(vec![peer(1).1]);
        assert_eq!(
            peers.replace([peer(1)].into(), Trust::Announced),
            None,
            "the peer list is unchanged"
        );
        peers.on_member_address(NodeId(2), peer(2).1.urls);
        assert!(!peers.has(NodeId(2)));
        assert_eq!(peers.replace([peer(1)].into(), Trust::Announced).map(|all| all.len()), Some(2));
        peers.replace([peer(1), peer(2)].into(), Trust::Announced);
        assert_eq!(peers.get(NodeId(2)).map(|it| it.trust), Some(Trust::Member));
        assert_eq!(peers.replace([peer(1)].into(), Trust::Announced).map(|all| all.len()), Some(1));
    }

    #[test]
    fn announcements_are_forgotten_once_the_node_follows_a_known_leader() {
        let mut peers = Peers::new(vec![peer(1).1]);
        peers.on_member_address(NodeId(2), peer(2).1.urls);
        peers.replace([peer(1)].into(), Trust::Announced);
        assert_eq!(peers.get(NodeId(2)).map(|it| it.trust), Some(Trust::Announced));
        peers.replace([peer(1)].into(), Trust::Unknown);
        assert_eq!(peers.replace([peer(1)].into(), Trust::Announced), None);
        assert!(!peers.has(NodeId(2)));
    }
}
