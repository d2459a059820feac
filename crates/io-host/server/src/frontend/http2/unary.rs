//! The fast path for the most frequent ("hot") KV calls, which the connection submits to the lane
//! in batches.

use crate::auth::audit::PendingAudit;
use crate::auth::call::{Authenticated, Call};
use crate::bounds::TRANSFER_TIMEOUT;
use crate::frontend::grpc::consistency::ConsistencyMetadata;
use crate::frontend::grpc::deadline;
use crate::frontend::grpc::frame::{MessageBuffer, MessageRules, decoded};
use crate::frontend::grpc::lists;
use crate::frontend::grpc::trailers;
use crate::metrics::calls::CountedCall;
use crate::transport::budget::Reservation;
use crate::transport::budget::pool::Charge;
use crate::transport::budget::share::Share;
use crate::transport::traffic::Traffic;
use api::etcd::error::{Code, Status};
use api::etcd::kv::{self as etcd_api, RequestLimits};
use bytes::Bytes;
use etcd::{Delivery, Query};
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use ingress::budget::guarded;
use ingress::http2::{Turn, Valve};
use model::contract::Command as _;
use node::event::{Body, Request};
use proto::access::RouteClass;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::time::{Instant, sleep};

/// The memory charged per transaction comparison or operation, which may take only a few bytes on
/// the wire. The first `FREE_OPERATIONS` are covered by the call's own charge.
const OPERATION_BYTES: usize = 192;
const FREE_OPERATIONS: usize = 8;

/// The path prefix of the KV service.
const KV: &str = "/etcdserverpb.KV/";

/// The hot calls. Each has a single request message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::frontend) enum Method {
    Range,
    RangeStream,
    Put,
    DeleteRange,
    Txn,
}

impl Method {
    pub(in crate::frontend) const ALL: [Self; 5] =
        [Self::Range, Self::RangeStream, Self::Put, Self::DeleteRange, Self::Txn];

    /// The access class of all hot calls in the route table.
    pub(super) const CLASS: RouteClass = RouteClass::EtcdData;

    /// Returns the hot call for this path, or `None` for any other path.
    pub(super) fn of(path: &str) -> Option<Self> {
        let name = path.strip_prefix(KV)?;
        Self::ALL.into_iter().find(|method| method.name() == name)
    }

    pub(in crate::frontend) fn path(self) -> String {
        format!("{KV}{}", self.name())
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Range => "Range",
            Self::RangeStream => "RangeStream",
            Self::Put => "Put",
            Self::DeleteRange => "DeleteRange",
            Self::Txn => "Txn",
        }
    }
}

/// Allows a large range to be read and sent in parts.
fn in_parts(mut request: etcd_api::KvRequest, delivery: Delivery) -> etcd_api::KvRequest {
    if let etcd_api::KvRequest::Read { query: Query::Range(query), .. } = &mut request {
        query.delivery = delivery;
    }
    request
}

/// A hot call that is waiting for its response.
#[derive(Debug)]
pub(super) struct UnaryCall {
    pub(super) method: Method,
    pub(super) call: Call,
    pub(super) respond: SendResponse<Bytes>,
    /// The leases that the call's puts refer to.
    pub(super) leases: Vec<i64>,
    pub(super) wants_leader: bool,
    pub(super) consistency: Option<Box<ConsistencyMetadata>>,
    pub(super) share: Arc<Share>,
    /// The memory charged for the call, its request message and a small response.
    pub(super) charge: Charge,
    /// The slot for a response that can be as large as a keyspace. It is held until the response's
    /// memory has been reserved.
    pub(super) large: Option<Reservation>,
    /// Set if the request was received while its connection was throttled.
    pub(super) turn: Option<Turn>,
    /// The call's pending audit record.
    pub(super) record: Option<PendingAudit>,
    pub(super) counted: CountedCall,
}

impl UnaryCall {
    /// Decodes the message into a request for the lane. Increases the charge if the decoded request
    /// is much larger than the message.
    pub(super) fn decode_request(
        &mut self,
        message: Bytes,
        limits: RequestLimits,
    ) -> Result<Authenticated<Request>, Status> {
        let Self { method, call, charge, consistency, .. } = self;
        let mut query = match method {
            Method::Range => {
                etcd_api::range(decoded(message)?).map(|it| in_parts(it, Delivery::Scan))
            }
            Method::RangeStream => {
                etcd_api::range(decoded(message)?).map(|it| in_parts(it, Delivery::Stream))
            }
            Method::Put => etcd_api::put(decoded(message)?, limits),
            Method::DeleteRange => etcd_api::delete_range(decoded(message)?, limits),
            Method::Txn => {
                let operations = lists::of_txn(&message)?.saturating_sub(FREE_OPERATIONS);
                charge.try_resize(charge.bytes() + operations * OPERATION_BYTES)?;
                etcd_api::txn(decoded(message)?, limits)
            }
        }?;
        if let Some(levels) = consistency.as_ref().and_then(|it| it.levels) {
            query = query.with(levels)?;
        }
        let mut request = call.kv(query);
        if let Some(seen) = consistency.as_mut().and_then(|it| it.on_request(&request)) {
            request = request.in_session(seen);
        }
        // The lane counts these bytes towards its own limit.
        if let Body::Write(command) = &request.body {
            charge.try_resize(charge.bytes() + command.copied_bytes())?;
        }
        Ok(request)
    }

    /// Sends the response headers.
    pub(super) fn begin(&mut self) -> Result<SendStream<Bytes>, h2::Error> {
        let mut head = trailers::head();
        self.call.echo_number(head.headers_mut());
        self.consistency.iter().for_each(|it| it.write(head.headers_mut()));
        self.respond.send_response(head, false)
    }

    /// Sends a small response, unless the client has disconnected. If it exceeds the flow control
    /// window, the HTTP/2 library buffers it, which keeps the call's charge and the watchdog's
    /// `token` alive.
    pub(super) fn send_small(mut self, frame: Bytes, token: Arc<()>) {
        self.counted.code = Code::Ok as i32;
        if let Ok(mut stream) = self.begin()
            && stream.send_data(guarded(frame, (self.charge, token)), false).is_ok()
        {
            let _ = stream.send_trailers(trailers::ok());
        }
    }

    /// Returns true if the deadline has passed or the client has cancelled the call.
    pub(super) fn ended(&mut self, now: Instant, context: &mut Context<'_>) -> bool {
        self.call.deadline.is_some_and(|deadline| deadline <= now)
            || self.respond.poll_reset(context).is_ready()
    }

    /// Responds with an error.
    pub(super) fn reject(mut self, why: &Status) {
        self.counted.code = why.code as i32;
        if let Some(record) = &mut self.record {
            record.end(Err(why));
        }
        let _ = self.respond.send_response(trailers::rejection(why), true);
    }
}

/// Reads the request message of a unary call.
#[derive(Debug)]
pub(super) struct MessageReader {
    body: RecvStream,
    rules: MessageRules,
    incoming: MessageBuffer,
    /// Bytes that are charged in addition to the message.
    overhead: usize,
    /// Bytes that were received, and that the flow control window has not been reopened for.
    unreleased: usize,
}

/// The message or an error, or `None` if the client has disconnected.
pub(super) type Read = Option<Result<Bytes, Status>>;

impl MessageReader {
    pub(super) fn new(body: RecvStream, rules: MessageRules, overhead: usize) -> Self {
        Self { body, rules, incoming: MessageBuffer::default(), overhead, unreleased: 0 }
    }

    /// Reads to the end of the stream. `charge` grows with the bytes actually received, never with
    /// the length that the client announces. The flow control window is not reopened until
    /// [`Self::read`] is called.
    pub(super) fn poll(&mut self, context: &mut Context<'_>, charge: &mut Charge) -> Poll<Read> {
        while !self.body.is_end_stream() {
            let Poll::Ready(piece) = self.body.poll_data(context) else {
                return match charge.try_resize(self.overhead + self.incoming.bytes()) {
                    Ok(()) => Poll::Pending,
                    Err(why) => Poll::Ready(Some(Err(why))),
                };
            };
            let Some(piece) = piece else { break };
            let Ok(piece) = piece else { return Poll::Ready(None) };
            self.unreleased += piece.len();
            if let Err(why) = self.incoming.push(piece, self.rules) {
                return Poll::Ready(Some(Err(why)));
            }
        }
        self.release_window();
        let message = std::mem::take(&mut self.incoming).finish(self.rules);
        let charged =
            |message: Bytes| charge.try_resize(self.overhead + message.len()).map(|()| message);
        Poll::Ready(Some(message.and_then(charged)))
    }

    fn release_window(&mut self) {
        if self.unreleased > 0 {
            let _ = self.body.flow_control().release_capacity(std::mem::take(&mut self.unreleased));
        }
    }

    /// Reads the rest of the message. Fails if the client is too slow.
    pub(super) async fn read(
        self,
        charge: &mut Charge,
        share: &Share,
        deadline: Option<Instant>,
    ) -> Read {
        self.read_through(None, charge, share, deadline).await
    }

    /// Like [`Self::read`], but lets `valve` decide when the client may send more.
    pub(super) async fn read_through(
        mut self,
        mut valve: Option<&mut Valve>,
        charge: &mut Charge,
        share: &Share,
        deadline: Option<Instant>,
    ) -> Read {
        let is_scarce = |it: &Share| it.calls.account.is_scarce() || it.streams.account.is_scarce();
        loop {
            let read = poll_fn(|context| self.poll_through(context, valve.as_deref_mut(), charge));
            let is_in_the_way = tokio::select! {
                biased;
                read = read => return read,
                () = deadline::until(deadline) => return Some(Err(deadline::exceeded())),
                () = sleep(TRANSFER_TIMEOUT) => false,
                () = share.too_slow(Traffic::read, is_scarce) => true,
            };
            if valve.as_deref_mut().is_some_and(Valve::take_delayed) {
                continue;
            }
            if !is_in_the_way {
                return Some(Err(deadline::exceeded()));
            }
            share.calls.account.count_rejection();
            return Some(Err(Status::TOO_MANY_REQUESTS));
        }
    }

    fn poll_through(
        &mut self,
        context: &mut Context<'_>,
        mut valve: Option<&mut Valve>,
        charge: &mut Charge,
    ) -> Poll<Read> {
        let read = self.poll(context, charge);
        let request_bytes = self.incoming.announced_bytes(self.rules);
        if read.is_pending() && valve.as_mut().is_none_or(|it| it.poll_turn(context, request_bytes))
        {
            self.release_window();
        }
        if let Some(valve) = valve {
            valve.withhold(self.unreleased);
        }
        read
    }
}

impl Drop for MessageReader {
    /// The library would otherwise keep the window of a rejected request closed until its stream
    /// is gone.
    fn drop(&mut self) {
        self.release_window();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounds::WINDOWS;
    use crate::transport::budget::budgets::Budgets;
    use crate::transport::budget::share::Shares;
    use ingress::http2::Throttle;
    use std::pin::pin;
    use std::task::Waker;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn waiting_for_a_turn_does_not_count_as_the_client_being_slow() {
        let mut shares = Shares::new(Budgets::unlimited().into(), Arc::default());
        let share = shares.of_user(None, [127, 0, 0, 1].into());
        let mut throttle = Throttle::new(WINDOWS);
        let _held = share.calls.try_charge(40 << 20).unwrap();
        assert!(throttle.check(40 << 20, shares.call_accounts()));
        let mut ahead = throttle.valve();
        assert!(ahead.poll_turn(&mut Context::from_waker(Waker::noop()), usize::MAX));

        let (near, far) = tokio::io::duplex(1 << 16);
        let (mut client, connection) = h2::client::handshake(near).await.unwrap();
        tokio::spawn(connection);
        let head = http::Request::post("http://trimaran/").body(()).unwrap();
        let (_response, mut request) = client.send_request(head, false).unwrap();
        request.send_data(Bytes::from_static(b"\0\0\x01\0\0"), false).unwrap();
        let mut server = h2::server::handshake(far).await.unwrap();
        let (call, _respond) = server.accept().await.unwrap().unwrap();
        tokio::spawn(async move { server.accept().await.is_some() });

        let rules = MessageRules::of(call.headers(), 1 << 20).unwrap();
        let reader = MessageReader::new(call.into_body(), rules, 0);
        let (mut valve, mut charge) = (throttle.valve(), share.calls.nothing());
        let mut read = pin!(reader.read_through(Some(&mut valve), &mut charge, &share, None));
        assert!(timeout(5 * TRANSFER_TIMEOUT, read.as_mut()).await.is_err());
        drop(ahead);
        assert_eq!(read.await, Some(Err(deadline::exceeded())), "now the client is slow");
    }
}
