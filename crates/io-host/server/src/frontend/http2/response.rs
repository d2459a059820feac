//! Builds and sends the responses to hot calls. Large ones are encoded only once budget is available, and sent with
//! flow control. Until then they share keys and values with the store.

use super::pieces::{self, Pieces};
use super::unary::{Method, UnaryCall};
use crate::auth::dispatcher::Dispatcher;
use crate::bounds::TRANSFER_TIMEOUT;
use crate::frontend::grpc::deadline;
use crate::frontend::grpc::frame::{HEAD_BYTES, head, outgoing};
use crate::frontend::grpc::trailers;
use crate::metrics::LiveMetrics;
use crate::transport::budget::{Account, Reservation};
use crate::transport::http2::send::{Patience, send};
use api::etcd::error::{Code, Status};
use api::etcd::header::{Header, pair, signed};
use api::etcd::kv::response;
use bytes::{Bytes, BytesMut};
use etcd::{OpResult, Scan};
use h2::SendStream;
use ingress::budget::guarded;
use node::event::{Response, ServiceResponse};
use prost::Message;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::response_op::Response as Operation;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

/// The size of the parts in which a streamed range is read.
const PART_BYTES: u64 = 256 << 10;

/// How long a call that has changed nothing waits for budget.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(10);

/// The response to a hot call.
pub(super) enum UnaryResponse {
    Range(wire::RangeResponse),
    Put(wire::PutResponse),
    DeleteRange(wire::DeleteRangeResponse),
    Txn(wire::TxnResponse),
    /// A range that is read while it is sent.
    Scan(Box<Scan>, Header),
    /// The response to `RangeStream`: the pairs that are still to be read, if any, and the rest.
    Parts(Option<Box<Scan>>, wire::RangeResponse),
}

impl UnaryResponse {
    /// Converts the lane's response to the method's wire type.
    pub(super) fn new(method: Method, response: Response, header: Header) -> Result<Self, Status> {
        let response = match response {
            Response::Service(ServiceResponse::Etcd(response)) => response,
            Response::Error(why) => return Err(why.into()),
            _ => return Err(Status::WRONG_RESPONSE),
        };
        if let Ok(OpResult::Scan(scan)) = response.result {
            if method != Method::RangeStream {
                return Ok(Self::Scan(scan, header));
            }
            let header = Some(header.at(scan.revision()).wire());
            let count = signed(scan.count());
            let rest = wire::RangeResponse { header, more: scan.more(), count, kvs: Vec::new() };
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

    /// Counts its operations.
    pub(super) fn count(&self, metrics: &LiveMetrics) {
        match self {
            Self::Range(_) | Self::Scan(..) | Self::Parts(..) => drop(metrics.ranges.inc()),
            Self::Put(_) => drop(metrics.puts.inc()),
            Self::DeleteRange(_) => drop(metrics.deletes.inc()),
            Self::Txn(txn) => count_txn(txn, metrics),
        }
    }

    /// The memory that it occupies while being sent.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Range(message) => message.encoded_len(),
            Self::Put(message) => message.encoded_len(),
            Self::DeleteRange(message) => message.encoded_len(),
            Self::Txn(message) => message.encoded_len(),
            Self::Scan(..) | Self::Parts(..) => PART_BYTES as usize,
        }
    }

    /// Its memory until it is encoded, without the keys and values, which it shares with the store.
    fn unencoded_bytes(&self) -> usize {
        match self {
            Self::Range(message) | Self::Parts(_, message) => size_of_val(&*message.kvs),
            Self::DeleteRange(message) => size_of_val(&*message.prev_kvs),
            Self::Txn(message) => unencoded_bytes(message),
            Self::Put(_) | Self::Scan(..) => 0,
        }
    }

    /// Encodes the response. Fails for a streamed range.
    pub(super) fn frame(&self) -> Result<Bytes, Status> {
        match self {
            Self::Range(message) => outgoing(message),
            Self::Put(message) => outgoing(message),
            Self::DeleteRange(message) => outgoing(message),
            Self::Txn(message) => outgoing(message),
            Self::Scan(..) | Self::Parts(..) => Err(Status::WRONG_RESPONSE),
        }
    }

    /// Its encoding in pieces; none for a streamed range.
    fn into_pieces(self) -> Pieces {
        match self {
            Self::Range(message) => pieces::of_range(message),
            Self::Put(message) => pieces::whole(&message),
            Self::DeleteRange(message) => pieces::of_deletion(message),
            Self::Txn(message) => pieces::of_txn(message),
            Self::Scan(..) | Self::Parts(..) => Box::new(std::iter::empty()),
        }
    }

    /// Sends the response until it is complete or cancelled.
    pub(super) async fn deliver(self, mut unary: UnaryCall, dispatcher: Arc<Dispatcher>) {
        let share = Arc::clone(&unary.share);
        let bytes = self.bytes();
        let deadline = unary.call.deadline;
        let method = unary.method;
        let unencoded = self.unencoded_bytes();
        let charged = unary.charge.bytes();
        let reserve = async {
            if let Some(reserved) = share.responses.try_take(bytes + unencoded) {
                return Ok(reserved);
            }
            let (timeout, why) = match method {
                Method::Range | Method::RangeStream => (BUDGET_TIMEOUT, budget_exhausted()),
                // A write has already taken effect and must not appear rejected.
                _ => (TRANSFER_TIMEOUT, Status::TIMED_OUT),
            };
            let waiting = unencoded.min(share.calls.account.item_max());
            if unary.charge.try_resize(charged + waiting).is_err() {
                return Err(why);
            }
            take(&share.responses, bytes + unencoded, deadline, timeout, why).await
        };
        let reserved = tokio::select! {
            biased;
            reserved = reserve => reserved,
            _ = poll_fn(|context| unary.respond.poll_reset(context)) => return,
        };
        let mut reserved = match reserved {
            Ok(reserved) => reserved,
            Err(why) => return unary.refuse(&why),
        };
        unary.large = None;
        unary.charge.resize(charged);
        let mut delivery = Delivery { unary, stream: None };
        let outcome = match self {
            Self::Parts(scan, rest) => {
                delivery.send_parts(scan, rest, reserved.into(), &dispatcher).await
            }
            Self::Scan(scan, header) => {
                delivery.send_scan(*scan, header, reserved.into(), &dispatcher).await
            }
            // The budget counts only a part of it, so it must not be copied as a whole.
            huge if bytes + unencoded > reserved.amount() => {
                delivery.send_pieces(bytes, huge.into_pieces(), reserved.into()).await
            }
            whole => {
                let frame = whole.frame();
                drop(whole);
                reserved.resize(bytes);
                match frame {
                    Ok(frame) => delivery.send(frame, reserved).await,
                    Err(why) => Err(why),
                }
            }
        };
        delivery.end(outcome);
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

/// Reserves `amount` for a call that has changed nothing, within its deadline and [`BUDGET_TIMEOUT`].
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
    account.count_refusal();
    Err(why)
}

fn budget_exhausted() -> Status {
    let text = "etcdserver: too many requests: unread responses have used up the memory for large ones; nothing was changed, retry \
         or request fewer keys";
    Status::new(Code::ResourceExhausted, text)
}

/// A response that is sent with flow control.
struct Delivery {
    unary: UnaryCall,
    /// `None` until the headers are sent, with the first data.
    stream: Option<SendStream<Bytes>>,
}

impl Delivery {
    /// `reserved` is held until the data is written.
    async fn send(&mut self, data: Bytes, reserved: impl Send + 'static) -> Result<(), Status> {
        let gone = |_| Status::new(Code::Canceled, "the client has gone");
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => self.stream.insert(self.unary.begin().map_err(gone)?),
        };
        send(stream, guarded(data, reserved), &self.unary.share, Patience::Limited)
            .await
            .map_err(gone)
    }

    /// A message that is cut off fails the call, whatever the trailers say.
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
            (None, outcome) => self.unary.refuse(&outcome.err().unwrap_or(Status::WRONG_RESPONSE)),
        }
    }

    /// Sends a message of `bytes` bytes, and encodes each part only when the client has taken the one before.
    async fn send_pieces(
        &mut self,
        bytes: usize,
        pieces: Pieces,
        reserved: Arc<Reservation>,
    ) -> Result<(), Status> {
        let mut buffer = head(bytes)?.to_vec();
        for piece in pieces {
            buffer.extend_from_slice(&piece);
            if buffer.len() >= PART_BYTES as usize {
                self.send(std::mem::take(&mut buffer).into(), Arc::clone(&reserved)).await?;
                yield_now().await;
            }
        }
        self.send(buffer.into(), reserved).await
    }

    /// A message starts with its length, so the range is read twice: once to measure it, without its large values.
    async fn send_scan(
        &mut self,
        mut scan: Scan,
        header: Header,
        reserved: Arc<Reservation>,
        dispatcher: &Dispatcher,
    ) -> Result<(), Status> {
        // Protobuf allows a message to be encoded in parts; these are in field order.
        let header = Some(header.at(scan.revision()).wire());
        let first = wire::RangeResponse { header, ..Default::default() };
        let more = scan.more();
        let count = signed(scan.count());
        let last = wire::RangeResponse { more, count, ..Default::default() };
        let mut bytes = first.encoded_len() + last.encoded_len();
        let mut measured = scan.clone();
        while let Some(part) = wire_part(measured.next_blank_part(PART_BYTES)) {
            bytes += part.encoded_len();
            yield_now().await;
        }
        drop(measured);
        let mut buffer = BytesMut::with_capacity(HEAD_BYTES + first.encoded_len());
        buffer.extend_from_slice(&head(bytes)?);
        first.encode_raw(&mut buffer);
        while let Some(part) = next_part(&mut scan, dispatcher).await? {
            buffer.reserve(part.encoded_len());
            part.encode_raw(&mut buffer);
            drop(part);
            self.send(buffer.split().freeze(), Arc::clone(&reserved)).await?;
        }
        last.encode_raw(&mut buffer);
        self.send(buffer.freeze(), reserved).await
    }

    /// Sends a range as several messages. Only the last one has the header and the count.
    async fn send_parts(
        &mut self,
        mut scan: Option<Box<Scan>>,
        mut last: wire::RangeResponse,
        reserved: Arc<Reservation>,
        dispatcher: &Dispatcher,
    ) -> Result<(), Status> {
        let mut pairs = std::mem::take(&mut last.kvs).into_iter();
        let mut next_kvs = async move || {
            let mut kvs = Vec::new();
            let mut bytes = 0;
            while bytes < PART_BYTES as usize
                && let Some(kv) = pairs.next()
            {
                bytes += kv.encoded_len();
                kvs.push(kv);
            }
            match &mut scan {
                Some(scan) => {
                    next_part(scan, dispatcher).await.map(|it| it.map_or(kvs, |part| part.kvs))
                }
                None => Ok(kvs),
            }
        };
        let mut kvs = next_kvs().await?;
        loop {
            let following = next_kvs().await?;
            let is_last = following.is_empty();
            let rest =
                if is_last { std::mem::take(&mut last) } else { wire::RangeResponse::default() };
            let part = wire::RangeStreamResponse {
                range_response: Some(wire::RangeResponse { kvs, ..rest }),
            };
            self.send(outgoing(&part)?, Arc::clone(&reserved)).await?;
            if is_last {
                return Ok(());
            }
            kvs = following;
            yield_now().await;
        }
    }
}

/// The next pairs of a scan, once their large values are read.
async fn next_part(
    scan: &mut Scan,
    dispatcher: &Dispatcher,
) -> Result<Option<wire::RangeResponse>, Status> {
    let mut _held = None;
    loop {
        match scan.next_part(PART_BYTES) {
            Ok(kvs) => return Ok(wire_part(kvs)),
            Err(needs) => _held = Some(dispatcher.load_values(needs).await?),
        }
    }
}

fn wire_part(kvs: Vec<etcd::KeyValue>) -> Option<wire::RangeResponse> {
    let kvs: Vec<_> = kvs.into_iter().map(pair).collect();
    (!kvs.is_empty()).then(|| wire::RangeResponse { kvs, ..Default::default() })
}
