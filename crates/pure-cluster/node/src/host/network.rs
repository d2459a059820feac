//! Holds the network state that all replicas in a lane share: the peers, their reachability, and
//! the outgoing messages.

use crate::peer::addresses::Peers;
use crate::peer::connectivity::Connectivity;
use crate::peer::duplicates::ForwardResponses;
use crate::peer::outgoing::deferred::Passivity;
use crate::peer::outgoing::{Outgoing, Sender};
use crate::peer::round_trip::RoundTrips;
use crate::peer::wire::PeerMessage;
use base::{GroupId, NodeId, Time};
use consensus::contract::Timing;
use consensus::coordinator::lately;
use journal::record::Owner;

/// The network state of a lane. It is independent of any particular replica.
#[derive(Debug)]
pub(crate) struct Network {
    owner: Owner,
    /// The sender information of the metadata group, which is also used for node-level messages.
    sender: Sender,
    pub(crate) peers: Peers,
    pub(crate) links: Connectivity,
    pub(crate) round_trips: RoundTrips,
    pub(crate) outgoing: Outgoing,
    pub(crate) passivity: Passivity,
    pub(crate) forwarded: ForwardResponses,
}

impl Network {
    /// Creates the network state. `process` identifies this process to other nodes.
    pub(crate) fn new(
        owner: Owner,
        sender: Sender,
        timing: Timing,
        process: u64,
        now: Time,
    ) -> Self {
        Self {
            owner,
            sender,
            peers: Peers::default(),
            links: Connectivity::new(timing.heartbeat, lately(timing), now),
            round_trips: RoundTrips::new(process),
            outgoing: Outgoing::default(),
            passivity: Passivity::default(),
            forwarded: ForwardResponses::default(),
        }
    }

    /// Sends a node-level message, which does not belong to any group.
    pub(crate) fn send(&mut self, to: NodeId, message: PeerMessage) {
        self.outgoing.send(self.sender, to, message);
    }

    /// Sends a message about a group, whether or not this node has a replica of it.
    pub(crate) fn send_about(&mut self, group: GroupId, to: NodeId, message: PeerMessage) {
        let sender = Sender { group, incarnation: self.owner.incarnation, ..self.sender };
        self.outgoing.send(sender, to, message);
    }

    /// Records that this node has a client, and asks its leaders for prompt commit notices again.
    pub(crate) fn on_client(&mut self) {
        for peer in self.passivity.on_client() {
            self.send(peer, PeerMessage::Passive { is_passive: false });
        }
    }

    /// Renews this node's declarations that it is passive, and lets those of its peers expire.
    pub(crate) fn tick_passivity(&mut self, has_clients: bool) {
        self.outgoing.deferred.tick();
        if has_clients {
            return self.on_client();
        }
        for peer in self.passivity.on_quiet_tick() {
            self.send(peer, PeerMessage::Passive { is_passive: true });
        }
    }

    /// Returns true if `node` is this node, or if messages are getting through in both directions.
    pub(crate) fn reaches(&self, now: Time, node: NodeId) -> bool {
        node == self.owner.node || self.links.reaches(now, node)
    }
}
