//! The server side of the client connections. Like the server's socket task, it only moves bytes
//! and steps between a link, an [`api::zookeeper::Connection`] and a lane, and makes no decisions
//! of its own.

use super::link::{Inbound, Outbound, ReachesNode};
use super::session::KEYSPACE;
use crate::record::Violation;
use crate::record::describe::traffic;
use crate::workload::generate;
use crate::world::World;
use api::zookeeper::{Connection, Disconnect, Settings, Step};
use base::{KeyspaceId, Time};
use bytes::{Buf, BytesMut};
use core::time::Duration;
use model::contract::Response as _;
use model::{BadRequest, Consistency};
use node::event::{Body, Change, ClientInput, ClientOutput, ConnectionId, ServiceResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The granularity in which flow-control credit is returned to the lane, in bytes.
const CREDIT_BYTES: u64 = 32 << 10;

/// The open connections on all nodes.
#[derive(Default, Debug)]
pub(super) struct Sockets(BTreeMap<ConnectionId, Socket>);

#[derive(Debug)]
struct Socket {
    id: ConnectionId,
    node: usize,
    delay: Duration,
    protocol: Connection,
    input: BytesMut,
    /// The number of output bytes that have been consumed but not credited yet.
    taken: u64,
}

impl Sockets {
    pub(super) fn on_inbound(&mut self, id: ConnectionId, inbound: &Inbound, world: &mut World) {
        match (inbound, self.0.get_mut(&id)) {
            (&Inbound::Open { node, ref peer, delay }, _) => {
                // Session timeouts are multiples of the run's election timeout.
                let settings = Settings {
                    session_timeout_min: Duration::ZERO,
                    session_timeout_max: Duration::MAX,
                    ..Settings::default()
                };
                let protocol = Connection::new(Arc::new(settings), peer.clone());
                let input = BytesMut::new();
                self.0.insert(id, Socket { id, node, delay, protocol, input, taken: 0 });
                world.client_input(node, id, ClientInput::Open(KeyspaceId::named(KEYSPACE)));
            }
            (_, None) => {}
            (Inbound::Bytes(bytes), Some(socket)) => {
                socket.input.extend_from_slice(bytes);
                socket.read(world);
            }
            (Inbound::Credit(bytes), Some(socket)) => {
                world.client_input(socket.node, id, ClientInput::Credit(*bytes));
            }
            (Inbound::Close, Some(_)) => self.close(id, world),
        }
    }

    /// Handles output from a lane, and returns the frames to send to the client.
    pub(super) fn on_output(
        &mut self,
        id: ConnectionId,
        output: &ClientOutput,
        world: &mut World,
    ) -> Option<Outbound> {
        let socket = self.0.get_mut(&id)?;
        let mut frames = Vec::new();
        let written = socket.write(output, &mut frames);
        let is_malformed = match output {
            ClientOutput::Response(Ok(ServiceResponse::ZooKeeper(it))) => it.replies.len() != 1,
            other => matches!(other, ClientOutput::Response(Ok(_))),
        };
        if is_malformed || written == Err(Disconnect::NO_REQUEST) {
            let output = traffic::client_output(output);
            let what = format!("expected the response to a single request\n    output: {output}");
            world.violations.push(Violation::new("zookeeper/api", what));
        }
        let is_last = written.is_err();
        socket.taken += output.bytes();
        if is_last {
            self.close(id, world);
        } else {
            if socket.taken >= CREDIT_BYTES {
                let sent = Inbound::Credit(core::mem::take(&mut socket.taken));
                world.set_timer(socket.delay, ReachesNode(id, sent));
            }
            socket.read(world);
        }
        let served = match output {
            ClientOutput::Response(Ok(response)) => Some(response.revision()),
            _ => None,
        };
        Some(Outbound { frames: frames.into(), served, is_last })
    }

    pub(super) fn on_node_down(&mut self, node: usize) {
        self.0.retain(|_, it| it.node != node);
    }

    fn close(&mut self, id: ConnectionId, world: &mut World) {
        if let Some(socket) = self.0.remove(&id) {
            world.client_input(socket.node, id, ClientInput::Close);
        }
    }
}

impl Socket {
    fn read(&mut self, world: &mut World) {
        if let Err(Disconnect(why)) = self.take_frames(world) {
            let what = format!("the server rejected a valid frame: {why}");
            world.violations.push(Violation::new("zookeeper/api", what));
        }
    }

    fn take_frames(&mut self, world: &mut World) -> Result<(), Disconnect> {
        while self.protocol.is_reading()
            && let Some(length) = self.protocol.next_length(&self.input)?
            && self.input.len() >= 4 + length
        {
            self.input.advance(4);
            let frame = self.input.split_to(length).freeze();
            let time_ms = world.now().millis_since(Time::ZERO).cast_signed();
            let (step, _login) = self.protocol.on_frame(frame, time_ms)?;
            self.submit(step, world);
            while let Some(step) = self.protocol.next_step() {
                self.submit(step, world);
            }
        }
        Ok(())
    }

    fn submit(&self, step: Step, world: &mut World) {
        let request = |body, level| {
            let request = generate::request(KeyspaceId::named(KEYSPACE), body);
            ClientInput::Request(request.with(level).into())
        };
        let input = match step {
            Step::Write(command) => request(Body::Write(command.into()), Consistency::LINEARIZABLE),
            Step::Read(query) => request(Body::Read(query.into()), Consistency::SESSION),
            Step::Sync(query) => request(Body::Read(query.into()), Consistency::LINEARIZABLE),
            Step::Ping => ClientInput::Ping,
        };
        world.client_input(self.node, self.id, input);
    }

    fn write(&mut self, output: &ClientOutput, out: &mut Vec<u8>) -> Result<(), Disconnect> {
        match output {
            ClientOutput::Response(response) => {
                let response = response.clone().and_then(|it| match it {
                    ServiceResponse::ZooKeeper(response) => Ok(response),
                    _ => Err(BadRequest::NoSuchKeyspace.into()),
                });
                self.protocol.on_response(response, out)?;
            }
            ClientOutput::Event(Change::ZooKeeper(change)) => self.protocol.on_event(change, out),
            ClientOutput::Event(_) => {}
            ClientOutput::Pong => self.protocol.on_pong(out),
            ClientOutput::Closed(_) => return Err(Disconnect("the node closed the connection")),
        }
        Ok(())
    }
}
