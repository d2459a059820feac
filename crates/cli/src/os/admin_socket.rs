//! Finds the administration sockets of the nodes on this machine, and connects to cluster members
//! through them.

use super::platform::{self, ListedSocket};
use diagnosis::address::address_of;
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use ingress::network::is_own_address;
use rustix::process::geteuid;
use server::admin_socket::{self, NodeDescription, Preamble};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tls::{Stream, Target};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The highest UID of a system account (`SYS_UID_MAX` in login.defs(5)). Regular users and `nobody`
/// have higher UIDs.
const SYSTEM_USER_MAX: u32 = 999;

/// Maximum number of sockets to query concurrently. Any user can create sockets, and each query
/// uses a file descriptor.
const REQUESTED_AT_ONCE_MAX: usize = 256;

/// Separates a member's URL from its ID. Code that dials the URL directly treats the suffix as a
/// path and ignores it.
const MEMBER_MARK: &str = "/member-";

/// A node running on this machine.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    path: PathBuf,
    /// The UID that must own the socket, or `None` if the operator specified the path explicitly.
    user: Option<u32>,
    pub(crate) is_trusted: bool,
    /// The command's endpoints that belong to this node.
    pub(crate) endpoints: Vec<String>,
    /// `None` if the node is untrusted or did not respond.
    pub(crate) description: Option<NodeDescription>,
}

/// Determines which Unix users' sockets are trusted during a search.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SocketTrust {
    OwnUser,
    /// When running as root, also trusts system accounts, unless the socket is under a
    /// world-writable directory.
    SystemAccounts,
}

impl SocketTrust {
    fn covers(self, user: u32, path: &Path) -> bool {
        let is_guarded =
            |folder: &Path| folder.symlink_metadata().is_ok_and(|it| it.mode() & 0o002 == 0);
        user == geteuid().as_raw()
            || self == Self::SystemAccounts
                && geteuid().is_root()
                && user <= SYSTEM_USER_MAX
                && path.ancestors().skip(1).all(is_guarded)
    }
}

/// An endpoint whose addresses all belong to this machine.
struct LocalEndpoint<'a> {
    name: &'a String,
    addresses: Vec<SocketAddr>,
}

/// The local nodes through which a command connects to the cluster's members.
#[derive(Debug)]
pub(crate) struct SocketRoute(pub(crate) Vec<LocalNode>);

/// Returns true if `TRIMARAN_SOCKET` allows searching for sockets.
pub(crate) fn may_search() -> bool {
    std::env::var_os("TRIMARAN_SOCKET").is_none_or(|it| it != "off")
}

/// Returns true if `TRIMARAN_SOCKET` allows using a node that does not match any of the command's
/// endpoints.
pub(crate) fn may_guess() -> bool {
    std::env::var_os("TRIMARAN_SOCKET").is_none_or(|it| it.is_empty())
}

/// Returns a URL that reaches this member through a socket, even if other members advertise the
/// same URL.
pub(crate) fn url_of_member(id: u64, advertised: &[String]) -> String {
    let url = advertised.iter().find(|it| it.starts_with("http"));
    let url = url.map_or("http://127.0.0.1:0", |it| it.trim_end_matches('/'));
    format!("{url}{MEMBER_MARK}{id:x}")
}

/// Finds the nodes in this network namespace. Returns nothing unless at least one endpoint is on
/// this machine. Only Linux lists its sockets, so the search finds nothing on other systems.
pub(crate) async fn search(
    endpoints: &[String],
    trust: SocketTrust,
    time_limit: Duration,
) -> Vec<LocalNode> {
    let local = join_all(endpoints.iter().map(|it| timeout(time_limit, LocalEndpoint::of(it))));
    let local = Vec::from_iter(local.await.into_iter().flatten().flatten());
    let Some(first) = local.first() else { return Vec::new() };
    let nodes = query_listed(&local, trust, time_limit).await;
    // A node that is still loading its data has bound its ports but has not created its socket yet.
    // Wait for it and retry.
    if nodes.iter().all(|it| it.endpoints.is_empty())
        && let Ok(Ok(())) = timeout(time_limit, first.wait_until_served()).await
    {
        return query_listed(&local, trust, time_limit).await;
    }
    nodes
}

/// Queries the sockets listed by the kernel until every endpoint has been matched to a node.
async fn query_listed(
    local: &[LocalEndpoint<'_>],
    trust: SocketTrust,
    time_limit: Duration,
) -> Vec<LocalNode> {
    let mut nodes: Vec<LocalNode> = Vec::new();
    let mut listed = platform::listening_unix_sockets()
        .into_iter()
        .filter(|it| admin_socket::has_path(&it.path));
    let mut requested = FuturesUnordered::new();
    let mut unclaimed = local.len();
    // Stop as soon as all endpoints are matched, so that a hung node from another cluster does not
    // delay the command.
    while unclaimed > 0 {
        while requested.len() < REQUESTED_AT_ONCE_MAX
            && let Some(socket) = listed.next()
        {
            requested.push(socket.query(trust, time_limit));
        }
        let Some(response) = requested.next().await else { break };
        let Some(mut node) = response else { continue };
        // The kernel does not escape socket names, so a name containing a newline can forge a
        // duplicate entry.
        if nodes.iter().any(|it| it.path == node.path) {
            continue;
        }
        for endpoint in local {
            if node.description.as_ref().is_some_and(|it| endpoint.is_among(&it.listeners)) {
                node.endpoints.push(endpoint.name.clone());
            }
        }
        if node.user == Some(geteuid().as_raw()) {
            unclaimed = unclaimed.saturating_sub(node.endpoints.len());
        }
        nodes.push(node);
    }
    // If two nodes claim the same endpoint, one of them may be an impostor, so trust neither.
    let claims = Vec::from_iter(nodes.iter().flat_map(|it| it.endpoints.clone()));
    for node in &mut nodes {
        node.endpoints.retain(|own| claims.iter().filter(|it| *it == own).count() == 1);
    }
    nodes.sort_by(|one, other| one.path.cmp(&other.path));
    nodes
}

impl ListedSocket {
    /// Queries the socket. Returns `None` if the connection fails, or if the path now refers to a
    /// different socket.
    async fn query(self, trust: SocketTrust, time_limit: Duration) -> Option<LocalNode> {
        // Resolve the path, because a path under `/proc/PID` is only valid while that process
        // exists.
        let path = self.path.canonicalize().ok().filter(|it| admin_socket::has_path(it))?;
        let mut socket = timeout(time_limit, tls::unix::connect(&path)).await.ok()?.ok()?;
        let user = admin_socket::user_of(&socket).ok()?;
        let is_trusted = trust.covers(user, &path);
        let mut description: Option<NodeDescription> = None;
        if is_trusted {
            let response = admin_socket::query(&mut socket, &Preamble::Describe);
            description = timeout(time_limit, response).await.ok().and_then(Result::ok);
        }
        if description.as_ref().is_some_and(|it| it.inode != self.inode) {
            return None;
        }
        Some(LocalNode { path, user: Some(user), is_trusted, endpoints: Vec::new(), description })
    }
}

impl<'a> LocalEndpoint<'a> {
    async fn of(name: &'a String) -> Option<Self> {
        if tls::unix::path_of(name).is_some() {
            return None;
        }
        let address = address_of(name);
        let host = if address.starts_with(':') { "localhost" } else { "" };
        let addresses = Target::new(&format!("{host}{address}")).addresses().await.ok()?;
        addresses.iter().all(|it| is_own_address(it.ip())).then_some(Self { name, addresses })
    }

    /// Waits until a process is accepting connections on this endpoint. The kernel completes the
    /// TCP handshake on its own, but only the serving process closes the connection.
    async fn wait_until_served(&self) -> io::Result<()> {
        let mut socket = TcpStream::connect(&self.addresses[..]).await?;
        socket.shutdown().await?;
        socket.read(&mut [0]).await.map(drop)
    }

    fn is_among(&self, listeners: &[SocketAddr]) -> bool {
        let serves = |listener: &SocketAddr, address: &SocketAddr| {
            // Nodes that listen on `[::]` accept both IPv4 and IPv6.
            let has_family = listener.is_ipv6() || address.is_ipv4();
            listener == address
                || listener.ip().is_unspecified() && has_family && listener.port() == address.port()
        };
        listeners.iter().any(|listener| self.addresses.iter().any(|it| serves(listener, it)))
    }
}

impl LocalNode {
    /// Returns the node for `endpoint`, if it is the URL of an administration socket.
    pub(crate) fn named(endpoint: &str) -> Option<Self> {
        let path = Path::new(endpoint.strip_prefix("unix://")?);
        let endpoints = vec![endpoint.into()];
        admin_socket::has_path(path).then(|| Self {
            path: path.into(),
            user: None,
            is_trusted: true,
            endpoints,
            description: None,
        })
    }

    /// Returns the URL of the node's socket.
    pub(crate) fn url(&self) -> String {
        format!("unix://{}", self.path.display())
    }

    /// Returns a line to append to an error message, explaining how to connect to this node.
    pub(crate) fn hint(&self) -> String {
        let mut url = self.url();
        // Quote the path, because any user may have chosen it and the operator will paste it into a
        // shell.
        if !url.chars().all(|it| it.is_ascii_alphanumeric() || "/:._-".contains(it)) {
            url = format!("'{}'", url.replace(char::is_control, "?").replace('\'', r"'\''"));
        }
        match self.user.filter(|_| !self.is_trusted) {
            Some(user) => {
                format!("\n  only if your server runs as Unix user {user}, add: --endpoints {url}")
            }
            None => format!("\n  to use a member on this machine, add: --endpoints {url}"),
        }
    }

    /// Returns true if the node serves one of the endpoints and can only be administered through
    /// its socket.
    pub(crate) fn is_only_way(&self) -> bool {
        !self.endpoints.is_empty() && self.description.as_ref().is_some_and(|it| it.is_only_way)
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let socket = tls::unix::connect(&self.path).await?;
        let user = admin_socket::user_of(&socket)?;
        if self.user.is_some_and(|it| it != user) {
            return Err(io::Error::other("the socket is now owned by a different Unix user"));
        }
        Ok(socket)
    }
}

impl SocketRoute {
    async fn connect(&self, url: &str) -> io::Result<Option<TcpStream>> {
        let address = address_of(url);
        for node in &self.0 {
            if node.endpoints.iter().any(|it| address_of(it) == address) {
                return node.connect().await.map(Some);
            }
        }
        let id = url.rsplit_once(MEMBER_MARK).and_then(|(_, id)| u64::from_str_radix(id, 16).ok());
        let preamble = id.map_or_else(|| Preamble::Address(address.into()), Preamble::Member);
        for node in &self.0 {
            if let Ok(mut socket) = node.connect().await
                && admin_socket::query(&mut socket, &preamble).await.unwrap_or(false)
            {
                return Ok(Some(socket));
            }
        }
        Ok(None)
    }
}

impl client::Detour for SocketRoute {
    fn open<'a>(&'a self, url: &'a str) -> BoxFuture<'a, io::Result<Option<Stream>>> {
        Box::pin(async { Ok(self.connect(url).await?.map(Stream::Plain)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_wildcard_claims_no_ipv6_endpoint() {
        let name = &"[::1]:1".to_owned();
        let endpoint = LocalEndpoint { name, addresses: vec![name.parse().unwrap()] };
        assert!(!endpoint.is_among(&["0.0.0.0:1".parse().unwrap()]));
        assert!(endpoint.is_among(&["[::]:1".parse().unwrap()]));
    }
}
