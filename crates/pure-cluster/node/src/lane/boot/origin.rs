//! Describes how a data directory was created, and detects peers from an earlier cluster with the
//! same ID.
//!
//! IDs are derived from the initial configuration. If an initial member's disk is wiped, it can
//! therefore bootstrap a second cluster with the same ID, while members that joined the first
//! cluster are still running. Their handshakes reveal the mistake: they come from a node that is
//! not an initial member, and they expect this node to have a different disk.

use super::error::BootError;
use crate::event::Peer;
use crate::peer::hello::Hello;
use alloc::string::String;
use alloc::vec::Vec;
use base::{ClusterId, Incarnation, NodeId};
use bytes::Bytes;
use journal::identity::{self, Identity};
use metadata::token::ClusterToken;

/// The identity and membership with which a data directory was created.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Origin {
    /// The cluster ID.
    pub cluster: ClusterId,
    /// The node ID.
    pub node: NodeId,
    /// The incarnation of the disk.
    pub incarnation: Incarnation,
    /// The cluster token.
    pub token: ClusterToken,
    /// The members at the time when the directory was created.
    pub members: Vec<Peer>,
    /// True if the node joined an existing cluster instead of bootstrapping one.
    pub has_joined: bool,
}

impl Origin {
    /// Returns true if `node` was a member when the directory was created.
    #[must_use]
    pub fn lists(&self, node: NodeId) -> bool {
        self.members.iter().any(|it| it.id == node)
    }

    /// Returns true if the handshake comes from an earlier cluster with the same ID, in which this
    /// node's address belonged to a disk other than `own`. `is_first_run` is true if the current
    /// process created the data directory.
    #[must_use]
    pub fn is_disputed_by(&self, hello: &Hello, own: Incarnation, is_first_run: bool) -> bool {
        // The earlier cluster may have given this node a new ID. But if members could have joined
        // while this node was down, an unknown ID may belong to one of them, and the peer may just
        // have dialed a stale address.
        let knows_all_ids = is_first_run || self.members.len() == 1;
        let is_for_this_node = hello.to == self.node || knows_all_ids && !self.lists(hello.to);
        hello.cluster == self.cluster
            && !self.lists(hello.node)
            && is_for_this_node
            && hello.registered.is_some_and(|it| it != own.into())
    }
}

/// Decodes the origin from the contents of [`super::IDENTITY_FILE`].
pub fn origin_in(identity: &Bytes) -> Result<Origin, BootError> {
    let Identity { owner, bootstrap, .. } =
        identity::decode(identity).map_err(BootError::Identity)?;
    let peer = |it: identity::Member| Peer::new(it.node, it.name, it.peer_urls);
    Ok(Origin {
        cluster: owner.cluster,
        node: owner.node,
        incarnation: owner.incarnation,
        token: ClusterToken::decode(&String::from_utf8_lossy(&bootstrap.token)),
        members: bootstrap.members.into_iter().map(peer).collect(),
        has_joined: bootstrap.joined,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Class;

    #[test]
    fn only_a_later_member_that_expects_a_different_disk_disputes_the_origin() {
        let own = Incarnation(5);
        let origin = Origin {
            cluster: ClusterId(7),
            node: NodeId(1),
            incarnation: own,
            token: ClusterToken::Configured(String::new()),
            members: [1, 2].map(|id| Peer::new(NodeId(id), String::new(), Vec::new())).into(),
            has_joined: false,
        };
        let hello = Hello {
            cluster: origin.cluster,
            node: NodeId(3),
            incarnation: Incarnation(9),
            to: origin.node,
            class: Class::Urgent,
            registered: Some(Incarnation(4).into()),
            introduces: false,
        };
        assert!(origin.is_disputed_by(&hello, own, false));
        let for_unknown_id = Hello { to: NodeId(8), ..hello };
        assert!(origin.is_disputed_by(&for_unknown_id, own, true));
        assert!(!origin.is_disputed_by(&for_unknown_id, own, false));
        for harmless in [
            Hello { registered: None, ..hello },
            Hello { registered: Some(own.into()), ..hello },
            Hello { cluster: ClusterId(8), ..hello },
            Hello { node: NodeId(2), ..hello },
            Hello { to: NodeId(2), ..hello },
        ] {
            assert!(!origin.is_disputed_by(&harmless, own, true), "{harmless:?}");
        }
    }
}
