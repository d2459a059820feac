//! Describes how a data directory began, and recognises callers from an earlier cluster with the same ids.
//!
//! Ids are computed from the initial configuration. A founder that loses its disk can therefore found a second cluster
//! with the id of the first, while the members that joined the first still run. Their handshakes reveal that: they come
//! from a node that the directory did not begin with, and name another disk for this one.

use super::error::BootError;
use crate::event::Peer;
use crate::peer::hello::Hello;
use alloc::string::String;
use alloc::vec::Vec;
use base::{ClusterId, Incarnation, NodeId};
use bytes::Bytes;
use journal::identity::{self, Identity};
use metadata::token::ClusterToken;

/// How a data directory began.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Origin {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its node.
    pub node: NodeId,
    /// Its disk.
    pub incarnation: Incarnation,
    /// The token of the cluster.
    pub token: ClusterToken,
    /// The members at that time.
    pub members: Vec<Peer>,
    /// Whether the cluster existed before.
    pub has_joined: bool,
}

impl Origin {
    /// Whether this node was a member when the directory began.
    #[must_use]
    pub fn lists(&self, node: NodeId) -> bool {
        self.members.iter().any(|it| it.id == node)
    }

    /// Whether the caller has joined a cluster with the same id, in which another disk than `own` had this node's address.
    /// `is_first_run` says that this process has created the directory.
    #[must_use]
    pub fn is_disputed_by(&self, hello: &Hello, own: Incarnation, is_first_run: bool) -> bool {
        // That cluster may have given this node a new id. But if members could join while this node was down, an
        // unknown id may be one of theirs, dialled at a stale address.
        let knows_all_ids = is_first_run || self.members.len() == 1;
        let is_for_this_node = hello.to == self.node || knows_all_ids && !self.lists(hello.to);
        hello.cluster == self.cluster
            && !self.lists(hello.node)
            && is_for_this_node
            && hello.registered.is_some_and(|it| it != own.into())
    }
}

/// Reads the content of [`super::IDENTITY_FILE`].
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
    fn only_a_later_member_that_expects_another_disk_disputes_the_origin() {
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
