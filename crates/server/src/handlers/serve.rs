//! Serves clients: one port for HTTP/1 and HTTP/2, with every limit set here, and a task for each
//! connection.

use super::auth;
use super::authority::AuthorityRewriter;
use super::budget::ResponseBudget;
use super::client::ClientIdentity;
use super::client_socket::ClientSocket;
use super::connection::{Connection, ServiceContext};
use super::count::CallCounter;
use super::dispatcher::Dispatcher;
use super::http1;
use super::pings::Pings;
use super::routes::routes;
use super::slots::ConnectionSlots;
use super::sniff::{SniffedPrefix, WireProtocol};
use crate::config::Keepalive;
use crate::listen;
use crate::process::files_max;
use crate::socket::tune_client;
use bytes::Bytes;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tls::{Security, Stream};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{debug, warn};

/// Some small requests fit in a stream's window, and a few of the largest in a
/// connection's. The library closes a connection whose small unread frames
/// overrun half of the latter, so it is generous.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// The smallest that is allowed: one large message does not hold up the others.
const FRAME_BYTES_MAX: u32 = 16 << 10;

/// Requests and watch streams at once on one connection.
const STREAMS_MAX: u32 = 16_384;

const HEADER_LIST_BYTES_MAX: u32 = 64 << 10;

/// A client may give up many requests at once; only a flood closes the connection.
const RESETS_PENDING_MAX: usize = 4096;

/// The limit on streams reset because of client errors, and on reset streams that are remembered so that their late
/// frames are not errors.
const RESETS_OURS_MAX: usize = 1024;

/// The time limit for a new connection's handshake and protocol detection.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of one listening address.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The TLS settings; `None` for plain text.
    pub(crate) security: Option<Arc<Security>>,
    /// Only health, metrics and versions.
    pub(crate) metrics_only: bool,
}

/// Settings for serving clients.
#[derive(Debug)]
pub(crate) struct ServeOptions {
    /// The runtime for connections with watches.
    pub(crate) watch_runtime: Handle,
    pub(crate) keepalive: Keepalive,
    /// The password of `root` for a cluster without users. No client is served until that user exists.
    pub(crate) root_password: Option<String>,
}

/// Serves clients on all sockets until the dispatcher closes and the last one has gone.
pub(crate) async fn serve(
    listeners: Vec<(TcpListener, Endpoint)>,
    dispatcher: Dispatcher,
    options: ServeOptions,
) {
    let (slots, mut closed) = ConnectionSlots::new(files_max(), &dispatcher.metrics().counted);
    if dispatcher.open_ports().plain_peers {
        warn!("the peer port has no TLS: anyone who reaches it can act as a node");
    }
    let count = CallCounter::new(Arc::clone(dispatcher.metrics()));
    let ServeOptions { watch_runtime, keepalive, root_password } = options;
    if let Some(password) = root_password {
        tokio::select! {
            () = auth::begin(&dispatcher, password) => {}
            () = dispatcher.closing() => return,
        }
    }
    let budget = ResponseBudget::new(dispatcher.metrics().counted.answer_bytes.clone());
    let shared = ServiceContext {
        routes: routes(&dispatcher),
        dispatcher,
        count,
        budget,
        watch_runtime,
        keepalive,
    };
    let closing = shared.dispatcher.closing();
    let accepting = listeners.into_iter().map(|(listener, endpoint)| {
        let (shared, slots) = (shared.clone(), slots.clone());
        listen::accept(listener, move |socket, from| {
            let (endpoint, shared, slots) = (endpoint.clone(), shared.clone(), slots.clone());
            drop(tokio::spawn(serve_connection(socket, from, endpoint, shared, slots)));
        })
    });
    let mut tasks: JoinSet<()> = accepting.collect();
    if shared.dispatcher.open_ports().unverified_clients {
        tasks.spawn(auth::warn_when_open(shared.dispatcher.clone()));
    }
    closing.await;
    drop((tasks, slots));
    let _ = closed.recv().await;
}

/// Serves one connection until it closes. Its errors affect no other connection.
async fn serve_connection(
    socket: TcpStream,
    from: SocketAddr,
    endpoint: Endpoint,
    shared: ServiceContext,
    slots: ConnectionSlots,
) {
    if tune_client(&socket).is_err() {
        return;
    }
    let closing = shared.dispatcher.closing();
    let sniffed = slots.silent.run(timeout(HANDSHAKE_TIMEOUT, accept_and_sniff(&endpoint, socket)));
    let (socket, start, protocol) = tokio::select! {
        sniffed = sniffed => match sniffed {
            Some(Ok(Ok(sniffed))) => sniffed,
            Some(Ok(Err(why))) => return log_tls_failure(&shared.dispatcher, from, &why),
            // Silent for too long.
            Some(Err(_)) => return,
            None => {
                debug!(%from, "too many pending handshakes: closed one connection");
                return slots.refuse();
            }
        },
        () = closing => return,
    };
    if protocol == WireProtocol::Tls {
        return warn!(%from, "rejected a TLS client on an http:// listener");
    }
    let client = ClientIdentity::of(&socket, from.ip());
    let metrics = Arc::clone(shared.dispatcher.metrics());
    let authority = (protocol == WireProtocol::Http2).then(AuthorityRewriter::new);
    let pings = Pings::new(shared.keepalive.min_time);
    let mut stream =
        ClientSocket { socket, start, authority, pings, goaway: None, metrics, slot: None };
    match protocol {
        WireProtocol::Http2 if endpoint.metrics_only => {
            debug!(%from, "rejected a gRPC client on the metrics listener");
        }
        WireProtocol::Http2 => {
            stream.slot = slots.client(from.ip());
            if stream.slot.is_some() {
                http2(stream, from, client, shared).await;
            } else {
                warn!(%from, "too many connections: refused a client; raise the limit of open files");
            }
        }
        _ => tokio::select! {
            _ = slots.http1.run(http1::serve(stream, shared.dispatcher)) => {}
            () = client.revoked() => {}
        },
    }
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

/// Logs certificate errors, but not closed connections.
fn log_tls_failure(dispatcher: &Dispatcher, from: SocketAddr, why: &io::Error) {
    if let Some(why) = tls::TlsFailure::of(why) {
        warn!(%from, %why, "refused a client");
        if let Some(audit) = dispatcher.audit() {
            audit.refused_handshake(from.ip(), &why.to_string());
        }
    }
}

/// Serves a connection, and moves it to the watch runtime at its first watch.
async fn serve_or_migrate(connection: Connection, shared: &ServiceContext) {
    if let Some(watching) = connection.serve(shared.dispatcher.closing()).await {
        let closing = shared.dispatcher.closing();
        // The connection keeps its slot until it ends.
        drop(shared.watch_runtime.spawn(async move { watching.serve(closing).await.is_some() }));
    }
}

async fn http2(
    stream: ClientSocket,
    from: SocketAddr,
    client: ClientIdentity,
    shared: ServiceContext,
) {
    let calls = stream.pings.calls();
    match timeout(HANDSHAKE_TIMEOUT, builder().handshake::<_, Bytes>(stream)).await {
        Ok(Ok(stream)) => {
            serve_or_migrate(Connection::new(shared.clone(), client, stream, calls), &shared).await
        }
        Ok(Err(why)) => debug!(%from, %why, "the HTTP/2 handshake failed"),
        Err(_) => debug!(%from, "the client sent no HTTP/2 settings"),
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
        .max_local_error_reset_streams(Some(RESETS_OURS_MAX))
        .max_concurrent_reset_streams(RESETS_OURS_MAX);
    builder
}
