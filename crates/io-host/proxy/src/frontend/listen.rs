//! Accepts client connections, and spawns a task for each call.

use super::pages::Pages;
use crate::agent::HostAgent;
use crate::bounds::{
    ALLOWANCE_BYTES, BACKLOG_BYTES_MAX, CALL_BYTES, CONNECTION_BYTES, HANDSHAKE_TIMEOUT,
    HEADER_LIST_BYTES_MAX, LEASE_ALLOWANCE_BYTES, REQUEST_BYTES_MAX, STALLED_BYTES_MAX, TLS_BYTES,
    TRANSFER_TIMEOUT, WINDOWS,
};
use crate::budget::{self, Account, TOO_MANY_CONNECTIONS};
use crate::call::context::{Client, Shared};
use crate::call::dispatch;
use crate::config::{Config, ConfigError};
use crate::grpc::message::Frame;
use crate::grpc::output::{Output, Unsent};
use crate::socket::Socket;
use futures_util::future::BoxFuture;
use h2::server::SendResponse;
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ingress::budget::{Budget, Reservation};
use ingress::evict::EvictOldest;
use ingress::gateway::{self, Allowance, Gateway, RequestBody, Reserved, ResponseBody};
use ingress::guard::{Guard, Target};
use ingress::http2::{CALL_STATE_BYTES, Inflow, TABLE_STEP_BYTES, Throttle};
use ingress::sniff::WireProtocol;
use ingress::task;
use prometheus_client::registry::Registry;
use proto::cause::Cause;
use socket2::{SockRef, TcpKeepalive};
use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tls::{Security, TlsFailure};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

/// How long calls in flight may continue after shutdown starts.
const DRAIN_TIME: Duration = Duration::from_secs(2);

/// The delay after an accept error, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The listen backlog. It is large because all clients with blocking queries reconnect at once
/// after a restart.
const BACKLOG: i32 = 4096;

/// The idle time after which TCP keepalive checks that the client is still connected.
const KEEPALIVE_TIME: Duration = Duration::from_secs(60);

/// The maximum number of connections that have no memory in the budget, and are only served probes
/// and errors. A new one waits up to `OVERFLOW_GRACE` for the oldest to finish.
const OVERFLOW_MAX: usize = 32;
const OVERFLOW_WAITING_MAX: usize = 512;
const OVERFLOW_GRACE: Duration = Duration::from_secs(1);

/// Whether a connection's memory fits in the budget.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Admission {
    Client,
    /// The connection is served one request. Anything but a probe is rejected.
    Overflow,
}

/// A proxy that is ready to serve.
#[derive(Debug)]
pub struct Proxy {
    listener: TcpListener,
    frontend: Arc<Frontend>,
}

#[derive(Debug)]
struct Frontend {
    shared: Arc<Shared>,
    connections: Arc<Budget>,
    overflow: EvictOldest,
    pages: Pages,
    security: Option<Arc<Security>>,
    /// If set, the listener serves only the Consul API.
    agent: Option<Arc<HostAgent>>,
}

fn reject_loop(config: &Config, own: SocketAddr) -> Result<(), ConfigError> {
    match config.endpoints.iter().find(|url| is_at(url, own)) {
        Some(url) => Err(ConfigError::Loop(url.clone())),
        None => Ok(()),
    }
}

impl Proxy {
    /// Validates the settings and creates the proxy. The members do not need to be reachable yet.
    pub fn new(config: &Config, listener: TcpListener) -> Result<Self, ConfigError> {
        Self::with(config, listener, Shared::new(config)?, None, Registry::default())
    }

    /// Performs the same validation as [`Self::new`] for a listener at `address`, without opening
    /// any connections.
    pub fn check(config: &Config, address: SocketAddr) -> Result<(), ConfigError> {
        Shared::new(config)?;
        reject_loop(config, address)
    }

    /// Creates a listener for an agent. The given metrics are also exposed on `/metrics`.
    pub fn of_agent(
        config: &Config,
        listener: TcpListener,
        agent: &Arc<HostAgent>,
        metrics: &agent_runtime::Metrics,
        dns: &agent_runtime::dns::Metrics,
    ) -> Result<Self, ConfigError> {
        let mut registry = Registry::default();
        metrics.register(&mut registry);
        dns.register(&mut registry);
        Self::with(config, listener, Arc::clone(&agent.shared), Some(Arc::clone(agent)), registry)
    }

    fn with(
        config: &Config,
        listener: TcpListener,
        shared: Arc<Shared>,
        agent: Option<Arc<HostAgent>>,
        metrics: Registry,
    ) -> Result<Self, ConfigError> {
        if let Ok(own) = listener.local_addr() {
            reject_loop(config, own)?;
        }
        let _ = SockRef::from(&listener).listen(BACKLOG);

        let connections = budget::budget(config.connections_max);
        let pages =
            Pages::new(Arc::clone(&shared), Arc::clone(&connections), agent.clone(), metrics);
        let security = config.client_tls.clone();
        let overflow =
            EvictOldest::new(OVERFLOW_MAX).with_grace(OVERFLOW_GRACE, OVERFLOW_WAITING_MAX);
        Ok(Self {
            listener,
            frontend: Arc::new(Frontend { shared, connections, overflow, pages, security, agent }),
        })
    }

    /// Serves clients until `stop` completes, then gives the calls in flight two seconds to finish.
    pub fn serve(self, stop: BoxFuture<'_, ()>) -> BoxFuture<'_, ()> {
        // Boxed so that the future is compiled and optimized in this crate rather than in the crate
        // that polls it.
        Box::pin(self.accept_until(stop))
    }

    async fn accept_until(self, mut stop: BoxFuture<'_, ()>) {
        let Self { listener, frontend } = self;
        // Dropping the set aborts the task.
        let mut discovery = tokio::task::JoinSet::new();
        if frontend.agent.is_none() {
            discovery.spawn(Arc::clone(&frontend.shared).discover());
        }
        let closing = watch::Sender::new(());
        loop {
            tokio::select! {
                () = &mut stop => break,
                accepted = listener.accept() => match accepted {
                    Ok((socket, from)) => {
                        let frontend = Arc::clone(&frontend);
                        let from = from.ip().to_canonical();
                        task::spawn(frontend.admit(socket, from, closing.subscribe()));
                    }
                    Err(why) => {
                        warn!(%why, "failed to accept a connection");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
        drop(listener);
        closing.send_replace(());
        let _ = timeout(DRAIN_TIME, closing.closed()).await;
    }
}

/// Returns true if `url` obviously refers to the proxy's own listener. Other loops are detected
/// when a call comes back.
fn is_at(url: &str, own: SocketAddr) -> bool {
    let address = url.split_once("://").map_or(url, |it| it.1).trim_end_matches('/');
    address.parse::<SocketAddr>().is_ok_and(|it| {
        it == own || it.port() == own.port() && own.ip().is_unspecified() && it.ip().is_loopback()
    })
}

impl Frontend {
    /// Reserves memory for a connection from this address.
    fn reserve(&self, from: IpAddr, bytes: usize) -> Option<Reservation> {
        let account = self.shared.connection_memory.address_account(from);
        let mut reserved = account.nothing();
        if !reserved.try_resize(bytes) {
            account.count_rejection();
            return None;
        }
        Some(reserved)
    }

    async fn admit(self: Arc<Self>, socket: TcpStream, from: IpAddr, closing: watch::Receiver<()>) {
        let Ok(_slot) = budget::account(&self.connections, from, 0).try_charge(1) else {
            return warn!(%from, "rejected client connection: too many connections; raise the open file limit");
        };
        let tls_bytes = if self.security.is_some() { TLS_BYTES } else { 0 };
        // An agent only serves the Consul API, which has no keep-alive streams.
        let lease_bytes = if self.agent.is_some() { 0 } else { LEASE_ALLOWANCE_BYTES };
        let memory =
            self.reserve(from, CONNECTION_BYTES + ALLOWANCE_BYTES + lease_bytes + tls_bytes);
        // The future is large, so it is only allocated once the connection is served.
        let serve = async |admission| Box::pin(self.serve(socket, from, admission, closing)).await;
        if memory.is_some() {
            return serve(Admission::Client).await;
        }
        warn!(%from, "rejected client connection: too many connections for the memory limit");
        self.overflow.run(from, serve(Admission::Overflow)).await;
    }

    async fn serve(
        self: &Arc<Self>,
        socket: TcpStream,
        from: IpAddr,
        admission: Admission,
        mut closing: watch::Receiver<()>,
    ) {
        let _ = socket.set_nodelay(true);
        let _ = SockRef::from(&socket)
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_TIME));
        let handshake = Socket::accept(self.security.as_deref(), socket);
        let (socket, protocol) = match Box::pin(timeout(HANDSHAKE_TIMEOUT, handshake)).await {
            Ok(Ok(socket)) => socket,
            Ok(Err(why)) if TlsFailure::of(&why).is_some() => {
                return warn!(%from, %why, "rejected client connection");
            }
            Ok(Err(_)) => return,
            Err(_) => {
                return info!(%from, "closed client connection: the client sent no request in time");
            }
        };
        let peer = socket.peer().cloned();
        let name = peer.as_ref().and_then(|peer| peer.certificate()?.common_name);
        let client = Arc::new(Client::new(&self.shared, from, name.as_deref()));
        let gateway = self.gateway(&client, closing.clone());
        let revoked = async {
            let Some(peer) = peer else { return pending().await };
            peer.revoked().await;
        };
        let served = async {
            match protocol {
                WireProtocol::Tls => {
                    warn!(%from, "rejected client connection: the client uses TLS, but --cert-file is \
                         not set")
                }
                WireProtocol::Http1 => tokio::select! {
                    () = Box::pin(self.http1(socket, &client, &gateway, admission)) => {}
                    _ = closing.changed() => {}
                },
                WireProtocol::Http2 => {
                    match Box::pin(self.http2(socket, &client, Some(gateway), admission, closing))
                        .await
                    {
                        Err(why) if why.is_library() => {
                            warn!(%from, %why, "closed client connection")
                        }
                        Err(why) => debug!(%from, %why, "client connection failed"),
                        Ok(()) => {}
                    }
                }
            }
        };
        tokio::select! {
            biased;
            () = served => {}
            () = revoked => warn!(%from, name, "closed client connection: the certificate has been revoked"),
            () = stalled(&client.leases) => {
                warn!(%from, "closed client connection: the client is not reading its lease renewals");
            }
            () = stalled(&client.account) => {
                warn!(%from, "closed client connection: the client is not reading its responses");
            }
        }
    }

    /// Creates the JSON gateway for a client. Its calls are forwarded in the same way as the
    /// client's gRPC calls.
    fn gateway(
        self: &Arc<Self>,
        client: &Arc<Client>,
        closing: watch::Receiver<()>,
    ) -> Arc<Gateway> {
        let frontend = Arc::clone(self);
        let client = Arc::clone(client);
        Gateway::new(move |stream| {
            let frontend = Arc::clone(&frontend);
            let client = Arc::clone(&client);
            let closing = closing.clone();
            task::spawn(async move {
                let memory = frontend.reserve(client.from, gateway::CONNECTION_BYTES);
                let admission =
                    if memory.is_some() { Admission::Client } else { Admission::Overflow };
                frontend.http2(Socket::in_memory(stream), &client, None, admission, closing).await
            });
        })
    }

    async fn http1(
        &self,
        socket: Socket,
        client: &Client,
        gateway: &Arc<Gateway>,
        admission: Admission,
    ) {
        let service = service_fn(|request: Request<Incoming>| async move {
            let (parts, body) = request.into_parts();
            if let Some(rejected) = self.rejection(&parts, admission) {
                return Ok(rejected);
            }
            if let Some(agent) = self.agent_for(&parts) {
                return Ok(agent.serve(client, parts, body.into_data_stream()).await);
            }
            let body = RequestBody::of_http1(body);
            Ok::<_, Infallible>(self.page(client, Some(Arc::clone(gateway)), parts, body).await)
        });
        let mut builder = hyper::server::conn::http1::Builder::new();
        builder.timer(TokioTimer::new()).max_buf_size(16 << 10);
        builder.keep_alive(admission == Admission::Client);
        let from = client.from;
        match builder.serve_connection(TokioIo::new(socket), service).await {
            Err(why) if why.is_parse() => {
                info!(%from, %why, "closed client connection: invalid HTTP request")
            }
            // This includes the timeout of an idle connection, which is routine.
            Err(why) => debug!(%from, %why, "closed client connection"),
            Ok(()) => {}
        }
    }

    async fn http2(
        self: &Arc<Self>,
        socket: Socket,
        client: &Arc<Client>,
        gateway: Option<Arc<Gateway>>,
        admission: Admission,
        mut closing: watch::Receiver<()>,
    ) -> Result<(), h2::Error> {
        let pacer = Arc::clone(&socket.pacer);
        let handshake = ingress::http2::server(WINDOWS)
            .max_header_list_size(HEADER_LIST_BYTES_MAX)
            .handshake(socket);
        let Ok(connection) = Box::pin(timeout(HANDSHAKE_TIMEOUT, handshake)).await else {
            info!(from = %client.from, "closed client connection: the HTTP/2 handshake timed out");
            return Ok(());
        };
        let mut connection = connection?;
        // The library's tables never shrink, so they stay charged at their peak size.
        let mut tables = self.shared.connection_memory.address_account(client.from).nothing();
        let mut throttle = Throttle::new(WINDOWS);
        let mut is_closing = false;
        let mut closed = pin!(closing.changed());
        loop {
            let accept = poll_fn(|context| {
                throttle.register(context);
                throttle.check(pacer.read(), std::iter::once(&*client.account.account));
                throttle.apply(&mut connection);
                let call = connection.poll_accept(context);
                // This poll may have read the acknowledgement that a change was waiting for.
                if throttle.apply(&mut connection) {
                    context.waker().wake_by_ref();
                }
                // Each call holds a reference to the client.
                let bytes = pacer.backlog().max(Arc::strong_count(client) * CALL_STATE_BYTES);
                if bytes > tables.amount() + TABLE_STEP_BYTES {
                    tables.resize(bytes);
                    if self.shared.connection_memory.capacity().standing_excess() > 0 {
                        warn!(from = %client.from, "asking a client to reconnect, because its connection's memory is needed");
                        connection.graceful_shutdown();
                        context.waker().wake_by_ref();
                    }
                }
                if call.is_pending() && pacer.maybe_resume(BACKLOG_BYTES_MAX) {
                    context.waker().wake_by_ref();
                }
                call
            });
            let (request, respond) = tokio::select! {
                biased;
                _ = &mut closed, if !is_closing => {
                    connection.graceful_shutdown();
                    is_closing = true;
                    continue;
                }
                call = accept => match call {
                    Some(call) => call?,
                    None => return Ok(()),
                },
            };
            if admission == Admission::Overflow {
                connection.graceful_shutdown();
            }
            let request = request.map(|body| Inflow::new(body, throttle.valve()));
            self.begin(Arc::clone(client), gateway.as_ref(), admission, request, respond);
        }
    }

    /// Spawns the task that serves an HTTP/2 request.
    fn begin(
        self: &Arc<Self>,
        client: Arc<Client>,
        gateway: Option<&Arc<Gateway>>,
        admission: Admission,
        request: Request<Inflow>,
        respond: SendResponse<Unsent>,
    ) {
        let path = request.uri().path();
        if request.method() == Method::POST
            && self.agent.is_none()
            && !gateway::has_path(path)
            && !path.starts_with(api::consul::PREFIX)
        {
            let output = Output::new(respond);
            match admission {
                Admission::Client => drop(task::spawn(dispatch::serve(client, request, output))),
                Admission::Overflow => {
                    output.end(Err(Cause::Declined.unavailable(TOO_MANY_CONNECTIONS)))
                }
            }
        } else {
            let frontend = Arc::clone(self);
            let gateway = gateway.cloned();
            task::spawn(async move {
                let inflow = request.body().clone();
                let mut unread = client.account.nothing();
                let page = pin!(frontend.send_page(&client, gateway, admission, request, respond));
                inflow.fill_during(page, |bytes| unread.try_resize(bytes).is_ok()).await
            });
        }
    }

    fn agent_for(&self, parts: &Parts) -> Option<&HostAgent> {
        self.agent.as_deref().filter(|_| parts.uri.path().starts_with(api::consul::PREFIX))
    }

    /// Returns an error response if the connection has not been admitted, or if the request may
    /// have been sent by a web page. The proxy allows no cross-origin requests.
    fn rejection(&self, parts: &Parts, admission: Admission) -> Option<Response<ResponseBody>> {
        if admission == Admission::Overflow
            && (self.agent_for(parts).is_some() || gateway::has_path(parts.uri.path()))
        {
            let mut rejection = Response::new(gateway::whole("too many connections\n".into()));
            *rejection.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            return Some(rejection);
        }
        Guard::default().check(parts, Target::Api, self.security.is_some()).err().map(|it| *it)
    }

    /// Serves a non-gRPC request.
    async fn page(
        &self,
        client: &Client,
        gateway: Option<Arc<Gateway>>,
        parts: Parts,
        body: RequestBody,
    ) -> Response<ResponseBody> {
        let Some(gateway) =
            gateway.filter(|_| self.agent.is_none() && gateway::has_path(parts.uri.path()))
        else {
            return self.pages.get(parts.uri.path()).await.map(BodyExt::boxed_unsync);
        };
        let account = Arc::clone(&client.account);
        let reserve =
            Arc::new(move |bytes| Some(Box::new(account.try_charge(bytes).ok()?) as Reserved));
        let allowance =
            Allowance { reserve, message_bytes_max: REQUEST_BYTES_MAX, too_large: None };
        gateway.serve(parts, body, allowance).await
    }

    async fn send_page(
        &self,
        client: &Client,
        gateway: Option<Arc<Gateway>>,
        admission: Admission,
        request: Request<Inflow>,
        mut respond: SendResponse<Unsent>,
    ) -> Option<()> {
        let _charge = client.account.try_charge(CALL_BYTES).ok()?;
        let (parts, body) = request.into_parts();
        let is_head = parts.method == Method::HEAD;
        let page = async {
            if let Some(rejected) = self.rejection(&parts, admission) {
                return rejected;
            }
            match self.agent_for(&parts) {
                Some(agent) => agent.serve(client, parts, body).await,
                None => self.page(client, gateway, parts, RequestBody::of_http2(body)).await,
            }
        };
        let (head, mut body) = tokio::select! {
            page = page => page.into_parts(),
            _ = poll_fn(|context| respond.poll_reset(context)) => return None,
        };
        let mut stream = respond.send_response(Response::from_parts(head, ()), is_head).ok()?;
        if is_head {
            return Some(());
        }
        loop {
            stream.reserve_capacity(1);
            if stream.capacity() == 0 {
                poll_fn(|context| stream.poll_capacity(context)).await?.ok()?;
            }
            let frame = tokio::select! {
                frame = body.frame() => frame,
                _ = poll_fn(|context| stream.poll_reset(context)) => return None,
            };
            let is_end = frame.is_none();
            let bytes = frame.and_then(|Ok(frame)| frame.into_data().ok()).unwrap_or_default();
            let charge = client.account.try_charge(bytes.len()).ok()?;
            stream
                .send_data(Unsent::new(Frame { bytes, charge }), is_end)
                .ok()
                .filter(|()| !is_end)?;
        }
    }
}

/// Completes when a client with a large backlog of responses has read nothing for an entire
/// [`TRANSFER_TIMEOUT`].
async fn stalled(account: &Account) {
    let mut before = None;
    loop {
        sleep(TRANSFER_TIMEOUT).await;
        let is_waiting =
            account.owner.unsent.load(Relaxed) > 0 && account.charged() > STALLED_BYTES_MAX;
        let now = is_waiting.then(|| account.owner.written.load(Relaxed));
        if now.is_some() && now == before {
            return;
        }
        before = now;
    }
}
