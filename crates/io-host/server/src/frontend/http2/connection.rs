//! Serves an HTTP/2 connection on a single task, which accepts calls, submits the hot KV calls to
//! the lane in batches, and sends the responses.

use super::health::{health_error, is_health_check, require_vote};
use super::relay::{HttpRequest, Relay, unknown};
use super::response::{Delivery, UnaryResponse, has_many_pairs, take_in_time};
use super::unary::{MessageReader, Method, Read, UnaryCall};
use crate::auth::call::{Authenticated, Call};
use crate::auth::dispatcher::{Batch, Dispatcher};
use crate::bounds::{BLOCKED_CONNECTION_BYTES, CALL_BYTES, WINDOWS};
use crate::frontend::converters::Converters;
use crate::frontend::etcd::kv::leases;
use crate::frontend::etcd::lease::check_not_elsewhere;
use crate::frontend::grpc::consistency::ConsistencyMetadata;
use crate::frontend::grpc::content;
use crate::frontend::grpc::deadline;
use crate::frontend::grpc::frame::MessageRules;
use crate::frontend::grpc::leader;
use crate::frontend::grpc::trailers;
use crate::frontend::http::{HttpClient, HttpRoutes};
use crate::lane::item::IdMap;
use crate::lane::responses::{LaneResponse, ResponseQueue};
use crate::metrics::calls::{CallMeter, CountedCall};
use crate::transport::admission::Admission;
use crate::transport::budget::budgets::{Budgets, Callers};
use crate::transport::budget::share::{Share, Shares};
use crate::transport::client_socket::ClientSocket;
use crate::transport::http2::keepalives::Keepalives;
use crate::transport::traffic::Traffic;
use crate::transport::watchdog::Watchdog;
use api::etcd::error::Status;
use base::RequestId;
use bytes::Bytes;
use config::Keepalive;
use futures_util::FutureExt;
use futures_util::stream::{FuturesUnordered, Stream};
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::request::Parts;
use http::{HeaderMap, Request};
use ingress::gateway::RequestBody;
use ingress::http2::{CALL_STATE_BYTES, Inflow, TABLE_STEP_BYTES, Throttle};
use proto::access::RouteClass;
use proto::cause::Cause;

use std::future::{poll_fn, ready};
use std::io::ErrorKind;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::unconstrained;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

/// How often to check for cancelled calls. Deadlines are timed separately.
const SWEEP: Duration = Duration::from_millis(100);

/// Responses larger than this are sent with flow control.
const SMALL_BYTES: usize = CALL_BYTES;

/// How long a connection may stay open without authenticating. Its remaining calls then get the
/// same time again to finish.
const UNAUTHENTICATED_TIMEOUT: Duration = Duration::from_secs(30);

/// Calls that need no authentication.
const UNAUTHENTICATED_PATHS: [&str; 2] =
    ["/etcdserverpb.Auth/Authenticate", "/grpc.health.v1.Health/"];

/// State shared by the connections of a listener.
#[derive(Clone, Debug)]
pub(crate) struct ServiceContext {
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(in crate::frontend) http: Arc<HttpRoutes>,
    /// The metrics of the hot calls, indexed by [`Method`].
    pub(in crate::frontend) hot_meters: [Arc<CallMeter>; Method::ALL.len()],
    pub(crate) serves_grpc: bool,
    pub(crate) budgets: Arc<Budgets>,
    pub(in crate::frontend) converters: Arc<Converters>,
    pub(crate) keepalive: Keepalive,
    pub(crate) trusted_proxies: Arc<[String]>,
}

/// The requests that a connection may make.
#[derive(Debug)]
pub(in crate::frontend) enum Access {
    /// All requests.
    Client,
    /// Probes and administration. A user's other requests are rejected, unless the connection can
    /// be moved to the users' budget by then.
    Pending(Arc<Admission>),
    /// HTTP probes. Any other request closes the connection.
    ProbesOnly,
}

/// The result of work that spans several polls of the connection.
enum Slow {
    /// A call's request message was read, or its client disconnected.
    Read(UnaryCall, Read),
    /// A call that waited for a leader or a slot was admitted or rejected.
    Admitted(UnaryCall, Result<(Box<LaneRequest>, usize), Status>),
    /// A call has ended.
    Ended,
    /// These requests may be submitted, because all earlier calls have started.
    Next(Batch),
}

type LaneRequest = Authenticated<node::event::Request>;

type SlowFuture = Pin<Box<dyn Future<Output = Slow> + Send>>;

/// One HTTP/2 client connection.
pub(crate) struct Connection {
    shared: Arc<ServiceContext>,
    client: HttpClient,
    http2: h2::server::Connection<ClientSocket, Bytes>,
    keepalives: Keepalives,
    traffic: Arc<Traffic>,
    shares: Shares,
    watchdog: Watchdog,
    access: Access,
    throttle: Throttle,
    /// The largest size that the HTTP/2 library's tables have had, which they keep.
    table_bytes: usize,
    /// This connection's part of [`Traffic::spare_bytes`].
    spare_bytes: usize,
    /// True while any call is in progress.
    calls: Arc<AtomicBool>,
    slow: FuturesUnordered<SlowFuture>,
    /// The requests collected during this poll, which are submitted to the lane as one batch.
    requests: Batch,
    waiting: IdMap<RequestId, UnaryCall>,
    responses: Arc<ResponseQueue>,
    /// A buffer for the responses handled in one poll, kept to reuse its allocation.
    arrived: Vec<(RequestId, LaneResponse)>,
    sweep: Pin<Box<Sleep>>,
    swept: bool,
}

impl Connection {
    /// Creates a connection. It keeps `calls` set while any call is active.
    pub(in crate::frontend) fn new(
        shared: Arc<ServiceContext>,
        client: HttpClient,
        mut http2: h2::server::Connection<ClientSocket, Bytes>,
        calls: Arc<AtomicBool>,
        traffic: Arc<Traffic>,
        access: Access,
    ) -> Self {
        let waiting = shared.dispatcher.metrics().counted.responses.clone();
        Self {
            keepalives: Keepalives::new(http2.ping_pong(), shared.keepalive),
            shares: Shares::new(Arc::clone(&shared.budgets), Arc::clone(&traffic)),
            traffic,
            watchdog: Watchdog::new(),
            access,
            throttle: Throttle::new(WINDOWS),
            table_bytes: 0,
            spare_bytes: 0,
            shared,
            client,
            calls,
            http2,
            slow: FuturesUnordered::new(),
            requests: Batch::default(),
            waiting: IdMap::default(),
            responses: Arc::new(ResponseQueue::counted(waiting)),
            arrived: Vec::new(),
            sweep: Box::pin(sleep_until(Instant::now())),
            swept: true,
        }
    }

    /// Serves the connection until it closes. When the server shuts down, it stops after the active
    /// calls have finished.
    pub(crate) async fn serve(&mut self) {
        let closing = self.shared.dispatcher.closing();
        let from = self.client.origin.from;
        let revoked = self.client.origin.revoked();
        let traffic = Arc::clone(&self.traffic);
        let unidentified = async {
            sleep(UNAUTHENTICATED_TIMEOUT).await;
            !traffic.is_identified()
        };
        tokio::select! {
            biased;
            () = poll_fn(|context| self.poll(context)) => {}
            () = revoked => warn!(%from, "closed client connection: the certificate has been revoked"),
            () = closing => {
                self.http2.graceful_shutdown();
                poll_fn(|context| self.poll(context)).await;
            }
            true = unidentified => {
                info!(%from, "closing client connection: the client has not authenticated in time");
                self.http2.graceful_shutdown();
                // The connection is closed whether or not its calls finish in time.
                let _ = timeout(UNAUTHENTICATED_TIMEOUT, poll_fn(|context| self.poll(context))).await;
            }
        }
    }

    /// Performs all work that is ready, and completes when the connection has closed. Sending after
    /// the HTTP/2 library was polled wakes this task again, so output is never left unsent.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.take_responses(context);
        // Cork the socket, so that the second poll sends all ready responses in one write.
        self.traffic.cork();
        let is_open = self.poll_library(context);
        let needs_flush = self.traffic.uncork();
        if !is_open || needs_flush && !self.poll_library(context) {
            return Poll::Ready(());
        }
        self.calls.store(self.http2.has_streams(), Ordering::Relaxed);
        self.report_spare();
        if self.traffic.maybe_resume() {
            context.waker().wake_by_ref();
        }
        self.queue();
        while let Poll::Ready(Some(done)) = Pin::new(&mut self.slow).poll_next(context) {
            match done {
                Slow::Read(unary, read) => self.on_read(unary, read),
                Slow::Admitted(unary, Ok((request, bytes))) => self.enqueue(unary, *request, bytes),
                Slow::Admitted(unary, Err(why)) => unary.reject(&why),
                Slow::Ended => {}
                Slow::Next(requests) => {
                    self.requests.extend(requests);
                    self.submit();
                }
            }
        }
        self.submit();
        self.poll_sweep(context);
        self.poll_throttle(context);
        let from = self.client.origin.from;
        if self.watchdog.poll_stalled(context, &self.traffic, &self.shares).is_ready() {
            warn!(%from, "closed client connection: the client is not reading its responses");
            return Poll::Ready(());
        }
        self.keepalives.poll_timed_out(context).map(|()| {
            info!(%from, "closed client connection: the client did not respond to a ping");
        })
    }

    /// Polls the HTTP/2 library for I/O and starts any new calls. Returns false if the connection
    /// has closed.
    fn poll_library(&mut self, context: &mut Context<'_>) -> bool {
        loop {
            match self.http2.poll_accept(context) {
                Poll::Ready(Some(Ok((request, respond)))) => self.begin(request, respond, context),
                Poll::Ready(Some(Err(why))) => {
                    self.log_failure(&why);
                    return false;
                }
                Poll::Ready(None) => return false,
                Poll::Pending => return true,
            }
        }
    }

    fn log_failure(&self, why: &h2::Error) {
        let from = self.client.origin.from;
        // `ClientSocket` reports its own reasons for closing as `Other`.
        if why.is_library() || why.get_io().is_some_and(|it| it.kind() == ErrorKind::Other) {
            warn!(%from, %why, "closed client connection");
        } else {
            debug!(%from, %why, "client connection failed");
        }
    }

    /// Reports the memory that no call is charged for. The first few entries of the tables are part
    /// of the fixed charge for the connection.
    fn report_spare(&mut self) {
        let in_use = (self.waiting.len() + self.slow.len()) * CALL_STATE_BYTES;
        self.table_bytes = self.table_bytes.max(in_use).max(self.traffic.backlog());
        let unsent = if self.traffic.is_blocked() { BLOCKED_CONNECTION_BYTES } else { 0 };
        self.set_spare((self.table_bytes - in_use) / TABLE_STEP_BYTES * TABLE_STEP_BYTES + unsent);
    }

    fn set_spare(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.spare_bytes, bytes);
        if before != bytes {
            self.traffic.spare_bytes.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    fn poll_throttle(&mut self, context: &Context<'_>) {
        if self.throttle.check(self.traffic.read(), self.shares.call_accounts()) {
            self.shared.dispatcher.metrics().counted.connections_throttled.inc();
        }
        if self.throttle.apply(&mut self.http2) {
            context.waker().wake_by_ref();
        }
    }

    /// Returns true if the connection may make requests that only clients can. Otherwise, asks the
    /// client to reconnect, which may take it to another member.
    fn is_admitted(&mut self, callers: Callers) -> bool {
        match &self.access {
            Access::Client => return true,
            Access::Pending(admission) if admission.admit(callers) => {
                if callers == Callers::Users {
                    self.access = Access::Client;
                }
                return true;
            }
            Access::Pending(_) => self.http2.graceful_shutdown(),
            Access::ProbesOnly => self.close_for_client_request(),
        }
        false
    }

    /// Returns true if a user's gRPC call of this class may be served. Only data calls need the
    /// connection to be admitted.
    fn may_serve_user(&mut self, class: RouteClass) -> bool {
        match (&self.access, class) {
            (_, RouteClass::EtcdData) => return self.is_admitted(Callers::Users),
            (Access::Pending(admission), RouteClass::Description | RouteClass::Administration) => {
                match admission.try_admit(Callers::Users) {
                    Ok(()) => self.access = Access::Client,
                    Err(_) => admission.on_operator(),
                }
            }
            _ => {}
        }
        true
    }

    fn close_for_client_request(&mut self) {
        let from = self.client.origin.from;
        info!(%from, "closed client connection: this port only serves health checks and metrics");
        self.http2.abrupt_shutdown(Reason::REFUSED_STREAM);
    }

    fn begin(
        &mut self,
        request: Request<RecvStream>,
        mut respond: SendResponse<Bytes>,
        context: &mut Context<'_>,
    ) {
        let (parts, body) = request.into_parts();
        if content::is_page(&parts) {
            return self.route_http(parts, body, respond);
        }
        if matches!(self.access, Access::ProbesOnly) {
            return self.close_for_client_request();
        }
        let path = parts.uri.path();
        let headers = &parts.headers;
        let method = Method::of(path);
        let hot = method.and_then(|method| self.shared.hot_meters.get(method as usize));
        let mut counted =
            hot.unwrap_or_else(|| self.shared.dispatcher.metrics().calls.of(path)).begin();
        if let Err((http, why)) = content::check(&parts, self.shared.serves_grpc) {
            counted.code = why.code as i32;
            return drop(respond.send_response(trailers::not_grpc(http, &why), true));
        }
        let call = match self.authenticate(path, headers) {
            Ok(call) => call,
            Err(why) => {
                let from = self.client.origin.caller_address(headers);
                self.shared.dispatcher.gate.audit_unauthenticated(path, from, &why);
                return self.reject_caller(counted, respond, &why);
            }
        };
        let gate = &self.shared.dispatcher.gate;
        let level = gate.level_for(&call);
        let share = gate.share_at(level, &call, &self.client.origin, &mut self.shares);
        // Skip the table lookup for the hot calls.
        let class =
            if method.is_some() { Some(Method::CLASS) } else { RouteClass::of_method(path) };
        let Some(class) = class else { return reject_unread(counted, respond, &unknown(path)) };
        if !class.is_served_at(level) {
            return self.reject_closed(call, counted, share, &parts, body, respond);
        }
        if share.callers == Callers::Users && !self.may_serve_user(class) {
            return reject_unread(counted, respond, &Status::TOO_MANY_CONNECTIONS);
        }
        let Some(method) = method else {
            return self.relay(call, counted, share, Request::from_parts(parts, body), respond);
        };
        let parsed = call.numbered(headers).and_then(|call| {
            let call = call.in_shard(headers)?;
            let rules = MessageRules::of(headers, share.message_bytes_max)?;
            let cluster = || self.shared.dispatcher.header().cluster_id;
            let consistency = ConsistencyMetadata::of(headers, cluster, call.keyspace)?;
            Ok((call.until(deadline::deadline(headers)?), rules, consistency))
        });
        let (call, rules, consistency) = match parsed {
            Ok(parsed) => parsed,
            Err(why) => return reject_unread(counted, respond, &why),
        };
        let overhead = CALL_BYTES + consistency.as_ref().map_or(0, |it| it.bytes());
        let unary = UnaryCall {
            method,
            call,
            respond,
            leases: Vec::new(),
            wants_leader: leader::is_wanted(headers),
            consistency,
            charge: share.calls.nothing(),
            share,
            large: None,
            turn: None,
            record: None,
            counted,
        };
        self.read(unary, MessageReader::new(body, rules, overhead), context);
    }

    fn authenticate(&self, path: &str, headers: &HeaderMap) -> Result<Call, Status> {
        let authenticate = |headers: &HeaderMap| {
            self.shared.dispatcher.gate.authenticate(&self.client.origin, headers)
        };
        match authenticate(headers) {
            // An invalid token must not prevent a client from getting a new one.
            Err(_) if UNAUTHENTICATED_PATHS.iter().any(|open| path.starts_with(open)) => {
                // Keep the other headers, because they identify the caller behind a proxy.
                let mut without_token = headers.clone();
                without_token.remove("token");
                without_token.remove(http::header::AUTHORIZATION);
                authenticate(&without_token)
            }
            call => call,
        }
    }

    fn reject_closed(
        &mut self,
        call: Call,
        counted: CountedCall,
        share: Arc<Share>,
        parts: &Parts,
        body: RecvStream,
        respond: SendResponse<Bytes>,
    ) {
        let dispatcher = Arc::clone(&self.shared.dispatcher);
        let path = parts.uri.path();
        if Method::of(path) != Some(Method::Range) {
            return reject_unread(counted, respond, &dispatcher.gate.reject_closed(&call, path));
        }
        let rules = MessageRules::of(&parts.headers, share.message_bytes_max).ok();
        let reader = rules.map(|rules| MessageReader::new(body, rules, CALL_BYTES));
        self.slow.push(Box::pin(async move {
            let why = health_error(&dispatcher, &call, &share, reader).await;
            let why =
                why.unwrap_or_else(|| dispatcher.gate.reject_closed(&call, &Method::Range.path()));
            reject_unread(counted, respond, &why);
            Slow::Ended
        }));
    }

    fn reject_caller(
        &self,
        mut counted: CountedCall,
        mut respond: SendResponse<Bytes>,
        why: &Status,
    ) {
        counted.code = why.code as i32;
        let mut rejection = trailers::rejection(why);
        rejection
            .headers_mut()
            .insert(proto::metadata::MEMBER, self.shared.dispatcher.header().member_id.0.into());
        let _ = respond.send_response(rejection, true);
    }

    /// Serves a request that is not gRPC. Probes are charged to the budgets for unauthenticated
    /// callers, so that long polls cannot starve them.
    fn route_http(&mut self, parts: Parts, body: RecvStream, mut respond: SendResponse<Bytes>) {
        let request = HttpRequest::of(&parts);
        let inflow = Inflow::new(body, self.throttle.valve());
        let body = RequestBody::of_http2(inflow.clone());
        let (share, response) = self.shared.http.route(&self.client, &mut self.shares, parts, body);
        let is_known = share.is_some();
        if share.as_ref().is_some_and(|share| !self.is_admitted(share.callers)) {
            let why = &Status::TOO_MANY_CONNECTIONS;
            let rejection = trailers::not_grpc(http::StatusCode::SERVICE_UNAVAILABLE, why);
            return drop(respond.send_response(rejection, true));
        }
        let share =
            share.unwrap_or_else(|| self.shares.of_unauthenticated(self.client.origin.from));
        let mut unread = share.calls.nothing();
        let relay = self.relay_for(share, respond);
        self.slow.push(Box::pin(async move {
            let served = pin!(relay.http(request, is_known, response));
            inflow.fill_during(served, |bytes| unread.try_resize(bytes).is_ok()).await;
            Slow::Ended
        }));
    }

    fn relay_for(&self, share: Arc<Share>, respond: SendResponse<Bytes>) -> Relay {
        let dispatcher = Arc::clone(&self.shared.dispatcher);
        Relay { dispatcher, converters: Arc::clone(&self.shared.converters), share, respond }
    }

    fn relay(
        &mut self,
        call: Call,
        mut counted: CountedCall,
        share: Arc<Share>,
        request: Request<RecvStream>,
        respond: SendResponse<Bytes>,
    ) {
        self.queue();
        let relay = self.relay_for(share, respond);
        let valve = self.throttle.valve();
        self.slow.push(Box::pin(unconstrained(async move {
            counted.code = relay.call(call, counted.kind(), request, valve).await;
            drop(counted);
            Slow::Ended
        })));
    }

    /// Reads the request message, which nearly always arrives with the headers.
    fn read(&mut self, mut unary: UnaryCall, mut reader: MessageReader, context: &mut Context<'_>) {
        match reader.poll(context, &mut unary.charge) {
            Poll::Ready(read) => self.on_read(unary, read),
            Poll::Pending => {
                let mut valve = self.throttle.valve();
                self.slow.push(Box::pin(async move {
                    let UnaryCall { charge, share, call, .. } = &mut unary;
                    let read = reader.read_through(Some(&mut valve), charge, share, call.deadline);
                    let read = read.await;
                    unary.turn = valve.take_turn();
                    Slow::Read(unary, read)
                }));
            }
        }
    }

    fn on_read(&mut self, mut unary: UnaryCall, read: Read) {
        let Some(message) = read else { return };
        let bytes = message.as_ref().map_or(0, Bytes::len);
        let limits = self.shared.dispatcher.settings.request_limits;
        match message.and_then(|message| unary.decode_request(message, limits)) {
            Err(why) => {
                let path = unary.method.path();
                let from = unary.call.address().unwrap_or(self.client.origin.from);
                self.shared.dispatcher.gate.audit_unauthenticated(&path, from, &why);
                unary.reject(&why);
            }
            Ok(request) => self.admit(unary, request, bytes),
        }
    }

    /// Submits a call, first waiting as needed for a leader, for this member's status, or for a
    /// slot for a response that can be as large as a keyspace.
    fn admit(&mut self, mut unary: UnaryCall, request: LaneRequest, bytes: usize) {
        let is_missing_leader =
            unary.wants_leader && !self.shared.dispatcher.leaders.has_leader(unary.call.keyspace);
        let is_large = request.has_large_response();
        let needs_vote = is_health_check(&request);
        let must_wait = is_missing_leader || needs_vote;
        if is_large && !must_wait {
            unary.large = unary.share.large.try_take(1);
        }
        if !must_wait && is_large == unary.large.is_some() {
            return self.enqueue(unary, request, bytes);
        }
        let dispatcher = Arc::clone(&self.shared.dispatcher);
        self.slow.push(Box::pin(async move {
            let wait = async {
                if is_missing_leader {
                    leader::wait(&dispatcher, unary.call.keyspace, unary.call.deadline).await?;
                }
                if needs_vote {
                    require_vote(&dispatcher).await?;
                }
                if is_large {
                    unary.large =
                        Some(take_in_time(&unary.share.large, 1, unary.call.deadline).await?);
                }
                Ok((Box::new(request), bytes))
            };
            let admitted = tokio::select! {
                admitted = wait => admitted,
                _ = poll_fn(|context| unary.respond.poll_reset(context)) => {
                    return Slow::Ended;
                }
            };
            Slow::Admitted(unary, admitted)
        }));
    }

    fn enqueue(&mut self, mut unary: UnaryCall, request: LaneRequest, bytes: usize) {
        unary.leases = leases(&request);
        unary.record = self.shared.dispatcher.gate.begin_audit(&request);
        let id =
            self.shared.dispatcher.prepare(&mut self.requests, request, bytes, &self.responses);
        self.wait(id, unary);
    }

    /// Starts calls in the order in which the client sent them, so that a watch sees a put that was
    /// sent after it. Slow futures are polled in wake order, so requests queue behind them.
    fn queue(&mut self) {
        if self.slow.is_empty() {
            self.submit();
        } else if !self.requests.is_empty() {
            let requests = std::mem::take(&mut self.requests);
            self.slow.push(Box::pin(ready(Slow::Next(requests))));
        }
    }

    /// Submits all collected requests as one batch, so that the lane is woken only once.
    fn submit(&mut self) {
        if self.requests.is_empty() {
            return;
        }
        for rejected in self.shared.dispatcher.submit(&mut self.requests) {
            if let Some(unary) = self.waiting.remove(&rejected) {
                unary.reject(&Status::TOO_MANY_REQUESTS);
            }
        }
    }

    fn take_responses(&mut self, context: &mut Context<'_>) {
        let mut arrived = std::mem::take(&mut self.arrived);
        self.responses.take(&mut arrived, context.waker());
        for (id, arrived) in arrived.drain(..) {
            // The call may have been cancelled.
            if let Some(unary) = self.waiting.remove(&id) {
                self.respond(unary, arrived);
            }
        }
        self.arrived = arrived;
    }

    fn respond(&mut self, mut unary: UnaryCall, arrived: LaneResponse) {
        let term = arrived.term();
        let LaneResponse { served, response } = arrived;
        // The lane also enforces the call's deadline, and may detect the expiry first.
        if matches!(response, node::event::Response::Error(_))
            && deadline::has_passed(unary.call.deadline)
        {
            return unary.reject(&deadline::exceeded());
        }
        if let Some((consistency, served)) = unary.consistency.as_mut().zip(served)
            && let Some(level) = consistency.on_served(&served)
        {
            self.shared.dispatcher.metrics().counted.served(level);
        }
        let header = self.shared.dispatcher.header_in(term);
        if has_many_pairs(&response) {
            if let Some(record) = &mut unary.record {
                record.end(Ok(()));
            }
            let delivery = self.delivery(unary).convert_and_run(response, header);
            return self.slow.push(Box::pin(delivery.map(|()| Slow::Ended)));
        }
        let response = UnaryResponse::new(unary.method, response, header);
        if let Some(record) = &mut unary.record {
            record.end(response.as_ref().map(drop));
        }
        response.iter().for_each(|it| it.count(&self.shared.dispatcher.metrics().counted));
        let bytes = response.as_ref().map_or(0, UnaryResponse::bytes);
        let response = match response {
            Ok(response) if bytes > SMALL_BYTES => {
                let delivery = self.delivery(unary).run(response, bytes);
                return self.slow.push(Box::pin(delivery.map(|()| Slow::Ended)));
            }
            response => response,
        };
        match response.and_then(|response| response.frame()) {
            Ok(frame) => unary.send_small(frame, self.watchdog.token()),
            Err(why) if why.cause == Cause::LeaseNotFound => self.look_for_leases(unary),
            Err(why) => unary.reject(&why),
        }
    }

    fn delivery(&self, unary: UnaryCall) -> Delivery {
        let ServiceContext { dispatcher, converters, .. } = &*self.shared;
        Delivery::new(unary, Arc::clone(dispatcher), Arc::clone(converters))
    }

    /// Rejects a write that refers to an unknown lease, after checking whether the lease exists in
    /// another keyspace.
    fn look_for_leases(&mut self, unary: UnaryCall) {
        let dispatcher = Arc::clone(&self.shared.dispatcher);
        self.slow.push(Box::pin(async move {
            let found = check_not_elsewhere(&dispatcher, &unary.call, &unary.leases).await;
            unary.reject(&found.err().unwrap_or(Status::LEASE_NOT_FOUND));
            Slow::Ended
        }));
    }

    fn wait(&mut self, id: RequestId, unary: UnaryCall) {
        let now = self.swept.then(Instant::now);
        let due = now.map_or_else(|| self.sweep.deadline(), |now| now + SWEEP);
        let earlier = unary.call.deadline.filter(|deadline| *deadline < due);
        if now.is_some() || earlier.is_some() {
            self.sweep.as_mut().reset(earlier.unwrap_or(due));
            self.swept = false;
        }
        self.waiting.insert(id, unary);
    }

    /// Periodically removes cancelled and expired calls while any are pending.
    fn poll_sweep(&mut self, context: &mut Context<'_>) {
        while !self.swept && self.sweep.as_mut().poll(context).is_ready() {
            self.swept = true;
            let now = Instant::now();
            let ended = self.waiting.extract_if(|_, unary| unary.ended(now, context));
            let ended: Vec<_> = ended.collect();
            for (id, unary) in ended {
                self.shared.dispatcher.forget(id);
                if unary.call.deadline.is_some_and(|deadline| deadline <= now) {
                    unary.reject(&deadline::exceeded());
                }
            }
            self.rearm(now);
        }
    }

    fn rearm(&mut self, now: Instant) {
        if self.waiting.is_empty() {
            // Free the tables, so that an idle connection does not keep them.
            (self.waiting, self.arrived, self.requests) = Default::default();
        } else {
            let deadlines = self.waiting.values().filter_map(|unary| unary.call.deadline);
            let next = deadlines.min().unwrap_or(now + SWEEP).min(now + SWEEP);
            self.sweep.as_mut().reset(next);
            self.swept = false;
        }
    }
}

/// Rejects a call without reading its request message.
fn reject_unread(mut counted: CountedCall, mut respond: SendResponse<Bytes>, why: &Status) {
    counted.code = why.code as i32;
    let _ = respond.send_response(trailers::rejection(why), true);
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.set_spare(0);
        self.waiting.keys().for_each(|id| self.shared.dispatcher.forget(*id));
    }
}
