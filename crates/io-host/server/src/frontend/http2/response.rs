//! Builds and sends the responses to hot calls.
//!
//! A large response is only encoded once budget is available, and is sent with flow control. Until
//! then, it shares its keys and values with the store. The largest responses are encoded and freed
//! on converter threads. Those threads never touch a stream, because a low-priority thread holding
//! the connection's lock would block a socket thread.

use super::encoder::{self, Encoder, PART_BYTES, Step};
use super::pieces;
use super::unary::{Method, UnaryCall};
use crate::auth::dispatcher::Dispatcher;
use crate::bounds::TRANSFER_TIMEOUT;
use crate::frontend::converters::Converters;
use crate::frontend::grpc::deadline;
use crate::frontend::grpc::frame::outgoing;
use crate::frontend::grpc::trailers;
use crate::metrics::LiveMetrics;
use crate::transport::budget::{Account, Reservation};
use crate::transport::http2::send::{SendTimeout, send};
use api::etcd::error::{Code, Status};
use api::etcd::header::{Header, signed};
use api::etcd::kv::response;
use bytes::Bytes;
use etcd::sharding::RangeStream;
use etcd::{OpResult, Scan};
use h2::SendStream;
use ingress::budget::guarded;
use model::UnknownOutcome;
use node::event::{RemoteParts, RequestError, Response, ServiceResponse};
use prost::Message;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::response_op::Response as Operation;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Maximum number of pairs that a socket thread iterates over. Larger responses go to a converter
/// thread.
const INLINE_PAIRS_MAX: usize = 1024;

/// How long a read-only call waits for budget.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(10);

/// The response to a hot call.
pub(super) enum UnaryResponse {
    Range(wire::RangeResponse),
    Put(wire::PutResponse),
    DeleteRange(wire::DeleteRangeResponse),
    Txn(wire::TxnResponse),
    /// A range whose pairs are read while it is being sent, and the remaining fields of its
    /// response.
    Scan(Box<Scan>, wire::RangeResponse),
    /// A `RangeStream` response: the pairs that are still to be read, if any, and the remaining
    /// fields.
    Parts(Option<Box<Scan>>, wire::RangeResponse),
    /// A `RangeStream` response that comes from other nodes or from several shards.
    Stream(Box<RangeStream<RemoteParts>>, Header),
}

impl UnaryResponse {
    /// Converts the lane's response to the method's wire type.
    pub(super) fn new(method: Method, response: Response, header: Header) -> Result<Self, Status> {
        let response = match response {
            Response::Service(ServiceResponse::Etcd(response)) => response,
            Response::Streamed(streamed) => {
                let stream = streamed.into_range().ok_or(Status::WRONG_RESPONSE)?;
                return Ok(Self::Stream(Box::new(stream), header));
            }
            Response::Error(why) => return Err(why.into()),
            _ => return Err(Status::WRONG_RESPONSE),
        };
        if let Ok(OpResult::Scan(scan)) = response.result {
            let header = Some(header.at(scan.revision()).wire());
            let count = signed(scan.count());
            let rest = wire::RangeResponse { header, more: scan.more(), count, kvs: Vec::new() };
            if method != Method::RangeStream {
                return Ok(Self::Scan(scan, rest));
            }
            return Ok(Self::Parts(Some(scan), rest));
        }
        match method {
            Method::Range => response::range(response, header).map(Self::Range),
            Method::RangeStream => {
                response::range(response, header).map(|it| Self::Parts(None, it))
            }
            Method::Put => response::put(response, header).map(Self::Put),
            Method::DeleteRange => response::delete_range(response, header).map(Self::DeleteRange),
            Method::Txn => response::txn(response, header).map(Self::Txn),
        }
    }

    /// Counts the response's operations in the metrics.
    pub(super) fn count(&self, metrics: &LiveMetrics) {
        match self {
            Self::Range(_) | Self::Scan(..) | Self::Parts(..) | Self::Stream(..) => {
                metrics.ranges.inc();
            }
            Self::Put(_) => drop(metrics.puts.inc()),
            Self::DeleteRange(_) => drop(metrics.deletes.inc()),
            Self::Txn(txn) => count_txn(txn, metrics),
        }
    }

    /// Returns the memory that the response occupies while it is being sent.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Range(message) => message.encoded_len(),
            Self::Put(message) => message.encoded_len(),
            Self::DeleteRange(message) => message.encoded_len(),
            Self::Txn(message) => message.encoded_len(),
            Self::Scan(..) | Self::Parts(..) | Self::Stream(..) => PART_BYTES,
        }
    }

    /// Returns the memory that the response occupies before it is encoded. This excludes keys and
    /// values, which are shared with the store.
    fn unencoded_bytes(&self) -> usize {
        match self {
            Self::Range(message) | Self::Parts(_, message) => size_of_val(&*message.kvs),
            Self::DeleteRange(message) => size_of_val(&*message.prev_kvs),
            Self::Txn(message) => unencoded_bytes(message),
            Self::Put(_) | Self::Scan(..) | Self::Stream(..) => 0,
        }
    }

    /// Encodes the response. Fails for a streamed range.
    pub(super) fn frame(&self) -> Result<Bytes, Status> {
        match self {
            Self::Range(message) => outgoing(message),
            Self::Put(message) => outgoing(message),
            Self::DeleteRange(message) => outgoing(message),
            Self::Txn(message) => outgoing(message),
            Self::Scan(..) | Self::Parts(..) | Self::Stream(..) => Err(Status::WRONG_RESPONSE),
        }
    }

    /// Converts the response into an incremental encoder. `bytes` must be the result of
    /// [`Self::bytes`].
    fn into_encoder(self, bytes: usize) -> Encoder {
        match self {
            Self::Range(message) => encoder::of_pieces(bytes, pieces::of_range(message)),
            Self::Put(message) => encoder::of_pieces(bytes, pieces::whole(&message)),
            Self::DeleteRange(message) => encoder::of_pieces(bytes, pieces::of_deletion(message)),
            Self::Txn(message) => encoder::of_pieces(bytes, pieces::of_txn(message)),
            Self::Scan(scan, rest) => encoder::of_scan(*scan, rest),
            Self::Parts(Some(scan), rest) => encoder::of_streamed_scan(*scan, rest),
            Self::Parts(None, range) => encoder::of_streamed_range(range),
            Self::Stream(stream, header) => encoder::of_stream(*stream, header),
        }
    }
}

/// Returns true for a successful response with so many pairs that it must use
/// [`Delivery::convert_and_run`].
pub(super) fn has_many_pairs(response: &Response) -> bool {
    let Response::Service(ServiceResponse::Etcd(response)) = response else { return false };
    response.result.as_ref().is_ok_and(|it| pairs_in(it) > INLINE_PAIRS_MAX)
}

fn pairs_in(result: &OpResult) -> usize {
    match result {
        OpResult::Range(range) => range.kvs.len(),
        OpResult::DeleteRange { previous, .. } => previous.len(),
        OpResult::Txn(txn) => txn.results.iter().map(pairs_in).sum(),
        _ => 0,
    }
}

fn count_txn(txn: &wire::TxnResponse, metrics: &LiveMetrics) {
    metrics.txns.inc();
    for operation in txn.responses.iter().filter_map(|it| it.response.as_ref()) {
        match operation {
            Operation::ResponseRange(_) => drop(metrics.ranges.inc()),
            Operation::ResponsePut(_) => drop(metrics.puts.inc()),
            Operation::ResponseDeleteRange(_) => drop(metrics.deletes.inc()),
            Operation::ResponseTxn(nested) => count_txn(nested, metrics),
        }
    }
}

fn unencoded_bytes(txn: &wire::TxnResponse) -> usize {
    let inside = |operation: &wire::ResponseOp| match &operation.response {
        Some(Operation::ResponseRange(range)) => size_of_val(&*range.kvs),
        Some(Operation::ResponseDeleteRange(deletion)) => size_of_val(&*deletion.prev_kvs),
        Some(Operation::ResponseTxn(nested)) => unencoded_bytes(nested),
        Some(Operation::ResponsePut(_)) | None => 0,
    };
    size_of_val(&*txn.responses) + txn.responses.iter().map(inside).sum::<usize>()
}

/// Reserves `amount` for a read-only call, waiting no longer than its deadline or
/// [`BUDGET_TIMEOUT`].
pub(super) async fn take_in_time(
    account: &Arc<Account>,
    amount: usize,
    deadline: Option<Instant>,
) -> Result<Reservation, Status> {
    take(account, amount, deadline, BUDGET_TIMEOUT, budget_exhausted()).await
}

async fn take(
    account: &Arc<Account>,
    amount: usize,
    deadline: Option<Instant>,
    timeout: Duration,
    timed_out: Status,
) -> Result<Reservation, Status> {
    let why = tokio::select! {
        biased;
        Some(reserved) = account.take(amount) => return Ok(reserved),
        () = deadline::until(deadline) => deadline::exceeded(),
        () = sleep(timeout) => timed_out,
    };
    account.count_rejection();
    Err(why)
}

fn budget_exhausted() -> Status {
    let text = "etcdserver: too many requests: the memory for large responses is exhausted by \
         responses that clients have not read yet; nothing was changed, so retry or request \
         fewer keys";
    Status::new(Code::ResourceExhausted, text)
}

fn stopped() -> Status {
    RequestError::from(UnknownOutcome::Stopped).into()
}

fn gone() -> Status {
    Status::new(Code::Canceled, "the client disconnected")
}

/// A response that is sent with flow control.
pub(super) struct Delivery {
    unary: UnaryCall,
    /// The response stream. `None` until the headers have been sent along with the first data.
    stream: Option<SendStream<Bytes>>,
    dispatcher: Arc<Dispatcher>,
    converters: Arc<Converters>,
}

impl Delivery {
    pub(super) const fn new(
        unary: UnaryCall,
        dispatcher: Arc<Dispatcher>,
        converters: Arc<Converters>,
    ) -> Self {
        Self { unary, stream: None, dispatcher, converters }
    }

    /// Converts a response to its wire type on a converter thread, and then sends it. The call's
    /// large-response slot accounts for its memory in the meantime.
    pub(super) async fn convert_and_run(self, response: Response, header: Header) {
        let method = self.unary.method;
        let convert =
            move || UnaryResponse::new(method, response, header).map(|it| (it.bytes(), it));
        match self.converters.run(convert).await.ok_or_else(stopped).and_then(|it| it) {
            Ok((bytes, response)) => {
                response.count(&self.dispatcher.metrics().counted);
                self.run(response, bytes).await;
            }
            Err(why) => self.end(Err(why)),
        }
    }

    /// Sends a response until it is complete or the call is cancelled. `bytes` must be the result
    /// of [`UnaryResponse::bytes`].
    pub(super) async fn run(mut self, response: UnaryResponse, bytes: usize) {
        let outcome = self.deliver(response, bytes).await;
        self.end(outcome);
    }

    async fn deliver(&mut self, response: UnaryResponse, bytes: usize) -> Result<(), Status> {
        let unencoded = response.unencoded_bytes();
        let mut reserved = match self.reserve(bytes, unencoded).await {
            Ok(reserved) => reserved,
            Err(why) if unencoded < PART_BYTES => return Err(why),
            Err(why) => {
                self.converters.run(move || drop(response)).await;
                return Err(why);
            }
        };
        // If the reservation only covers part of the response, send it in parts instead of copying
        // all of it.
        if bytes + unencoded > reserved.amount()
            || matches!(
                response,
                UnaryResponse::Scan(..) | UnaryResponse::Parts(..) | UnaryResponse::Stream(..)
            )
        {
            return self.send_parts(response.into_encoder(bytes), reserved.into()).await;
        }
        let encode = move || {
            let frame = response.frame();
            drop(response);
            reserved.resize(bytes);
            (frame, reserved)
        };
        let (frame, reserved) = if bytes + unencoded < PART_BYTES {
            encode()
        } else {
            self.converters.run(encode).await.ok_or_else(stopped)?
        };
        self.send(frame?, reserved).await
    }

    /// Waits until memory for the response can be reserved.
    async fn reserve(&mut self, bytes: usize, unencoded: usize) -> Result<Reservation, Status> {
        let UnaryCall { method, call, respond, share, charge, large, .. } = &mut self.unary;
        let charged = charge.bytes();
        let reserve = async {
            if let Some(reserved) = share.responses.try_take(bytes + unencoded) {
                return Ok(reserved);
            }
            let (timeout, why) = match method {
                Method::Range | Method::RangeStream => (BUDGET_TIMEOUT, budget_exhausted()),
                // A write has already taken effect, so its error must not look like a rejection.
                _ => (TRANSFER_TIMEOUT, Status::TIMED_OUT),
            };
            let waiting = unencoded.min(share.calls.account.item_max());
            if charge.try_resize(charged + waiting).is_err() {
                return Err(why);
            }
            take(&share.responses, bytes + unencoded, call.deadline, timeout, why).await
        };
        let reserved = tokio::select! {
            biased;
            reserved = reserve => reserved?,
            _ = poll_fn(|context| respond.poll_reset(context)) => return Err(gone()),
        };
        *large = None;
        charge.resize(charged);
        Ok(reserved)
    }

    /// Sends the response in parts, encoding each part only after the connection has accepted the
    /// previous one.
    async fn send_parts(
        &mut self,
        encoder: Encoder,
        reserved: Arc<Reservation>,
    ) -> Result<(), Status> {
        let mut unfinished = Some(encoder);
        let mut values = None;
        let mut fetched = None;
        while let Some(mut encoder) = unfinished {
            let held = values.take();
            let part = fetched.take();
            let work = move || {
                let step = encoder(part);
                drop(held);
                let is_over = matches!(step, Err(_) | Ok(Step::Part { is_last: true, .. }));
                (step, (!is_over).then_some(encoder))
            };
            let (step, rest) = self.converters.run(work).await.ok_or_else(stopped)?;
            let outcome = match step? {
                Step::Part { data, .. } => self.send(data, Arc::clone(&reserved)).await,
                Step::Needs(needs) => {
                    let loaded = self.dispatcher.load_values(needs).await;
                    loaded.map(|it| values = Some(it)).map_err(Status::from)
                }
                Step::Fetch(parts) => {
                    let part = self.dispatcher.next_part(parts).await;
                    part.map(|it| fetched = Some(it)).map_err(Status::from)
                }
                Step::Measuring => Ok(()),
            };
            if outcome.is_err() {
                self.converters.run(move || drop(rest)).await;
                return outcome;
            }
            unfinished = rest;
        }
        Ok(())
    }

    /// Sends `data`, holding `reserved` until it has been written.
    async fn send(&mut self, data: Bytes, reserved: impl Send + 'static) -> Result<(), Status> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => self.stream.insert(self.unary.begin().map_err(|_| gone())?),
        };
        send(stream, guarded(data, reserved), &self.unary.share, SendTimeout::Limited)
            .await
            .map_err(|_| gone())
    }

    /// Ends the call. If a message was truncated, the client fails the call regardless of the
    /// trailers.
    fn end(mut self, outcome: Result<(), Status>) {
        match (self.stream, outcome) {
            (Some(mut stream), Ok(())) => {
                self.unary.counted.code = Code::Ok as i32;
                _ = stream.send_trailers(trailers::ok());
            }
            (Some(mut stream), Err(why)) => {
                self.unary.counted.code = why.code as i32;
                _ = stream.send_trailers(trailers::failed(&why));
            }
            (None, outcome) => self.unary.reject(&outcome.err().unwrap_or(Status::WRONG_RESPONSE)),
        }
    }
}
