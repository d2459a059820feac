//! Opens the connections of all checks, and only to addresses that the check may reach.

use super::address::forbidden_kind;
use super::lookup::Resolver;
use super::output::Fallible;
use agent::Probe;
use futures_util::future::select_all;
use std::collections::VecDeque;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tls::{Options, Role, Security, Stream};
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout_at};

/// The limit on the headers of a response.
pub(super) const HEADER_BYTES_MAX: u32 = 64 << 10;

/// The next address of a name is tried when the previous one has been silent for so long (RFC 8305).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

/// The most sockets of one attempt at a time; a further one ends the oldest. An agent runs a check for every fourth file
/// that it may open, so its checks can take half of them.
const SOCKETS_MAX: usize = 2;

/// What all attempts share.
#[derive(Default)]
pub(super) struct Connector {
    resolver: Resolver,
    /// TLS presents no certificate: the author of a check may not use the agent's identity.
    verified: OnceCell<Arc<Security>>,
    unverified: OnceCell<Arc<Security>>,
}

impl Connector {
    async fn security(&self, verify: bool) -> Fallible<&Security> {
        let load = || async move {
            let options = Options { role: Role::Client { verify }, ..Options::default() };
            let loaded = tokio::task::spawn_blocking(|| Security::new(options)).await?;
            Fallible::Ok(loaded.map_err(without_advice)?)
        };
        let cell = if verify { &self.verified } else { &self.unverified };
        Ok(cell.get_or_try_init(load).await?)
    }
}

/// The advice in a TLS error is about flags that do not apply to checks.
fn without_advice(error: impl ToString) -> String {
    format!("TLS: {}", error.to_string().split("; ").next().unwrap_or_default())
}

/// Where to connect to.
#[derive(Clone, Copy)]
pub(super) struct Endpoint<'a> {
    /// A name or an address. An IPv6 address is in brackets.
    pub(super) host: &'a str,
    pub(super) port: u16,
}

impl<'a> Endpoint<'a> {
    /// Reads `host:port`. An empty host is `localhost`.
    pub(super) fn parse(address: &'a str) -> Fallible<Self> {
        let parts = address.rsplit_once(':').filter(|_| !address.ends_with(']'));
        let (host, port) = parts.ok_or("missing port in address")?;
        if host.contains(':') && !host.starts_with('[') {
            return Err("too many colons in address; write host:port or [IPv6]:port".into());
        }
        let port = port.parse().map_err(|_| "the port is not a number up to 65535")?;
        Ok(Self { host: if host.is_empty() { "localhost" } else { host }, port })
    }

    fn bare_host(self) -> &'a str {
        self.host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(self.host)
    }
}

/// One attempt of a check.
pub(super) struct Attempt<'a> {
    connector: &'a Connector,
    pub(super) probe: &'a Probe,
    owner: u64,
    deadline: Instant,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(connector: &'a Connector, probe: &'a Probe, owner: u64) -> Self {
        let deadline = Instant::now() + Duration::from_millis(probe.timeout_ms);
        Self { connector, probe, owner, deadline }
    }

    /// Ends `work` with an error at the attempt's deadline.
    pub(super) async fn in_time<T>(&self, work: impl Future<Output = Fallible<T>>) -> Fallible<T> {
        timeout_at(self.deadline, work).await.map_err(|_| self.timeout_text())?
    }

    fn timeout_text(&self) -> String {
        format!("timeout: no answer within {:?}", Duration::from_millis(self.probe.timeout_ms))
    }

    /// Connects, with TLS if there is a `protocol` to offer by ALPN. An empty one offers none.
    pub(super) async fn connect(
        &self,
        endpoint: Endpoint<'_>,
        protocol: Option<&str>,
    ) -> Fallible<Stream> {
        let host = endpoint.bare_host();
        let mut addresses = self.allowed(self.resolve(host).await?)?;
        for address in &mut addresses {
            address.set_port(endpoint.port);
        }
        let socket = dial_any(addresses).await?;
        socket.set_nodelay(true).ok();
        if protocol.is_none() {
            return Ok(Stream::Plain(socket));
        }
        let security = self.connector.security(!self.probe.skips_verification).await?;
        let name = if self.probe.server_name.is_empty() { host } else { &self.probe.server_name };
        Ok(Box::pin(tls::secure(security, socket, name, protocol)).await.map_err(without_advice)?)
    }

    async fn resolve(&self, host: &str) -> Fallible<Vec<SocketAddr>> {
        if let Ok(address) = host.parse() {
            return Ok(vec![SocketAddr::new(address, 0)]);
        }
        // The commonest name needs no thread, and works while other lookups hang (RFC 6761, section 6.3).
        if host.eq_ignore_ascii_case("localhost") {
            return Ok(vec![(Ipv4Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 0).into()]);
        }
        let lookup = timeout_at(self.deadline, self.connector.resolver.resolve(host, self.owner));
        lookup.await.map_err(|_| format!("lookup {host}: {}", self.timeout_text()))?
    }

    /// Removes the addresses that the check may not reach. Fails with the reason if that leaves none.
    fn allowed(&self, mut addresses: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, String> {
        let refusal = |address: &SocketAddr| {
            let kind = forbidden_kind(address.ip()).filter(|_| self.probe.is_remote)?;
            let rule = "a check that was registered from another host may not reach";
            Some(format!("{rule} {}, which is {kind} address", address.ip()))
        };
        let first_refusal = addresses.iter().find_map(refusal);
        addresses.retain(|it| refusal(it).is_none());
        first_refusal.filter(|_| addresses.is_empty()).map_or(Ok(addresses), Err)
    }
}

/// The first connection that succeeds, or else the first error.
async fn dial_any(addresses: Vec<SocketAddr>) -> Result<TcpStream, String> {
    let dial = |address: SocketAddr| async move {
        TcpStream::connect(address).await.map_err(|why| format!("dial tcp {address}: {why}"))
    };
    let mut untried = addresses.into_iter();
    let mut dials = VecDeque::new();
    let mut first_error = None;
    loop {
        if let Some(address) = untried.next() {
            if dials.len() == SOCKETS_MAX {
                dials.pop_front();
            }
            dials.push_back(Box::pin(dial(address)));
        }
        if dials.is_empty() {
            return Err(first_error.unwrap_or_else(|| "the name has no address".into()));
        }
        let (result, position) = tokio::select! {
            (result, position, _) = select_all(&mut dials) => (result, position),
            () = sleep(NEXT_ADDRESS_DELAY), if untried.len() > 0 => continue,
        };
        dials.remove(position);
        match result {
            Ok(socket) => return Ok(socket),
            Err(why) => first_error = first_error.or(Some(why)),
        }
    }
}

/// Drives a connection for as long as its exchange lasts, without a task that could outlive the attempt. The exchange
/// learns of the connection's errors.
pub(super) async fn drive<T>(connection: impl Future, exchange: impl Future<Output = T>) -> T {
    let mut exchange = std::pin::pin!(exchange);
    tokio::select! {
        result = &mut exchange => return result,
        _ = connection => {}
    }
    exchange.await
}
