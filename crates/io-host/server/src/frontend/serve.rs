//! Accepts client connections and serves each on its own task. HTTP/1 and HTTP/2 share one port.
//! All HTTP/2 limits are set here.

use super::consul;
use super::converters::Converters;
use super::endpoint::Endpoint;
use futures_util::FutureExt;

use super::http::{HttpClient, HttpRoutes, http1};
use super::http2::connection::{Connection, ServiceContext};
use super::http2::unary::Method;
use super::zookeeper;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::users;
use crate::os::process::files_max;
use crate::os::socket::tune_client;
use crate::peer::tunnel::AdminConnection;
use crate::transport::budget::share::Budgets;
use crate::transport::client_socket::ClientSocket;
use crate::transport::http2::pings::Pings;
use crate::transport::http2::repoll::Repoll;
use crate::transport::identity::Origin;
use crate::transport::listen::{self, DnsSockets, Listener};
use crate::transport::slots::{ConnectionSlots, Http1Slot};
use config::{ConsulConfig, Keepalive, ZooKeeperSettings};

use bytes::Bytes;
use ingress::authority::{AuthorityRewriter, FRAME_BYTES_MAX};
use ingress::gateway::Gateway;
use ingress::guard::Guard;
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
use tracing::{debug, warn};

/// HTTP/2 flow control windows. A stream window holds several small requests, and a connection
/// window holds a few of the largest. The connection window is generous because the `h2` library
/// closes a connection whose small unread frames exceed half of it.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// Maximum number of concurrent requests and watch streams per connection.
const STREAMS_MAX: u32 = 16_384;

/// Maximum size of a request's headers, which is twice the maximum token size.
const HEADER_LIST_BYTES_MAX: u32 = 16 << 10;

/// Maximum number of pending stream resets. A client may legitimately cancel many requests at once,
/// so only a flood closes the connection.
const RESETS_PENDING_MAX: usize = 4096;

/// Maximum number of streams reset because of client errors. It also limits how many reset streams
/// are tracked so that their late frames can be ignored.
const LOCAL_RESETS_MAX: usize = 1024;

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
    /// The initial `root` password for a cluster without users. If set, no client is served until
    /// authentication is enabled.
    pub(crate) root_password: Option<String>,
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
    let (slots, mut closed) = ConnectionSlots::new(files_max(), counted);
    if dispatcher.exposure.has_unverified_peers {
        warn!(
            "the peer port does not verify certificates: anyone who can reach it can \
             impersonate a member"
        );
    }
    let hot_meters = Method::ALL.map(|it| Arc::clone(dispatcher.metrics().calls.of(&it.path())));
    if let Some(password) = options.root_password {
        tokio::select! {
            () = users::enable_authentication(&dispatcher, password) => {}
            () = dispatcher.closing() => return,
        }
    }
    let budgets = Arc::new(Budgets::new(counted, dispatcher.settings.request_limits.bytes));
    // The pacer is not one of the `tasks`, because watches need it until their connections close.
    task::spawn(Arc::clone(&dispatcher.watch_pacer).run());
    let mut tasks = JoinSet::new();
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
        ServiceContext {
            dispatcher: Arc::new(dispatcher.clone()),
            http,
            hot_meters: hot_meters.clone(),
            serves_grpc: endpoint.serves_grpc || endpoint.is_for_probes(),
            budgets: Arc::clone(&budgets),
            converters: Arc::clone(&grpc_converters),
            keepalive: options.keepalive,
            trusted_proxies: Arc::clone(&options.trusted_proxies),
        }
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
    context_of: impl Fn(&Endpoint) -> ServiceContext,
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
    shared: ServiceContext,
    slots: ConnectionSlots,
) {
    while let Some(AdminConnection { socket, from }) = connections.recv().await {
        task::spawn(serve_connection(socket, from, shared.clone(), slots.clone()));
    }
}

/// Serves one connection until it closes. Errors do not affect other connections.
async fn serve_connection(
    socket: TcpStream,
    from: SocketAddr,
    shared: ServiceContext,
    slots: ConnectionSlots,
) {
    if tune_client(&socket).is_err() {
        return;
    }
    let endpoint = &shared.http.endpoint;
    let closing = shared.dispatcher.closing();
    let sniffed = timeout(HANDSHAKE_TIMEOUT, accept_and_sniff(endpoint, socket));
    let sniffed = slots.unresponsive.run(from.ip(), sniffed);
    let (socket, start, protocol) = tokio::select! {
        sniffed = sniffed => match sniffed {
            Some(Ok(Ok(sniffed))) => sniffed,
            Some(Ok(Err(why))) => return shared.dispatcher.gate.log_tls_failure(from, &why),
            // The handshake timed out.
            Some(Err(_)) => return,
            None => {
                debug!(%from, "closed a connection because there are too many pending handshakes");
                return slots.reject();
            }
        },
        () = closing => return,
    };
    if protocol == WireProtocol::Tls {
        return warn!(%from, "rejected a TLS client on an http:// listener");
    }
    let mut origin = Origin::plain(from.ip(), endpoint.keyspace)
        .with_certificate(&socket)
        .among(&shared.trusted_proxies);
    let is_secure = socket.is_secure();
    let mut stream =
        ClientSocket { start, ..client_socket(Either::Left(socket), protocol, &shared) };
    let gateway = endpoint.has_gateway.then(|| gateway(from, &origin, &shared));
    origin.is_admin_socket = endpoint.is_administrative;
    let client = HttpClient { origin, gateway };
    if protocol == WireProtocol::Http1 {
        let slot = Http1Slot::new(slots, from.ip());
        return http1::serve(stream, client, slot, shared.budgets, shared.http).await;
    }
    if !endpoint.is_for_probes() {
        stream.slot = slots.client(from.ip());
        if stream.slot.is_some() {
            // gRPC clients use their other connections until this handshake completes. They would
            // not retry a write whose token was rejected.
            if !endpoint.is_administrative {
                shared.dispatcher.gate.await_token_key().await;
            }
            return http2(stream, from, client, shared).await;
        }
        warn!(%from, "rejected client connection: too many connections; raise the open file limit");
    }
    // With TLS, health checks also negotiate HTTP/2. They must still pass when gRPC clients have
    // taken all connection slots.
    if endpoint.is_for_probes() || is_secure {
        let client = HttpClient { gateway: None, ..client };
        slots.probes.run(from.ip(), http2(stream, from, client, shared)).await;
    }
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
        slot: None,
    }
}

/// Creates the JSON gateway for a connection. The gateway makes gRPC calls on behalf of the same
/// client, over an in-memory connection.
fn gateway(from: SocketAddr, origin: &Origin, shared: &ServiceContext) -> Arc<Gateway> {
    let origin = origin.clone();
    let shared = ServiceContext { serves_grpc: true, ..shared.clone() };
    Gateway::new(move |stream| {
        let stream = client_socket(Either::Right(stream), WireProtocol::Http2, &shared);
        let client = HttpClient { origin: origin.clone(), gateway: None };
        task::spawn(http2(stream, from, client, shared.clone()));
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

/// Serves an HTTP/2 connection. A network connection without a slot can only make health and
/// metrics requests.
async fn http2(stream: ClientSocket, from: SocketAddr, client: HttpClient, shared: ServiceContext) {
    let calls = stream.pings.calls();
    let traffic = Arc::clone(&stream.traffic);
    let probes_only = stream.slot.is_none() && matches!(stream.socket, Either::Left(_));
    match timeout(HANDSHAKE_TIMEOUT, builder().handshake::<_, Bytes>(stream)).await {
        Ok(Ok(stream)) => {
            let connection =
                Connection::new(shared.clone(), client, stream, calls, traffic, probes_only);
            Repoll::new(connection.serve(shared.dispatcher.closing())).await;
        }
        Ok(Err(why)) => debug!(%from, %why, "HTTP/2 handshake failed"),
        Err(_) => debug!(%from, "timed out waiting for the client's HTTP/2 settings"),
    }
}

fn builder() -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    builder
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .max_pending_accept_reset_streams(RESETS_PENDING_MAX)
        .max_local_error_reset_streams(Some(LOCAL_RESETS_MAX))
        .max_concurrent_reset_streams(LOCAL_RESETS_MAX);
    builder
}
