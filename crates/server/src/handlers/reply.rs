//! Builds and sends the responses to hot calls. Large ones are encoded only once budget is available, and sent with
//! flow control. Until then they share keys and values with the store.

use super::budget::ResponseBudget;
use super::deadline;
use super::frame::{HEAD_BYTES, head, outgoing};
use super::trailers;
use super::unary::{Method, UnaryCall};
use api::etcd::answer;
use api::etcd::error::{Code, Status};
use api::etcd::header::{Header, pair, signed};
use api::etcd::wire::etcdserverpb as wire;
use bytes::{Bytes, BytesMut};
use h2::{Reason, SendStream};
use kv::scan::Scan;
use node::event::{Answer, Response};
use prost::Message;
use std::future::poll_fn;
use std::time::Duration;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout, timeout_at};

/// The size of the parts in which a streamed range is read.
const PART_BYTES: u64 = 256 << 10;

/// How long a client may go without reading any of a response.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a range waits for budget.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(10);

/// The response to a hot call.
pub(super) enum UnaryReply {
    Range(wire::RangeResponse),
    Put(wire::PutResponse),
    DeleteRange(wire::DeleteRangeResponse),
    Txn(wire::TxnResponse),
    /// A range that is read while it is sent.
    Scan(Box<Scan>, Header),
}

impl UnaryReply {
    /// Converts the lane's response to the method's wire type.
    pub(super) fn new(method: Method, answer: Response, header: Header) -> Result<Self, Status> {
        let reply = match answer {
            Response::Service(Answer::Kv(reply)) => reply,
            Response::Service(Answer::Scan(scan)) => return Ok(Self::Scan(scan, header)),
            Response::Error(why) => return Err(why.into()),
            _ => return Err(Status::WRONG_ANSWER),
        };
        match method {
            Method::Range => answer::range(reply, header).map(Self::Range),
            Method::Put => answer::put(reply, header).map(Self::Put),
            Method::DeleteRange => answer::delete_range(reply, header).map(Self::DeleteRange),
            Method::Txn => answer::txn(reply, header).map(Self::Txn),
        }
    }

    /// The memory that it occupies while being sent.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Range(message) => message.encoded_len(),
            Self::Put(message) => message.encoded_len(),
            Self::DeleteRange(message) => message.encoded_len(),
            Self::Txn(message) => message.encoded_len(),
            Self::Scan(..) => PART_BYTES as usize,
        }
    }

    /// Encodes the response into `buffer`. Fails for a streamed range.
    pub(super) fn frame(&self, buffer: &mut BytesMut) -> Result<Bytes, Status> {
        match self {
            Self::Range(message) => outgoing(message, buffer),
            Self::Put(message) => outgoing(message, buffer),
            Self::DeleteRange(message) => outgoing(message, buffer),
            Self::Txn(message) => outgoing(message, buffer),
            Self::Scan(..) => Err(Status::WRONG_ANSWER),
        }
    }

    /// Sends the response until it is complete or cancelled. Returns the gRPC code.
    pub(super) async fn deliver(self, mut call: UnaryCall, budget: ResponseBudget) -> Code {
        let permit = budget.take(self.bytes());
        let permit = tokio::select! {
            // A write has already taken effect and must not appear rejected.
            permit = in_time(permit, call.deadline, call.method == Method::Range) => permit,
            _ = poll_fn(|context| call.respond.poll_reset(context)) => return Code::Canceled,
        };
        let _permit = match permit {
            Ok(permit) => permit,
            Err(why) => {
                call.refuse(&why);
                return why.code;
            }
        };
        let outcome = match self {
            Self::Scan(scan, header) => send_scan(call, *scan, header).await,
            whole => {
                let frame = whole.frame(&mut BytesMut::new());
                drop(whole);
                match frame {
                    Ok(frame) => send_whole(call, frame).await,
                    Err(why) => {
                        call.refuse(&why);
                        return why.code;
                    }
                }
            }
        };
        outcome.map_or(Code::Canceled, |()| Code::Ok)
    }
}

/// Waits for a permit until the deadline and, if `may_refuse`, for at most [`BUDGET_TIMEOUT`].
pub(super) async fn in_time<T>(
    permit: impl Future<Output = Option<T>>,
    deadline: Option<Instant>,
    may_refuse: bool,
) -> Result<T, Status> {
    let refuse_at = may_refuse.then(|| Instant::now() + BUDGET_TIMEOUT);
    let until = refuse_at.into_iter().chain(deadline).min();
    let permit = match until {
        None => permit.await,
        Some(until) => timeout_at(until, permit).await.ok().flatten(),
    };
    let late = || deadline.is_some_and(|deadline| Some(deadline) == until);
    permit.ok_or_else(|| if late() { deadline::exceeded() } else { budget_exhausted() })
}

fn budget_exhausted() -> Status {
    let text = "etcdserver: too many requests: large answers wait for clients that do not read \
                them; nothing was changed, try again or ask for less at once";
    Status { code: Code::ResourceExhausted, text: text.into() }
}

async fn send_whole(mut call: UnaryCall, frame: Bytes) -> Result<(), h2::Error> {
    let mut stream = call.begin()?;
    send(&mut stream, frame).await?;
    stream.send_trailers(trailers::ok())
}

/// A message starts with its length, so the range is read twice: once to measure it.
async fn send_scan(mut call: UnaryCall, mut scan: Scan, header: Header) -> Result<(), h2::Error> {
    // Protobuf allows a message to be encoded in parts; these are in field order.
    let header = Some(header.at(scan.revision()).wire());
    let first = wire::RangeResponse { header, ..Default::default() };
    let (more, count) = (scan.more(), signed(scan.count()));
    let last = wire::RangeResponse { more, count, ..Default::default() };
    let mut bytes = first.encoded_len() + last.encoded_len();
    let mut measured = scan.clone();
    while let Some(part) = next_part(&mut measured) {
        bytes += part.encoded_len();
        yield_now().await;
    }
    drop(measured);
    let head = match head(bytes) {
        Ok(head) => head,
        Err(why) => {
            call.refuse(&why);
            return Ok(());
        }
    };
    let mut stream = call.begin()?;
    let mut buffer = BytesMut::with_capacity(HEAD_BYTES + first.encoded_len());
    buffer.extend_from_slice(&head);
    first.encode_raw(&mut buffer);
    while let Some(part) = next_part(&mut scan) {
        buffer.reserve(part.encoded_len());
        part.encode_raw(&mut buffer);
        drop(part);
        send(&mut stream, buffer.split().freeze()).await?;
    }
    last.encode_raw(&mut buffer);
    send(&mut stream, buffer.freeze()).await?;
    stream.send_trailers(trailers::ok())
}

fn next_part(scan: &mut Scan) -> Option<wire::RangeResponse> {
    let kvs: Vec<_> = scan.next_part(PART_BYTES).into_iter().map(pair).collect();
    (!kvs.is_empty()).then(|| wire::RangeResponse { kvs, ..Default::default() })
}

/// Sends `data` as the flow-control window allows. Resets the stream if the client stalls.
pub(super) async fn send(stream: &mut SendStream<Bytes>, mut data: Bytes) -> Result<(), h2::Error> {
    while !data.is_empty() {
        stream.reserve_capacity(data.len());
        let capacity =
            timeout(STALL_TIMEOUT, poll_fn(|context| stream.poll_capacity(context))).await;
        let Ok(Some(capacity)) = capacity else {
            stream.send_reset(Reason::CANCEL);
            return Err(Reason::CANCEL.into());
        };
        let capacity = capacity?.min(data.len());
        stream.send_data(data.split_to(capacity), false)?;
    }
    Ok(())
}
