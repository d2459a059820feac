//! Binds the listening sockets and accepts connections.

use crate::config::{Listen, ServerConfig};
use crate::error::ServerError;
use socket2::{Domain, Socket, Type};
use std::io::{self, ErrorKind};
use std::net::{self, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;
use tracing::warn;

/// Back-off after a transient error, such as too many open files.
const PAUSE: Duration = Duration::from_millis(50);

/// Connections that wait to be accepted. The kernel lowers it to its own limit.
const BACKLOG: i32 = 65_535;

/// The sockets of a node, bound before anything else is done.
#[derive(Debug)]
pub struct Listeners {
    pub(crate) client: Vec<Bound>,
    pub(crate) peer: Vec<Bound>,
    pub(crate) metrics: Vec<Bound>,
}

/// A listening socket.
#[derive(Debug)]
pub(crate) struct Bound {
    pub(crate) socket: net::TcpListener,
    pub(crate) listen: Listen,
}

impl Listeners {
    /// Binds all addresses, or none.
    pub fn bind(config: &ServerConfig) -> Result<Self, ServerError> {
        Ok(Self {
            client: bind_all(&config.listen_client)?,
            peer: bind_all(&config.listen_peer)?,
            metrics: bind_all(&config.listen_metrics)?,
        })
    }

    /// The bound client addresses, with port 0 resolved to the actual port.
    #[must_use]
    pub fn client_addresses(&self) -> Vec<Listen> {
        addresses(&self.client)
    }

    /// The bound peer addresses.
    #[must_use]
    pub fn peer_addresses(&self) -> Vec<Listen> {
        addresses(&self.peer)
    }
}

fn addresses(all: &[Bound]) -> Vec<Listen> {
    let address = |Bound { socket, listen }: &Bound| {
        socket.local_addr().ok().map(|address| Listen { address, ..*listen })
    };
    all.iter().filter_map(address).collect()
}

fn bind_all(all: &[Listen]) -> Result<Vec<Bound>, ServerError> {
    let bind = |&listen: &Listen| {
        let socket = bind(listen.address).map(|socket| Bound { socket, listen });
        socket.map_err(|why| ServerError::Listen { address: listen.address, why })
    };
    all.iter().map(bind).collect()
}

/// As in etcd, `0.0.0.0` and `[::]` both mean every address of both families that the machine has.
fn bind(address: SocketAddr) -> io::Result<net::TcpListener> {
    if !address.ip().is_unspecified() {
        return listen(address);
    }
    match listen((Ipv6Addr::UNSPECIFIED, address.port()).into()) {
        Err(why) if why.kind() != ErrorKind::AddrInUse => listen(address),
        outcome => outcome,
    }
}

fn listen(address: SocketAddr) -> io::Result<net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Passes every connection to `take`. Retries on all errors, because a node that stops accepting is effectively down.
pub(crate) async fn accept(listener: TcpListener, take: impl Fn(TcpStream, SocketAddr)) {
    let mut failing = false;
    loop {
        match listener.accept().await {
            Ok((connection, mut from)) => {
                failing = false;
                // An IPv6 socket reports an IPv4 client as `::ffff:a.b.c.d`.
                from.set_ip(from.ip().to_canonical());
                take(connection, from);
            }
            Err(why) if concerns_one_connection(&why) => {}
            Err(why) => {
                if !failing {
                    warn!(%why, "cannot accept connections; retrying");
                }
                failing = true;
                sleep(PAUSE).await;
            }
        }
    }
}

fn concerns_one_connection(why: &io::Error) -> bool {
    let kinds = [ErrorKind::ConnectionAborted, ErrorKind::ConnectionReset, ErrorKind::Interrupted];
    kinds.contains(&why.kind())
}
