//! Carries the inputs and outputs of one ordered connection between a client and a node, in order and with a delay.

use crate::world::World;
use base::KeyspaceId;
use core::time::Duration;
use node::event::{ClientInput, ClientOutput, CloseReason, ConnectionId};

/// A client gives credit whenever it has received so many bytes.
const CREDIT_BYTES: u64 = 32 << 10;

/// The timer at which an input reaches its node.
pub(super) struct InputArrives(pub(super) usize, pub(super) ConnectionId, pub(super) ClientInput);

/// The timer at which an output reaches its client.
pub(super) struct OutputArrives(pub(super) ConnectionId, pub(super) ClientOutput);

/// A client's connection to a node.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) id: ConnectionId,
    pub(super) node: usize,
    delay: Duration,
    /// Nothing passes any more, and neither end is told.
    is_cut: bool,
    /// The bytes that the client has received since it last gave credit.
    received: u64,
}

impl Link {
    pub(super) fn open(
        node: usize,
        keyspace: KeyspaceId,
        delay: Duration,
        world: &mut World,
    ) -> Self {
        let id = ConnectionId(world.number());
        let link = Self { id, node, delay, is_cut: false, received: 0 };
        link.send(ClientInput::Open(keyspace), world);
        link
    }

    pub(super) fn send(&self, input: ClientInput, world: &mut World) {
        if !self.is_cut {
            world.set_timer(self.delay, InputArrives(self.node, self.id, input));
        }
    }

    /// Carries an output of the node to the client.
    pub(super) fn send_back(&self, output: ClientOutput, world: &mut World) {
        if !self.is_cut {
            world.set_timer(self.delay, OutputArrives(self.id, output));
        }
    }

    /// Tells the client that the node's process is gone.
    pub(super) fn reset(&self, world: &mut World) {
        self.send_back(ClientOutput::Closed(CloseReason::Stopped), world);
    }

    pub(super) const fn cut(&mut self) {
        self.is_cut = true;
    }

    pub(super) fn on_received(&mut self, output: &ClientOutput, world: &mut World) {
        self.received += output.bytes();
        if self.received >= CREDIT_BYTES {
            let credit = ClientInput::Credit(core::mem::take(&mut self.received));
            self.send(credit, world);
        }
    }
}
