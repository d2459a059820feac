//! Finds the administration sockets of this machine's nodes, and reaches the members of their clusters through them.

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

/// The flags of a listening socket in `/proc/net/unix`.
const LISTENING: &str = "00010000";

/// `SYS_UID_MAX` of login.defs(5). People and `nobody` have higher ids.
const SYSTEM_USER_MAX: u32 = 999;

/// Any user can create sockets, and each takes a descriptor while it is asked.
const ASKED_AT_ONCE_MAX: usize = 256;

/// Separates the id of a member from its URL. Whoever dials the URL takes the rest for a path, and ignores it.
const MEMBER_MARK: &str = "/member-";

/// A node of this machine.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    path: PathBuf,
    /// The Unix user that must answer there; `None` if the operator has named the path.
    user: Option<u32>,
    pub(crate) is_trusted: bool,
    /// Those of a command's endpoints that are its own.
    pub(crate) endpoints: Vec<String>,
    /// `None` if it is not trusted, or has not answered.
    pub(crate) description: Option<NodeDescription>,
}

/// Whose nodes a search believes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SocketTrust {
    OwnUser,
    /// For root, also those of system accounts, outside the folders in which everybody may write.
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

/// An endpoint that leads only to this machine.
struct LocalEndpoint<'a> {
    name: &'a String,
    addresses: Vec<SocketAddr>,
}

/// The nodes through which a command reaches all members.
#[derive(Debug)]
pub(crate) struct SocketRoute(pub(crate) Vec<LocalNode>);

/// Whether `TRIMARAN_SOCKET` allows a search.
pub(crate) fn may_search() -> bool {
    std::env::var_os("TRIMARAN_SOCKET").is_none_or(|it| it != "off")
}

/// Whether `TRIMARAN_SOCKET` allows a command to use a node that has none of its endpoints.
pub(crate) fn may_guess() -> bool {
    std::env::var_os("TRIMARAN_SOCKET").is_none_or(|it| it.is_empty())
}

/// A URL that leads to this member through a socket, even if others advertise the same one.
pub(crate) fn url_of_member(id: u64, advertised: &[String]) -> String {
    let url = advertised.iter().find(|it| it.starts_with("http"));
    let url = url.map_or("http://127.0.0.1:0", |it| it.trim_end_matches('/'));
    format!("{url}{MEMBER_MARK}{id:x}")
}

/// The nodes of this network namespace; none unless some endpoint is on this machine.
pub(crate) async fn search(
    endpoints: &[String],
    trust: SocketTrust,
    time_limit: Duration,
) -> Vec<LocalNode> {
    let local = join_all(endpoints.iter().map(|it| timeout(time_limit, LocalEndpoint::of(it))));
    let local = Vec::from_iter(local.await.into_iter().flatten().flatten());
    let Some(first) = local.first() else { return Vec::new() };
    let nodes = ask_listed(&local, trust, time_limit).await;
    // A node that loads its data listens at its ports already, and has no socket yet.
    if nodes.iter().all(|it| it.endpoints.is_empty())
        && let Ok(Ok(())) = timeout(time_limit, first.wait_until_served()).await
    {
        return ask_listed(&local, trust, time_limit).await;
    }
    nodes
}

/// Asks the sockets that the kernel lists, until each endpoint has its node.
async fn ask_listed(
    local: &[LocalEndpoint<'_>],
    trust: SocketTrust,
    time_limit: Duration,
) -> Vec<LocalNode> {
    let mut nodes: Vec<LocalNode> = Vec::new();
    let table = std::fs::read("/proc/net/unix").unwrap_or_default();
    let table = String::from_utf8_lossy(&table);
    let mut listed = table.lines().filter_map(ListedSocket::parse);
    let mut asked = FuturesUnordered::new();
    let mut unclaimed = local.len();
    // A frozen node of another cluster must not delay the command.
    while unclaimed > 0 {
        while asked.len() < ASKED_AT_ONCE_MAX
            && let Some(socket) = listed.next()
        {
            asked.push(socket.ask(trust, time_limit));
        }
        let Some(answer) = asked.next().await else { break };
        let Some(mut node) = answer else { continue };
        // The table shows names as they are, so one with a newline can list another socket again.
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
    // If two nodes claim one endpoint, one of them may lie.
    let claims = Vec::from_iter(nodes.iter().flat_map(|it| it.endpoints.clone()));
    for node in &mut nodes {
        node.endpoints.retain(|own| claims.iter().filter(|it| *it == own).count() == 1);
    }
    nodes.sort_by(|one, other| one.path.cmp(&other.path));
    nodes
}

/// A line of `/proc/net/unix` (proc_net(5)).
struct ListedSocket {
    inode: u64,
    path: PathBuf,
}

impl ListedSocket {
    fn parse(line: &str) -> Option<Self> {
        let (fields, path) = line.split_at_checked(line.find('/')?)?;
        let [_, _, _, LISTENING, _, _, inode] = Vec::from_iter(fields.split_whitespace())[..]
        else {
            return None;
        };
        let socket = Self { inode: inode.parse().ok()?, path: path.into() };
        admin_socket::has_path(&socket.path).then_some(socket)
    }

    /// `None` if the caller cannot connect, or the path leads to another socket than the listed one.
    async fn ask(self, trust: SocketTrust, time_limit: Duration) -> Option<LocalNode> {
        // A path below `/proc/PID` would not outlast the process.
        let path = self.path.canonicalize().ok().filter(|it| admin_socket::has_path(it))?;
        let mut socket = timeout(time_limit, tls::unix::connect(&path)).await.ok()?.ok()?;
        let user = admin_socket::user_of(&socket).ok()?;
        let is_trusted = trust.covers(user, &path);
        let mut description: Option<NodeDescription> = None;
        if is_trusted {
            let answer = admin_socket::ask(&mut socket, &Preamble::Describe);
            description = timeout(time_limit, answer).await.ok().and_then(Result::ok);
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

    /// The kernel completes a connection by itself, but only a program that serves the port closes it.
    async fn wait_until_served(&self) -> io::Result<()> {
        let mut socket = TcpStream::connect(&self.addresses[..]).await?;
        socket.shutdown().await?;
        socket.read(&mut [0]).await.map(drop)
    }

    fn is_among(&self, listeners: &[SocketAddr]) -> bool {
        let serves = |listener: &SocketAddr, address: &SocketAddr| {
            // A node's `[::]` has both families.
            let has_family = listener.is_ipv6() || address.is_ipv4();
            listener == address
                || listener.ip().is_unspecified() && has_family && listener.port() == address.port()
        };
        listeners.iter().any(|listener| self.addresses.iter().any(|it| serves(listener, it)))
    }
}

impl LocalNode {
    /// The node whose administration socket this endpoint is.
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

    /// The endpoint of its socket.
    pub(crate) fn url(&self) -> String {
        format!("unix://{}", self.path.display())
    }

    /// A further line for an error, which says how to choose this node.
    pub(crate) fn hint(&self) -> String {
        let mut url = self.url();
        // Any user may have chosen the path, and the operator pastes it into a shell.
        if !url.chars().all(|it| it.is_ascii_alphanumeric() || "/:._-".contains(it)) {
            url = format!("'{}'", url.replace(char::is_control, "?").replace('\'', r"'\''"));
        }
        match self.user.filter(|_| !self.is_trusted) {
            Some(user) => format!(
                "\n  only if your node runs as the Unix user {user}, add: --endpoints {url}"
            ),
            None => format!("\n  for a node of this machine, add: --endpoints {url}"),
        }
    }

    /// Whether it has one of the endpoints, and can be administered only through its socket.
    pub(crate) fn is_only_way(&self) -> bool {
        !self.endpoints.is_empty() && self.description.as_ref().is_some_and(|it| it.is_only_way)
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let socket = tls::unix::connect(&self.path).await?;
        let user = admin_socket::user_of(&socket)?;
        if self.user.is_some_and(|it| it != user) {
            return Err(io::Error::other("the socket now belongs to another Unix user"));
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
                && admin_socket::ask(&mut socket, &preamble).await.unwrap_or(false)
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
