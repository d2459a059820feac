//! Tracks the other nodes and their addresses.
//!
//! The metadata has the addresses, but a node needs its peers to get the metadata. One that was away, or has lost its
//! log, may not know the present leader and would never catch up. So announced and remembered addresses count too,
//! until the metadata has caught up.

use crate::event::Peer;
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
}

impl<'a> From<&'a Member> for PeerRef<'a> {
    fn from(member: &'a Member) -> Self {
        Self { id: member.id, name: &member.name, urls: &member.peer_urls, registered: None }
    }
}

impl<'a> From<&'a Peer> for PeerRef<'a> {
    fn from(Peer { id, name, urls, registered }: &'a Peer) -> Self {
        Self { id: *id, name, urls, registered: *registered }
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
        }
    }
}

/// The initial peers, from the bootstrap record.
pub(crate) fn first(bootstrap: &Bootstrap, me: NodeId) -> Vec<Peer> {
    bootstrap.members.iter().filter(|it| it.id != me).map(Peer::from).collect()
}

/// All nodes that this node communicates with.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peers {
    known: BTreeMap<NodeId, Peer>,
    /// Members that joined while this node was away, known only from address announcements. At most `MEMBERS_MAX`.
    announced: BTreeMap<NodeId, Peer>,
    /// The members that the node knew before it lost its log. They override its metadata until that has caught up.
    pub(crate) remembered: Vec<Peer>,
}

impl Peers {
    pub(crate) fn new(first: Vec<Peer>) -> Self {
        let known = first.into_iter().map(|peer| (peer.id, peer)).collect();
        Self { known, ..Self::default() }
    }

    /// Their ids, in ascending order.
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

    /// Whether [`Peers::replace`] with these would change nothing.
    pub(crate) fn are(&self, known: &BTreeMap<NodeId, PeerRef<'_>>) -> bool {
        self.announced.is_empty() && known.values().eq(self.known.values())
    }

    /// Sets the peers to `known` plus the announced ones. Returns the new list if it changed.
    pub(crate) fn replace(&mut self, known: BTreeMap<NodeId, Peer>) -> Option<Vec<Peer>> {
        self.announced.retain(|id, _| !known.contains_key(id));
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
        assert_eq!(peers.replace([peer(1)].into()), None, "no news");
        peers.on_member_address(NodeId(2), peer(2).1.urls);
        assert!(!peers.has(NodeId(2)));
        assert_eq!(peers.replace([peer(1)].into()).map(|all| all.len()), Some(2));
        assert_eq!(peers.replace([peer(1), peer(2)].into()), None);
        assert_eq!(peers.replace([peer(1)].into()).map(|all| all.len()), Some(1));
    }
}
