//! Connects an ordered client connection to the lane. Its requests are audited like any other
//! request.

use super::audit::PendingAudit;
use super::call::{Authenticated, Call};
use super::dispatcher::Dispatcher;
use super::status::failure;
use crate::lane::item::InboxItem;
use node::event::{ClientInput, ClientOutput, ConnectionId, Event, Request, Response};
use std::collections::VecDeque;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// Flow control credit is returned to the lane in increments of this size, which is well below the
/// lane's window.
const CREDIT_BYTES: u64 = 64 << 10;

/// A client connection whose requests are processed in order. It is closed when dropped.
#[derive(Debug)]
pub(crate) struct OrderedConnection {
    dispatcher: Dispatcher,
    id: ConnectionId,
    outputs: UnboundedReceiver<ClientOutput>,
    /// The inputs buffered since the last flush. `bytes` is the total size of their requests.
    inputs: Vec<ClientInput>,
    bytes: usize,
    /// The audit records of the outstanding requests, in order.
    audits: VecDeque<Option<PendingAudit>>,
    /// Bytes of output that have been received from the lane but not yet credited back.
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

    /// Records that all outputs received so far have been written to the socket.
    pub(crate) fn on_sent(&mut self) {
        if self.taken >= CREDIT_BYTES {
            self.inputs.push(ClientInput::Credit(std::mem::take(&mut self.taken)));
        }
    }

    /// Submits the buffered inputs as one batch, so that the lane is woken only once.
    pub(crate) fn flush(&mut self) {
        if !self.inputs.is_empty() {
            let id = self.id;
            let items =
                self.inputs.drain(..).map(|input| InboxItem::Event(Event::Client { id, input }));
            self.dispatcher.inbox.push_all(items, std::mem::take(&mut self.bytes));
        }
    }

    /// Waits for the next output. Returns `None` if the lane has stopped. This method is cancel
    /// safe.
    pub(crate) async fn next(&mut self) -> Option<ClientOutput> {
        let output = self.outputs.recv().await?;
        Some(self.take(output))
    }

    /// Returns the next output if one is available, without waiting.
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
