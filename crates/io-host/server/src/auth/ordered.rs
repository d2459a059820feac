//! The lane's side of an ordered connection. Its requests are audited like all others.

use super::audit::PendingAudit;
use super::call::{Authenticated, Call};
use super::dispatcher::Dispatcher;
use super::status::failure;
use crate::lane::item::InboxItem;
use node::event::{ClientInput, ClientOutput, ConnectionId, Event, Request, Response};
use std::collections::VecDeque;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// Credit is returned in steps of this size, which is well below the lane's window.
const CREDIT_BYTES: u64 = 64 << 10;

/// An ordered connection. Dropping it closes it.
#[derive(Debug)]
pub(crate) struct OrderedConnection {
    dispatcher: Dispatcher,
    id: ConnectionId,
    outputs: UnboundedReceiver<ClientOutput>,
    /// The inputs since the last flush, and the bytes of their requests.
    inputs: Vec<ClientInput>,
    bytes: usize,
    /// One for each request without a response.
    audits: VecDeque<Option<PendingAudit>>,
    /// The bytes of the outputs that were taken and not credited.
    taken: u64,
}

impl OrderedConnection {
    pub(crate) fn open(dispatcher: &Dispatcher, call: &Call) -> Self {
        let id = ConnectionId(dispatcher.number());
        let (sender, outputs) = unbounded_channel();
        dispatcher.inbox.push(InboxItem::Client { id, keyspace: call.keyspace, outputs: sender });
        let dispatcher = dispatcher.clone();
        let inputs = Vec::new();
        let audits = VecDeque::new();
        Self { dispatcher, id, outputs, inputs, bytes: 0, audits, taken: 0 }
    }

    pub(crate) fn request(&mut self, request: Authenticated<Request>, bytes: usize) {
        self.audits.push_back(self.dispatcher.gate.begin_audit(&request));
        self.inputs.push(ClientInput::Request(request.into_inner().into()));
        self.bytes += bytes;
    }

    pub(crate) fn ping(&mut self) {
        self.inputs.push(ClientInput::Ping);
    }

    /// All outputs that were taken have been written to the socket.
    pub(crate) fn on_sent(&mut self) {
        if self.taken >= CREDIT_BYTES {
            self.inputs.push(ClientInput::Credit(std::mem::take(&mut self.taken)));
        }
    }

    /// Submits the inputs together, so that the lane wakes once.
    pub(crate) fn flush(&mut self) {
        if !self.inputs.is_empty() {
            let id = self.id;
            let items =
                self.inputs.drain(..).map(|input| InboxItem::Event(Event::Client { id, input }));
            self.dispatcher.inbox.push_all(items, std::mem::take(&mut self.bytes));
        }
    }

    /// The next output; `None` if the lane has stopped. Safe to cancel.
    pub(crate) async fn next(&mut self) -> Option<ClientOutput> {
        let output = self.outputs.recv().await?;
        Some(self.take(output))
    }

    /// The next output, if it is there.
    pub(crate) fn try_next(&mut self) -> Option<ClientOutput> {
        let output = self.outputs.try_recv().ok()?;
        Some(self.take(output))
    }

    fn take(&mut self, output: ClientOutput) -> ClientOutput {
        self.taken += output.bytes();
        if let ClientOutput::Response(result) = &output
            && let Some(mut audit) = self.audits.pop_front().flatten()
        {
            let why = failure(&result.clone().map_or_else(Response::Error, Response::Service));
            audit.end(why.as_ref().map_or(Ok(()), Err));
        }
        output
    }
}

impl Drop for OrderedConnection {
    fn drop(&mut self) {
        self.dispatcher
            .inbox
            .push(InboxItem::Event(Event::Client { id: self.id, input: ClientInput::Close }));
    }
}
