//! Binds the listening sockets and accepts connections.

use crate::config::{Listen, ServerConfig};
use crate::error::ServerError;
use std::io::{self, ErrorKind};
use std::net::{self, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;
use tracing::warn;

/// Back-off after a transient error, such as too many open files.
const PAUSE: Duration = Duration::from_millis(50);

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
    /// Whether it uses TLS.
    pub(crate) secure: bool,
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
    let address = |Bound { socket, secure }: &Bound| {
        socket.local_addr().ok().map(|address| Listen { address, secure: *secure })
    };
    all.iter().filter_map(address).collect()
}

fn bind_all(addresses: &[Listen]) -> Result<Vec<Bound>, ServerError> {
    let bind = |Listen { address, secure }: &Listen| {
        let socket = net::TcpListener::bind(address).and_then(|socket| {
            socket.set_nonblocking(true)?;
            Ok(Bound { socket, secure: *secure })
        });
        socket.map_err(|why| ServerError::Listen { address: *address, why })
    };
    addresses.iter().map(bind).collect()
}

/// Passes every connection to `take`. Retries on all errors, because a node that stops accepting is effectively down.
pub(crate) async fn accept(listener: TcpListener, take: impl Fn(TcpStream, SocketAddr)) {
    let mut failing = false;
    loop {
        match listener.accept().await {
            Ok((connection, from)) => {
                failing = false;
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
