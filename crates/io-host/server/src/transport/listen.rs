//! Binds the listening sockets and accepts connections.

use crate::error::ServerError;
use config::{Address, Listen, ServerConfig};
use futures_util::future::{BoxFuture, FutureExt};
use ingress::task;
use socket2::{Domain, SockAddr, Socket, Type};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::time::sleep;
use tracing::warn;

/// The backoff after a transient error, such as too many open files.
const PAUSE: Duration = Duration::from_millis(50);

/// The listen backlog. The kernel caps it at its own limit.
const BACKLOG: i32 = 65_535;

/// A node's listening sockets, which are bound at the very beginning of startup.
#[derive(Debug)]
pub struct Listeners {
    pub(crate) client: Vec<Bound>,
    pub(crate) http: Vec<Bound>,
    pub(crate) peer: Vec<Bound>,
    pub(crate) metrics: Vec<Bound>,
    pub(crate) zookeeper: Vec<Bound>,
    pub(crate) zookeeper_linearizable: Vec<Bound>,
    pub(crate) consul: Vec<Bound>,
    pub(crate) dns: Vec<DnsSockets>,
}

/// The TCP and UDP sockets of one DNS address. They use the same port.
#[derive(Debug)]
pub(crate) struct DnsSockets {
    pub(crate) tcp: Bound,
    pub(crate) udp: std::net::UdpSocket,
}

/// A listening socket.
#[derive(Debug)]
pub(crate) struct Bound {
    socket: Socket,
    pub(crate) listen: Listen,
}

/// A listening socket that is registered with the current runtime.
#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Bound {
    pub(crate) fn register(self) -> io::Result<(Listener, Listen)> {
        let listener = match self.listen.address {
            Address::Tcp(_) => Listener::Tcp(TcpListener::from_std(self.socket.into())?),
            Address::Unix(_) => {
                Listener::Unix(UnixListener::from_std(OwnedFd::from(self.socket).into())?)
            }
        };
        Ok((listener, self.listen))
    }
}

impl Listener {
    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Tcp(listener) => listener.accept().await,
            Self::Unix(listener) => Ok((
                tls::unix::as_socket(listener.accept().await?.0)?,
                (Ipv4Addr::LOCALHOST, 0).into(),
            )),
        }
    }
}

impl Listeners {
    /// Binds all configured addresses. If any of them fails, none stays bound.
    pub fn bind(config: &ServerConfig) -> Result<Self, ServerError> {
        Ok(Self {
            client: bind_all(&config.listen_client)?,
            http: bind_all(&config.listen_http)?,
            peer: bind_all(&config.listen_peer)?,
            metrics: bind_all(&config.listen_metrics)?,
            zookeeper: bind_all(&config.zookeeper.listen)?,
            zookeeper_linearizable: bind_all(&config.zookeeper.listen_linearizable)?,
            consul: bind_all(&config.consul.listen)?,
            dns: config
                .consul
                .listen_dns
                .iter()
                .copied()
                .map(bind_dns)
                .collect::<Result<_, _>>()?,
        })
    }

    /// Returns the configured addresses that another process is currently listening on. Fails if
    /// [`Self::bind`] would fail for any other reason.
    pub fn occupied(config: &ServerConfig) -> Result<Vec<Address>, ServerError> {
        let dns: Vec<Listen> = config.consul.listen_dns.iter().copied().map(Listen::from).collect();
        let all = [
            &config.listen_client,
            &config.listen_http,
            &config.listen_peer,
            &config.listen_metrics,
            &config.zookeeper.listen,
            &config.zookeeper.listen_linearizable,
            &config.consul.listen,
            &dns,
        ];
        Self::occupied_among(all.into_iter().flatten())
    }

    /// Like [`Self::occupied`], for an arbitrary set of listeners in one process.
    pub fn occupied_among<'a>(
        all: impl IntoIterator<Item = &'a Listen>,
    ) -> Result<Vec<Address>, ServerError> {
        let mut earlier: Vec<&Address> = Vec::new();
        let mut occupied = Vec::new();
        for Listen { address, .. } in all {
            if let Some(other) = earlier.iter().find(|it| overlap(it, address)) {
                let why = format!(
                    "the address overlaps with another configured listener, {other}\n  \
                     try: give each listener its own port"
                );
                return Err(cannot_listen(address, io::Error::other(why)));
            }
            earlier.push(address);
            if is_occupied(address).map_err(|why| cannot_listen(address, why))? {
                occupied.push(address.clone());
            }
        }
        Ok(occupied)
    }

    /// Returns the bound client addresses, with port 0 resolved to the actual port.
    #[must_use]
    pub fn client_addresses(&self) -> Vec<Listen> {
        addresses(&self.client)
    }

    /// Returns the bound addresses of the ZooKeeper listeners that serve local reads.
    #[must_use]
    pub fn zookeeper_addresses(&self) -> Vec<Listen> {
        addresses(&self.zookeeper)
    }

    /// Returns the bound DNS addresses.
    #[must_use]
    pub fn dns_addresses(&self) -> Vec<SocketAddr> {
        self.dns.iter().filter_map(|it| it.tcp.listen.address.tcp()).collect()
    }

    /// Returns the bound peer addresses.
    #[must_use]
    pub fn peer_addresses(&self) -> Vec<Listen> {
        addresses(&self.peer)
    }
}

fn overlap(one: &Address, other: &Address) -> bool {
    let (Some(one), Some(other)) = (one.tcp(), other.tcp()) else { return one == other };
    let has_wildcard = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() != 0 && one.port() == other.port() && (has_wildcard || one.ip() == other.ip())
}

/// Returns true if another process is listening on a TCP address. Fails if this process could not
/// listen there for any other reason.
///
/// The test socket is bound but does not listen, so it does not block a server that uses
/// `SO_REUSEADDR`.
pub fn is_occupied(address: &Address) -> io::Result<bool> {
    match address {
        Address::Tcp(address) => match bind(*address) {
            Err(why) if why.kind() == ErrorKind::AddrInUse => Ok(true),
            outcome => outcome.map(|_| false),
        },
        Address::Unix(path) => match path.symlink_metadata() {
            Ok(found) if found.file_type().is_socket() => Ok(false),
            Ok(_) => Err(ErrorKind::AlreadyExists.into()),
            Err(_) => SockAddr::unix(path).and(data_dir::can_append(path)).map(|()| false),
        },
    }
}

fn addresses(all: &[Bound]) -> Vec<Listen> {
    all.iter().map(|bound| bound.listen.clone()).collect()
}

fn bind_all(all: &[Listen]) -> Result<Vec<Bound>, ServerError> {
    all.iter().map(bind_one).collect()
}

fn bind_one(listen: &Listen) -> Result<Bound, ServerError> {
    let socket = match &listen.address {
        Address::Tcp(address) => bind(*address),
        Address::Unix(path) => bind_unix(path),
    };
    let socket = socket.and_then(|it| it.listen(BACKLOG).map(|()| it));
    let socket = socket.map_err(|why| cannot_listen(&listen.address, why))?;
    let actual = socket.local_addr().ok().and_then(|address| address.as_socket());
    let address = actual.map_or_else(|| listen.address.clone(), Address::Tcp);
    Ok(Bound { socket, listen: Listen { address, ..*listen } })
}

fn cannot_listen(address: &Address, why: io::Error) -> ServerError {
    ServerError::Listen {
        address: address.to_string(),
        port: address.tcp().map(|it| it.port()),
        why,
    }
}

/// Binds the TCP and UDP sockets for DNS. With port 0, the port that the kernel picks for TCP may
/// already be in use for UDP, in which case this retries.
fn bind_dns(address: SocketAddr) -> Result<DnsSockets, ServerError> {
    let mut attempts = if address.port() == 0 { 0..16 } else { 0..0 };
    loop {
        let tcp = bind_one(&address.into())?;
        match bind_udp(tcp.listen.address.tcp().unwrap_or(address)) {
            Ok(udp) => return Ok(DnsSockets { tcp, udp }),
            Err(_) if attempts.next().is_some() => {}
            Err(why) => return Err(cannot_listen(&tcp.listen.address, why)),
        }
    }
}

/// Binds a non-blocking UDP socket to the local address of a TCP listener. Like the listener,
/// `[::]` also serves IPv4, regardless of `net.ipv6.bindv6only`.
pub fn bind_udp(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket.into())
}

/// Listens on a TCP address. A wildcard address covers IPv4 and, if the machine has it, IPv6. Must
/// be called within a Tokio runtime.
pub fn listen_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind(address)?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Binds a Unix socket. A stale socket file from a dead process is replaced, but no other file is.
fn bind_unix(path: &Path) -> io::Result<Socket> {
    let is_socket = path.symlink_metadata().is_ok_and(|it| it.file_type().is_socket());
    let connect = || std::os::unix::net::UnixStream::connect(path);
    if is_socket && connect().is_err_and(|why| why.kind() == ErrorKind::ConnectionRefused) {
        std::fs::remove_file(path)?;
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SockAddr::unix(path)?)?;
    Ok(socket)
}

/// Binds a TCP address. As in etcd, both `0.0.0.0` and `[::]` mean all IPv4 and IPv6 addresses of
/// the machine.
fn bind(address: SocketAddr) -> io::Result<Socket> {
    if !address.ip().is_unspecified() {
        return bind_exactly(address);
    }
    match bind_exactly((Ipv6Addr::UNSPECIFIED, address.port()).into()) {
        Err(why) if why.kind() != ErrorKind::AddrInUse => bind_exactly(address),
        outcome => outcome,
    }
}

fn bind_exactly(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Spawns a task with a clone of `serve` for every accepted connection. The task's result is
/// ignored.
pub(crate) fn accept<F: Future + Send + 'static>(
    listener: Listener,
    serve: impl FnOnce(TcpStream, SocketAddr) -> F + Clone + Send + 'static,
) -> BoxFuture<'static, ()> {
    let take = move |socket, from| _ = task::spawn(serve.clone()(socket, from).map(drop));
    keep_accepting(listener, Box::new(take)).boxed()
}

/// Runs the accept loop. It retries on all errors, because a node that stops accepting connections
/// is effectively down.
async fn keep_accepting(listener: Listener, take: Box<dyn Fn(TcpStream, SocketAddr) + Send>) {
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
                    warn!(%why, "failed to accept connection; retrying");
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
