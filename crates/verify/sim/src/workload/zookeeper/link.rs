//! Carries the bytes of one connection between a client and a node, in order and with a delay.

use crate::world::World;
use api::zookeeper::Peer;
use base::Revision;
use bytes::Bytes;
use core::time::Duration;
use node::event::ConnectionId;

/// A timer that delivers input to the node's end of a connection.
pub(super) struct ReachesNode(pub(super) ConnectionId, pub(super) Inbound);

/// A timer that delivers output to the client's end of a connection.
pub(super) struct ReachesClient(pub(super) ConnectionId, pub(super) Outbound);

/// An input to the node's end of a connection.
#[derive(Debug)]
pub(super) enum Inbound {
    Open {
        node: usize,
        peer: Peer,
        delay: Duration,
    },
    Bytes(Vec<u8>),
    /// This many bytes of output have left the node.
    Credit(u64),
    Close,
}

/// The frames for one output from the node.
#[derive(Clone, Default, Debug)]
pub(super) struct Outbound {
    pub(super) frames: Bytes,
    /// The zxid at which the node served the request. The checkers need it even if the reply omits
    /// it.
    pub(super) served: Option<Revision>,
    /// Whether the connection closes after these frames.
    pub(super) is_last: bool,
}

/// A client's connection to a node.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) id: ConnectionId,
    pub(super) node: usize,
    delay: Duration,
    /// Whether the connection drops all data, without either end being notified.
    is_cut: bool,
}

impl Link {
    pub(super) fn open(node: usize, peer: Peer, delay: Duration, world: &mut World) -> Self {
        let link = Self { id: ConnectionId(world.number()), node, delay, is_cut: false };
        link.send(Inbound::Open { node, peer, delay }, world);
        link
    }

    pub(super) fn send(&self, inbound: Inbound, world: &mut World) {
        if !self.is_cut {
            world.set_timer(self.delay, ReachesNode(self.id, inbound));
        }
    }

    pub(super) fn send_back(&self, outbound: Outbound, world: &mut World) {
        if !self.is_cut {
            world.set_timer(self.delay, ReachesClient(self.id, outbound));
        }
    }

    /// Notifies the client that the node's process has exited.
    pub(super) fn reset(&self, world: &mut World) {
        self.send_back(Outbound { is_last: true, ..Outbound::default() }, world);
    }

    pub(super) const fn cut(&mut self) {
        self.is_cut = true;
    }
}
