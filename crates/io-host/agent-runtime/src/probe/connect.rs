//! Opens the connections for all checks, and restricts each check to the addresses that it is
//! allowed to reach.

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

/// The maximum size of the response headers.
pub(super) const HEADER_BYTES_MAX: u32 = 64 << 10;

/// How long to wait for a connection before also trying the host's next address (RFC 8305).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

/// The maximum number of concurrent sockets per attempt. Opening another one closes the oldest. An
/// agent runs at most one check per four file descriptors, so its checks use at most half of its
/// open file limit.
const SOCKETS_MAX: usize = 2;

/// The resolver and TLS configuration shared by all attempts.
#[derive(Default)]
pub(super) struct Connector {
    resolver: Resolver,
    /// No client certificate is presented, because the author of a check must not be able to use
    /// the agent's identity.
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

/// Removes the hint from a TLS error, since it refers to flags that do not apply to checks.
fn without_advice(error: impl ToString) -> String {
    format!("TLS: {}", error.to_string().split("; ").next().unwrap_or_default())
}

/// The host and port to connect to.
#[derive(Clone, Copy)]
pub(super) struct Endpoint<'a> {
    /// A host name or IP address. IPv6 addresses are enclosed in brackets.
    pub(super) host: &'a str,
    pub(super) port: u16,
}

impl<'a> Endpoint<'a> {
    /// Parses `host:port`. An empty host means `localhost`.
    pub(super) fn parse(address: &'a str) -> Fallible<Self> {
        let parts = address.rsplit_once(':').filter(|_| !address.ends_with(']'));
        let (host, port) = parts.ok_or("missing port in address")?;
        if host.contains(':') && !host.starts_with('[') {
            return Err("too many colons in address; expected host:port or [IPv6]:port".into());
        }
        let port = port.parse().map_err(|_| "invalid port; expected a number from 0 to 65535")?;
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

    /// Runs `work`, and fails it with a timeout error at the attempt's deadline.
    pub(super) async fn in_time<T>(&self, work: impl Future<Output = Fallible<T>>) -> Fallible<T> {
        timeout_at(self.deadline, work).await.map_err(|_| self.timeout_text())?
    }

    fn timeout_text(&self) -> String {
        format!("timeout: no response within {:?}", Duration::from_millis(self.probe.timeout_ms))
    }

    /// Connects to `endpoint`. If `protocol` is set, uses TLS and offers that protocol via ALPN. An
    /// empty string uses TLS without ALPN.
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
        // Resolve the most common name without a thread, so that it works even while other lookups
        // hang (RFC 6761, section 6.3).
        if host.eq_ignore_ascii_case("localhost") {
            return Ok(vec![(Ipv4Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 0).into()]);
        }
        let lookup = timeout_at(self.deadline, self.connector.resolver.resolve(host, self.owner));
        lookup.await.map_err(|_| format!("lookup {host}: {}", self.timeout_text()))?
    }

    /// Filters out the addresses that the check may not reach. Returns an error with the reason if
    /// none are left.
    fn allowed(&self, mut addresses: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, String> {
        let rejection = |address: &SocketAddr| {
            let kind = forbidden_kind(address.ip()).filter(|_| self.probe.is_remote)?;
            let rule = "a check registered from another host may not reach";
            Some(format!("{rule} {}, which is {kind} address", address.ip()))
        };
        let first_rejection = addresses.iter().find_map(rejection);
        addresses.retain(|it| rejection(it).is_none());
        first_rejection.filter(|_| addresses.is_empty()).map_or(Ok(addresses), Err)
    }
}

/// Returns the first connection that succeeds, or the first error if all of them fail.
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
            return Err(first_error
                .unwrap_or_else(|| "the host name did not resolve to any address".into()));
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

/// Drives a connection until `exchange` completes, without spawning a task that could outlive the
/// attempt. Connection errors are reported through `exchange`.
pub(super) async fn drive<T>(connection: impl Future, exchange: impl Future<Output = T>) -> T {
    let mut exchange = std::pin::pin!(exchange);
    tokio::select! {
        result = &mut exchange => return result,
        _ = connection => {}
    }
    exchange.await
}
