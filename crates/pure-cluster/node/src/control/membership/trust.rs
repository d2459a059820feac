//! Derives each peer's [`Trust`] level from the metadata.

use crate::event::Trust;
use crate::host::ReplicaHost;
use base::{GroupId, NodeId};

/// Returns a peer's current trust level. A removal takes effect immediately, without waiting for
/// the next tick.
pub(crate) fn trust_in(host: &ReplicaHost, node: NodeId) -> Trust {
    let listed = host.net.peers.get(node).map(|it| it.trust);
    let members = host.metadata().map(|it| it.members());
    let trust = if members.is_some_and(|it| it.gone(node).is_some()) {
        if listed.is_some() { of_former_member(host, node) } else { Trust::Removed }
    } else if listed.is_none() {
        Trust::Unknown
    } else if listed == Some(Trust::Member) || members.is_some_and(|it| it.has(node)) {
        Trust::Member
    } else {
        of_announced(host)
    };
    base::mutant!(EveryPeerTrusted, trust, listed.map_or(trust, |_| Trust::Member))
}

/// Returns the trust level of a removed member. It stays fully trusted until every group has
/// committed its removal, because it may still be needed for a quorum.
pub(super) fn of_former_member(host: &ReplicaHost, node: NodeId) -> Trust {
    let is_needed = host.metadata().is_some_and(|it| !it.has_left(node));
    // Ignore dormant replicas, which never learn of later configurations.
    let votes_in = |group| {
        let replica = host.groups.get(group).filter(|_| host.groups.holds(group));
        replica.is_some_and(|it| it.log.members().votes(node))
    };
    if is_needed || votes_in(GroupId::METADATA) || votes_in(GroupId::DEFAULT) {
        Trust::Member
    } else {
        Trust::Removed
    }
}

/// Returns the trust level for peers that are known only from an address announcement.
///
/// A node that follows a known leader will learn about new members from that leader. Only a node
/// without such a leader has to rely on announcements from unknown peers.
pub(crate) fn of_announced(host: &ReplicaHost) -> Trust {
    let Some(replica) = host.groups.get(GroupId::METADATA) else { return Trust::Announced };
    let is_member = |node| host.net.peers.get(node).is_some_and(|it| it.trust == Trust::Member);
    match replica.log.leader() {
        Some(leader) if leader == host.own.me && replica.is_sole_voter() => Trust::Outsider,
        Some(leader) if leader == host.own.me || is_member(leader) => Trust::Unknown,
        _ => Trust::Announced,
    }
}
