//! The fast path for the four frequent ("hot") unary calls, which bypass tonic.

use super::frame::{MessageBuffer, internal};
use super::metadata::CallMetadata;
use super::trailers;
use crate::audit::PendingAudit;
use api::etcd::error::Status;
use api::etcd::kv as etcd_api;
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use kv::command::Query;
use node::event::Request;
use prost::Message;
use std::task::{Context, Poll, ready};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// The hot calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
}

impl Method {
    pub(super) const ALL: [Self; 4] = [Self::Range, Self::Put, Self::DeleteRange, Self::Txn];

    /// The hot call of this path, if it is one.
    pub(super) fn of(path: &str) -> Option<Self> {
        let name = path.strip_prefix("/etcdserverpb.KV/")?;
        Self::ALL.into_iter().find(|method| method.name() == name)
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Range => "Range",
            Self::Put => "Put",
            Self::DeleteRange => "DeleteRange",
            Self::Txn => "Txn",
        }
    }

    /// Decodes the message into a request for the lane.
    pub(super) fn decode_request(
        self,
        metadata: &CallMetadata,
        message: Bytes,
    ) -> Result<Request, Status> {
        let ask = match self {
            Self::Range => etcd_api::range(decoded(message)?).map(in_parts),
            Self::Put => etcd_api::put(decoded(message)?),
            Self::DeleteRange => etcd_api::delete_range(decoded(message)?),
            Self::Txn => etcd_api::txn(decoded(message)?),
        };
        ask.map(|ask| metadata.kv(ask))
    }
}

/// Allows a large range to be read and sent in parts.
fn in_parts(mut ask: etcd_api::KvRequest) -> etcd_api::KvRequest {
    if let etcd_api::KvRequest::Read { query: Query::Range(query), .. } = &mut ask {
        query.in_parts = true;
    }
    ask
}

fn decoded<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|why| internal(format!("grpc: error unmarshalling request: {why}")))
}

/// A hot call that awaits its response.
#[derive(Debug)]
pub(super) struct UnaryCall {
    pub(super) method: Method,
    pub(super) metadata: CallMetadata,
    pub(super) deadline: Option<Instant>,
    pub(super) respond: SendResponse<Bytes>,
    /// The leases that its puts refer to.
    pub(super) leases: Vec<i64>,
    /// Held until the response is sent, if that may be as large as a keyspace.
    pub(super) large: Option<OwnedSemaphorePermit>,
    /// Its pending audit record.
    pub(super) record: Option<PendingAudit>,
}

impl UnaryCall {
    /// Sends the response headers.
    pub(super) fn begin(&mut self) -> Result<SendStream<Bytes>, h2::Error> {
        let mut head = trailers::head();
        self.metadata.answer(head.headers_mut());
        self.respond.send_response(head, false)
    }

    /// Sends a small response, unless the client has disconnected. The library buffers what exceeds the flow-control
    /// window.
    pub(super) fn reply(mut self, frame: Bytes) {
        if let Ok(mut stream) = self.begin()
            && stream.send_data(frame, false).is_ok()
        {
            let _ = stream.send_trailers(trailers::ok());
        }
    }

    /// Whether the deadline has passed or the client has cancelled the call.
    pub(super) fn ended(&mut self, now: Instant, context: &mut Context<'_>) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
            || self.respond.poll_reset(context).is_ready()
    }

    /// Responds with an error.
    pub(super) fn refuse(mut self, why: &Status) {
        if let Some(record) = &mut self.record {
            record.end(Err(&why.text));
        }
        let _ = self.respond.send_response(trailers::refusal(why), true);
    }
}

/// Reads the request message of a unary call.
#[derive(Debug)]
pub(super) struct MessageReader {
    body: RecvStream,
    incoming: MessageBuffer,
}

/// The message or an error; `None` if the client has disconnected.
pub(super) type Read = Option<Result<Bytes, Status>>;

impl MessageReader {
    pub(super) fn new(body: RecvStream) -> Self {
        Self { body, incoming: MessageBuffer::default() }
    }

    /// Reads up to the end of the stream, releasing flow-control capacity as it goes.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Read> {
        while !self.body.is_end_stream() {
            let Some(piece) = ready!(self.body.poll_data(context)) else { break };
            let Ok(piece) = piece else { return Poll::Ready(None) };
            let _ = self.body.flow_control().release_capacity(piece.len());
            if let Err(why) = self.incoming.push(piece) {
                return Poll::Ready(Some(Err(why)));
            }
        }
        Poll::Ready(Some(std::mem::take(&mut self.incoming).finish()))
    }
}
