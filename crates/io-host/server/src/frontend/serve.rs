//! Accepts client connections and serves each on its own task. HTTP/1 and HTTP/2 share one port.

use super::consul;
use super::converters::Converters;
use super::endpoint::Endpoint;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::http::{HttpClient, HttpRoutes, http1};
use super::http2::connection::{Access, Connection, ServiceContext};
use super::http2::unary::Method;
use super::zookeeper;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::users;
use crate::auth::users::root_password::RootPassword;
use crate::bounds::WINDOWS;
use crate::os::process::files_max;
use crate::os::socket::tune_client;
use crate::peer::tunnel::AdminConnection;
use crate::transport::admission::Admission;
use crate::transport::budget::budgets::{Budgets, Callers};
use crate::transport::budget::share::HTTP2_ALLOWANCE_BYTES;
use crate::transport::budget::shedding;
use crate::transport::client_socket::ClientSocket;
use crate::transport::http2::pings::Pings;
use crate::transport::http2::repoll::Repoll;
use crate::transport::identity::Origin;
use crate::transport::listen::{self, DnsSockets, Listener};
use crate::transport::slots::{ConnectionSlots, Protocol, Shortage};
use crate::transport::traffic::Traffic;
use config::{ConsulConfig, Keepalive, ZooKeeperSettings};

use bytes::Bytes;
use ingress::gateway::Gateway;
use ingress::guard::Guard;
use ingress::http2::authority::AuthorityRewriter;
use ingress::sniff::{SniffedPrefix, WireProtocol};
use ingress::task;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tls::Stream;
use tokio::io::DuplexStream;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::either::Either;
use tracing::{debug, info, warn};

/// Maximum size of a request's headers, which is twice the maximum token size.
const HEADER_LIST_BYTES_MAX: u32 = 16 << 10;

/// Timeout for the handshake and protocol detection on a new connection.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Settings for serving clients.
#[derive(Debug)]
pub(crate) struct ServeOptions {
    /// The runtime that converts large messages.
    pub(crate) low_priority: Handle,
    pub(crate) keepalive: Keepalive,
    /// Restricts which hosts and origins may use the HTTP listeners.
    pub(crate) guard: Arc<Guard>,
    /// The `root` password. If set, no client is served until authentication is enabled.
    pub(crate) root_password: Option<RootPassword>,
    /// The common names and addresses of proxies that are trusted to forward their callers'
    /// identities.
    pub(crate) trusted_proxies: Arc<[String]>,
    pub(crate) zookeeper: ZooKeeperSettings,
    pub(crate) consul: ConsulConfig,
    /// The embedded Consul agent, if this node serves the Consul API.
    pub(crate) agent: Option<Arc<agent_runtime::Runtime>>,
}

/// The sockets on which clients are served.
#[derive(Debug)]
pub(crate) struct ClientListeners {
    /// The listeners for gRPC and plain HTTP.
    pub(crate) http: Vec<(Listener, Endpoint)>,
    pub(crate) zookeeper: Vec<(Listener, zookeeper::Port)>,
    pub(crate) dns: Vec<DnsSockets>,
}

/// Serves clients on all listeners. Returns once the dispatcher has closed and the last client has
/// disconnected.
pub(crate) async fn serve(
    listeners: ClientListeners,
    administrators: mpsc::Receiver<AdminConnection>,
    dispatcher: Dispatcher,
    options: ServeOptions,
) {
    let counted = &dispatcher.metrics().counted;
    let memory = &dispatcher.metrics().clients;
    let budgets = Arc::new(Budgets::new(memory, counted, dispatcher.settings.request_limits.bytes));
    let (slots, mut closed) =
        ConnectionSlots::new(files_max(), Arc::clone(&budgets), memory.unadmitted_bytes, counted);
    if dispatcher.exposure.has_unverified_peers {
        warn!(
            "the peer port does not verify certificates: anyone who can reach it can \
             impersonate a member"
        );
    }
    let hot_meters = Method::ALL.map(|it| Arc::clone(dispatcher.metrics().calls.of(&it.path())));
    if let Some(RootPassword { password, .. }) = &options.root_password {
        tokio::select! {
            () = users::enable_authentication(&dispatcher, password.clone()) => {}
            () = dispatcher.closing() => return,
        }
    }
    // The pacer is not one of the `tasks`, because watches need it until their connections close.
    task::spawn(Arc::clone(&dispatcher.watch_pacer).run());
    let mut tasks = JoinSet::new();
    if let Some(password) = options.root_password {
        tasks.spawn(password.follow(dispatcher.clone()).boxed());
    }
    let metrics = Arc::clone(dispatcher.metrics());
    tasks.spawn(shedding::run(Arc::clone(&budgets), metrics).boxed());
    let consul = consul::start(
        &mut tasks,
        listeners.dns,
        options.consul,
        options.agent,
        &dispatcher,
        &slots,
        &options.low_priority,
    );
    let converters = || Converters::new(&options.low_priority, counted);
    let grpc_converters = Arc::new(converters());
    let context_of = |endpoint: &Endpoint| {
        let http = HttpRoutes {
            dispatcher: dispatcher.clone(),
            endpoint: endpoint.clone(),
            guard: Arc::clone(&options.guard),
            consul: consul.clone().filter(|_| endpoint.serves_consul),
        };
        Arc::new(ServiceContext {
            dispatcher: Arc::new(dispatcher.clone()),
            http: Arc::new(http),
            hot_meters: hot_meters.clone(),
            serves_grpc: endpoint.serves_grpc || endpoint.is_for_probes(),
            budgets: Arc::clone(&budgets),
            converters: Arc::clone(&grpc_converters),
            keepalive: options.keepalive,
            trusted_proxies: Arc::clone(&options.trusted_proxies),
        })
    };
    serve_http(&mut tasks, listeners.http, administrators, &slots, context_of);
    zookeeper::serve(
        &mut tasks,
        listeners.zookeeper,
        options.zookeeper,
        &dispatcher,
        &slots,
        &budgets,
        converters(),
    );
    start_warnings(&mut tasks, &dispatcher);
    dispatcher.closing().await;
    drop((tasks, slots, consul));
    let _ = closed.recv().await;
}

/// Spawns the tasks that accept gRPC and plain HTTP connections, both on the listeners and from
/// administrators.
fn serve_http(
    tasks: &mut JoinSet<()>,
    listeners: Vec<(Listener, Endpoint)>,
    administrators: mpsc::Receiver<AdminConnection>,
    slots: &ConnectionSlots,
    context_of: impl Fn(&Endpoint) -> Arc<ServiceContext>,
) {
    let shared = context_of(&Endpoint::socket());
    tasks.spawn(serve_administrators(administrators, shared, slots.for_administrators()).boxed());
    for (listener, endpoint) in listeners {
        let shared = context_of(&endpoint);
        let slots = slots.clone();
        tasks.spawn(listen::accept(listener, move |socket, from| {
            serve_connection(socket, from, shared, slots)
        }));
    }
}

fn start_warnings(tasks: &mut JoinSet<()>, dispatcher: &Dispatcher) {
    if dispatcher.exposure.has_unverified_clients {
        tasks.spawn(users::warn_when_open(dispatcher.clone()).boxed());
    }
    tasks.spawn(users::warn_when_closed(dispatcher.clone()).boxed());
}

async fn serve_administrators(
    mut connections: mpsc::Receiver<AdminConnection>,
    shared: Arc<ServiceContext>,
    slots: ConnectionSlots,
) {
    while let Some(AdminConnection { socket, from }) = connections.recv().await {
        task::spawn(serve_connection(socket, from, shared.clone(), slots.clone()));
    }
}

/// Serves one connection until it closes. Errors do not affect other connections.
///
/// A task is as large as the largest of its stages, so each stage is boxed and freed when it ends.
async fn serve_connection(
    socket: TcpStream,
    from: SocketAddr,
    shared: Arc<ServiceContext>,
    slots: ConnectionSlots,
) {
    if tune_client(&socket).is_err() {
        return;
    }
    let Some(served) = Box::pin(handshake(socket, from, shared, slots)).await else { return };
    served.await;
}

/// Performs the handshake. Returns the future that serves the connection, unless it was closed.
async fn handshake(
    socket: TcpStream,
    from: SocketAddr,
    shared: Arc<ServiceContext>,
    slots: ConnectionSlots,
) -> Option<BoxFuture<'static, ()>> {
    let endpoint = &shared.http.endpoint;
    // The inner future is only allocated once the connection has stopped waiting for its slot.
    let sniffed =
        async { Box::pin(timeout(HANDSHAKE_TIMEOUT, accept_and_sniff(endpoint, socket))).await };
    let sniffed = tokio::select! {
        sniffed = slots.unresponsive.run(from.ip(), sniffed) => sniffed,
        () = shared.dispatcher.closing() => return None,
    };
    match sniffed {
        Some(Ok(Ok((_, _, WireProtocol::Tls)))) => {
            warn!(%from, "rejected a TLS client on an http:// listener");
        }
        Some(Ok(Ok((socket, prefix, protocol)))) => {
            return start(socket, prefix, protocol, from, shared, slots);
        }
        Some(Ok(Err(why))) => shared.dispatcher.gate.log_tls_failure(from, &why),
        Some(Err(_)) => {
            info!(%from, "closed client connection: the client sent no request in time")
        }
        None => slots.on_handshake_evicted(from.ip()),
    }
    None
}

/// Returns the future that serves a connection whose protocol is known, unless it is rejected.
fn start(
    socket: Stream,
    start: SniffedPrefix,
    protocol: WireProtocol,
    from: SocketAddr,
    shared: Arc<ServiceContext>,
    slots: ConnectionSlots,
) -> Option<BoxFuture<'static, ()>> {
    let endpoint = &shared.http.endpoint;
    let mut origin = Origin::plain(from.ip(), endpoint.keyspace)
        .with_certificate(&socket)
        .among(&shared.trusted_proxies);
    let is_secure = socket.is_secure();
    let stream = ClientSocket { start, ..client_socket(Either::Left(socket), protocol, &shared) };
    let traffic = &stream.traffic;
    let kind = if protocol == WireProtocol::Http1 { Protocol::Http1 } else { Protocol::Http2 };
    let bytes = kind.bytes(is_secure);
    let admission = Arc::new(Admission::new(slots.clone(), from.ip(), bytes, Arc::clone(traffic)));
    let gateway =
        endpoint.has_gateway.then(|| gateway(&origin, traffic, &shared, &admission, bytes));
    origin.is_admin_socket = endpoint.is_administrative;
    let client = HttpClient { origin, gateway };
    if protocol == WireProtocol::Http1 {
        let budgets = Arc::clone(&shared.budgets);
        let routes = Arc::clone(&shared.http);
        return Some(http1::serve(admission, stream, client, budgets, routes).boxed());
    }
    let gate = &shared.dispatcher.gate;
    let callers = if endpoint.is_administrative { Callers::Users } else { gate.new_callers() };
    let admitted = (!endpoint.is_for_probes()).then(|| admission.try_admit(callers));
    if admitted == Some(Ok(())) && !gate.requires_users() {
        traffic.identify();
    }
    let access = match admitted {
        Some(Ok(())) if callers == Callers::Users => Access::Client,
        // With TLS, health checks also negotiate HTTP/2, and they must still pass.
        Some(Err(Shortage::Files)) if !is_secure => {
            slots.reject(from.ip(), Shortage::Files);
            return None;
        }
        Some(_) => Access::Pending(Arc::clone(&admission)),
        None => Access::ProbesOnly,
    };
    admission.on_probe();
    // gRPC clients use their other connections until the handshake completes. They would not retry
    // a write whose token was rejected.
    let needs_token_key = !endpoint.is_for_probes() && !endpoint.is_administrative;
    let connect = Box::pin(async move {
        if needs_token_key {
            shared.dispatcher.gate.await_token_key().await;
        }
        connect_http2(stream, client, shared, access).await
    });
    Some(Box::pin(async move {
        tokio::select! {
            biased;
            () = serve_http2(connect) => {}
            () = admission.evicted() => {}
        }
    }))
}

fn client_socket(
    socket: Either<Stream, DuplexStream>,
    protocol: WireProtocol,
    shared: &ServiceContext,
) -> ClientSocket {
    ClientSocket {
        metrics: matches!(socket, Either::Left(_)).then(|| Arc::clone(shared.dispatcher.metrics())),
        socket,
        start: SniffedPrefix::default(),
        authority: (protocol == WireProtocol::Http2).then(AuthorityRewriter::default),
        pings: Pings::new(shared.keepalive.min_time),
        goaway: None,
        collected: Vec::new(),
        traffic: Arc::default(),
    }
}

/// Creates the JSON gateway for a connection. The gateway makes gRPC calls on behalf of the same
/// client, over an in-memory connection. `bytes` is the charge for the connection without it.
fn gateway(
    origin: &Origin,
    traffic: &Arc<Traffic>,
    shared: &Arc<ServiceContext>,
    admission: &Arc<Admission>,
    bytes: usize,
) -> Arc<Gateway> {
    let origin = origin.clone();
    let traffic = Arc::clone(traffic);
    let shared = Arc::clone(shared);
    let admission = Arc::clone(admission);
    Gateway::new(move |stream| {
        let shared = Arc::new(ServiceContext { serves_grpc: true, ..(*shared).clone() });
        let stream = ClientSocket {
            traffic: Arc::new(traffic.of_gateway()),
            ..client_socket(Either::Right(stream), WireProtocol::Http2, &shared)
        };
        let client = HttpClient { origin: origin.clone(), gateway: None };
        admission.grow_to(bytes + ingress::gateway::CONNECTION_BYTES + HTTP2_ALLOWANCE_BYTES);
        if !shared.dispatcher.gate.requires_users() {
            stream.traffic.identify();
        }
        task::spawn(serve_http2(Box::pin(connect_http2(stream, client, shared, Access::Client))));
    })
}

/// Performs the TLS handshake, if configured, and detects the protocol.
async fn accept_and_sniff(
    endpoint: &Endpoint,
    socket: TcpStream,
) -> io::Result<(Stream, SniffedPrefix, WireProtocol)> {
    let mut socket = tls::accept(endpoint.security.as_deref(), socket).await?;
    let mut start = SniffedPrefix::default();
    let protocol = start.read(&mut socket).await?;
    Ok((socket, start, protocol))
}

/// Performs the HTTP/2 handshake.
async fn connect_http2(
    stream: ClientSocket,
    client: HttpClient,
    shared: Arc<ServiceContext>,
    access: Access,
) -> Option<Box<Connection>> {
    let from = client.origin.from;
    let calls = stream.pings.calls();
    let traffic = Arc::clone(&stream.traffic);
    let handshake = ingress::http2::server(WINDOWS)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .handshake::<_, Bytes>(stream);
    match timeout(HANDSHAKE_TIMEOUT, handshake).await {
        Ok(Ok(http2)) => {
            return Some(Box::new(Connection::new(shared, client, http2, calls, traffic, access)));
        }
        Ok(Err(why)) => debug!(%from, %why, "HTTP/2 handshake failed"),
        Err(_) => info!(%from, "closed client connection: the HTTP/2 handshake timed out"),
    }
    None
}

async fn serve_http2(connect: BoxFuture<'static, Option<Box<Connection>>>) {
    if let Some(mut connection) = connect.await {
        Repoll::new(connection.serve()).await;
    }
}
