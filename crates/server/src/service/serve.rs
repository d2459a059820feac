//! Serves clients: one port for HTTP/1 and HTTP/2, with every limit set here, and a task for each
//! connection.

use super::auth;
use super::authority::Authority;
use super::budget::Budget;
use super::client::Client;
use super::connection::{Connection, House};
use super::count::Count;
use super::dispatcher::Dispatcher;
use super::http1;
use super::line::Line;
use super::pings::Pings;
use super::places::Places;
use super::routes::routes;
use super::sniff::{Language, Start};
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

/// Streams that we reset because of what the client sent, at most, and how many
/// are remembered so that what still comes for them is no error.
const RESETS_OURS_MAX: usize = 1024;

/// A stranger says within this time which language it speaks.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// What clients find behind one address.
#[derive(Clone, Debug)]
pub(crate) struct Door {
    /// The certificates with which TLS is spoken; without them it is not.
    pub(crate) security: Option<Arc<Security>>,
    /// Only health, metrics and versions.
    pub(crate) pages_only: bool,
}

/// How clients are served.
#[derive(Debug)]
pub(crate) struct Manner {
    /// Where connections with watches are.
    pub(crate) watch_runtime: Handle,
    /// How often clients and the server ask each other whether they are there.
    pub(crate) keepalive: Keepalive,
    /// The password of the first user of a cluster that has none. Nobody is served before that is there.
    pub(crate) root_password: Option<String>,
}

/// Serves clients on all sockets until the dispatcher closes and the last one has gone.
pub(crate) async fn serve(
    listeners: Vec<(TcpListener, Door)>,
    dispatcher: Dispatcher,
    manner: Manner,
) {
    let (places, mut closed) = Places::new(files_max(), &dispatcher.metrics().counted);
    let count = Count::new(Arc::clone(dispatcher.metrics()));
    let Manner { watch_runtime, keepalive, root_password } = manner;
    if let Some(password) = root_password {
        tokio::select! {
            () = auth::begin(&dispatcher, password) => {}
            () = dispatcher.closing() => return,
        }
    }
    let budget = Budget::new(dispatcher.metrics().counted.answer_bytes.clone());
    let house =
        House { routes: routes(&dispatcher), dispatcher, count, budget, watch_runtime, keepalive };
    let closing = house.dispatcher.closing();
    let accepting = listeners.into_iter().map(|(listener, door)| {
        let (house, places) = (house.clone(), places.clone());
        listen::accept(listener, move |socket, from| {
            let (door, house, places) = (door.clone(), house.clone(), places.clone());
            drop(tokio::spawn(welcome(socket, from, door, house, places)));
        })
    });
    let accepting: JoinSet<()> = accepting.collect();
    closing.await;
    drop((accepting, places));
    let _ = closed.recv().await;
}

/// A connection from its first byte to its last. What goes wrong on it is the
/// matter of nobody else.
async fn welcome(socket: TcpStream, from: SocketAddr, door: Door, house: House, places: Places) {
    if tune_client(&socket).is_err() {
        return;
    }
    let closing = house.dispatcher.closing();
    let said = places.silent.run(timeout(HANDSHAKE_TIMEOUT, meet(&door, socket)));
    let (socket, start, language) = tokio::select! {
        said = said => match said {
            Some(Ok(Ok(met))) => met,
            Some(Ok(Err(why))) => return complain(from, &why),
            // Silent for too long.
            Some(Err(_)) => return,
            None => {
                debug!(%from, "too many connections at once: closed one whose handshake was not over");
                return places.refuse();
            }
        },
        () = closing => return,
    };
    if language == Language::Tls {
        return warn!(%from, "refused a client that speaks TLS: this address is listened on with http://");
    }
    let client = Client::of(&socket, from.ip());
    let metrics = Arc::clone(house.dispatcher.metrics());
    let authority = (language == Language::Http2).then(Authority::new);
    let pings = Pings::new(house.keepalive.min_time);
    let mut line = Line { socket, start, authority, pings, last_frame: None, metrics, place: None };
    match language {
        Language::Http2 if door.pages_only => {
            debug!(%from, "a client of gRPC where only metrics and health are served");
        }
        Language::Http2 => {
            line.place = places.client();
            if line.place.is_some() {
                http2(line, from, client, house).await;
            } else {
                warn!(%from, "too many connections: refused a client; raise the limit of open files");
            }
        }
        _ => tokio::select! {
            _ = places.http1.run(http1::serve(line, house.dispatcher)) => {}
            () = client.revoked() => {}
        },
    }
}

/// Speaks TLS, if that is wanted, and learns what is spoken inside.
async fn meet(door: &Door, socket: TcpStream) -> io::Result<(Stream, Start, Language)> {
    let mut socket = tls::accept(door.security.as_deref(), socket).await?;
    let mut start = Start::default();
    let language = start.read(&mut socket).await?;
    Ok((socket, start, language))
}

/// Names what was wrong with certificates. That a connection closed is nothing to talk of.
fn complain(from: SocketAddr, why: &io::Error) {
    if let Some(why) = tls::TlsFailure::of(why) {
        warn!(%from, %why, "refused a client");
    }
}

/// A connection that watches goes where it disturbs nobody.
async fn serve_well(connection: Connection, house: &House) {
    if let Some(watching) = connection.serve(house.dispatcher.closing()).await {
        let closing = house.dispatcher.closing();
        // It has its place among the allowed ones until it ends.
        drop(house.watch_runtime.spawn(async move { watching.serve(closing).await.is_some() }));
    }
}

async fn http2(line: Line, from: SocketAddr, client: Client, house: House) {
    let calls = line.pings.calls();
    match timeout(HANDSHAKE_TIMEOUT, builder().handshake::<_, Bytes>(line)).await {
        Ok(Ok(line)) => {
            serve_well(Connection::new(house.clone(), client, line, calls), &house).await
        }
        Ok(Err(why)) => debug!(%from, %why, "no HTTP/2 after all"),
        Err(_) => debug!(%from, "no HTTP/2 settings came"),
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
