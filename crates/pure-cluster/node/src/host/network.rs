//! The network as all replicas of a lane share it: who the peers are, which of them answer, and the messages to them.

use crate::peer::addresses::Peers;
use crate::peer::connectivity::Connectivity;
use crate::peer::outgoing::{Outgoing, Sender};
use crate::peer::round_trip::RoundTrips;
use crate::peer::wire::PeerMessage;
use base::{GroupId, NodeId, Time};
use consensus::contract::Timing;
use consensus::coordinator::lately;
use journal::record::Owner;

/// The network of a lane. It knows no replica.
#[derive(Debug)]
pub(crate) struct Network {
    owner: Owner,
    /// That of the metadata group, which stands for the node.
    sender: Sender,
    pub(crate) peers: Peers,
    pub(crate) links: Connectivity,
    pub(crate) round_trips: RoundTrips,
    pub(crate) outgoing: Outgoing,
}

impl Network {
    /// `process` identifies this process to other nodes.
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
        }
    }

    /// Sends a message that concerns the node and not one group.
    pub(crate) fn send(&mut self, to: NodeId, message: PeerMessage) {
        self.outgoing.send(self.sender, to, message);
    }

    /// Sends a message about a group, whether or not this node has a replica of it.
    pub(crate) fn send_about(&mut self, group: GroupId, to: NodeId, message: PeerMessage) {
        let sender = Sender { group, incarnation: self.owner.incarnation, ..self.sender };
        self.outgoing.send(sender, to, message);
    }

    /// Whether `node` is this one, or messages get through in both directions.
    pub(crate) fn reaches(&self, now: Time, node: NodeId) -> bool {
        node == self.owner.node || self.links.reaches(now, node)
    }
}
