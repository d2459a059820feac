//! Resolves the host in a URL and connects to one of its addresses.
//!
//! The system resolver waits five seconds for each unresponsive name server, which is longer than
//! any dial timeout. A lookup therefore keeps running after the dial that started it has given up,
//! and later dials use its result until a newer one arrives.

use super::unix;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// The minimum time between the end of one lookup and the start of the next.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// How long a dial waits for a fresh lookup result if it already has a cached one.
const REFRESH_WAIT: Duration = Duration::from_millis(50);

/// The duration after which a lookup is considered slow. A slow lookup suggests an unresponsive
/// name server.
const LOOKUP_SLOW: Duration = Duration::from_secs(2);

/// The delay before trying the next address in parallel with earlier attempts (RFC 8305, section
/// 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The maximum number of addresses used for one name.
const ADDRESSES_MAX: usize = 32;

/// An error resolving a hostname.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the DNS lookup of {host} {why}")]
pub struct DnsFailure {
    host: String,
    why: String,
}

/// A URL to dial, along with its cached addresses. Reuse the same `Target` for repeated dials to
/// benefit from the cache.
#[derive(Debug)]
pub struct Target {
    url: String,
    lookups: Arc<watch::Sender<Lookups>>,
    /// The number of dials so far. Each dial starts with a different address, because an address
    /// that accepts connections may still belong to the wrong machine.
    dials: AtomicUsize,
}

#[derive(Debug, Default)]
struct Lookups {
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    /// The start time of the lookup in progress, if any. Only one runs at a time, so a hung
    /// resolver ties up only one thread.
    running: Option<Instant>,
    /// The time at which the last lookup finished.
    ended: Option<Instant>,
    /// The error from the last lookup, if it failed.
    failure: Option<String>,
}

impl Target {
    /// Creates a target for `http://host:port`, `https://host:port`, `host:port`, `unix://path` or
    /// `unixs://path`.
    #[must_use]
    pub fn new(url: &str) -> Self {
        Self { url: url.to_owned(), lookups: Arc::default(), dials: AtomicUsize::new(0) }
    }

    /// Returns the original URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    fn address(&self) -> &str {
        let rest = self.url.split_once("://").map_or(self.url.as_str(), |(_, rest)| rest);
        rest.split_once('/').map_or(rest, |(address, _)| address)
    }

    /// Returns true if the URL uses TLS.
    #[must_use]
    pub fn is_secure(&self) -> bool {
        self.url.starts_with("https://") || self.url.starts_with("unixs://")
    }

    /// Returns the host without the port, or `localhost` for a Unix socket.
    #[must_use]
    pub fn host(&self) -> &str {
        if unix::path_of(&self.url).is_some() {
            return "localhost";
        }
        let address = self.address();
        address.rsplit_once(':').map_or(address, |(host, _)| host)
    }

    /// Waits up to `time_limit` for the host to resolve to at least one address.
    pub async fn resolve(&self, time_limit: Duration) -> Result<(), DnsFailure> {
        if unix::path_of(&self.url).is_some() || self.address().parse::<SocketAddr>().is_ok() {
            return Ok(());
        }
        let _ = timeout(time_limit, self.addresses()).await;
        self.last_response().map(drop)
    }

    /// Returns an error if the cached addresses may be stale, because the last lookup failed or the
    /// current one is hanging.
    #[must_use]
    pub fn dns_failure(&self) -> Option<DnsFailure> {
        let lookups = self.lookups.borrow();
        let hangs = lookups.running.is_some_and(|began| began.elapsed() > LOOKUP_SLOW);
        (hangs || lookups.failure.is_some()).then(|| self.failure(&lookups))
    }

    /// Connects to the first address that accepts the connection. The caller must enforce a
    /// timeout.
    pub(crate) async fn connect(&self) -> io::Result<TcpStream> {
        if let Some(path) = unix::path_of(&self.url) {
            return unix::connect(path.as_ref()).await;
        }
        let mut addresses = self.addresses().await.map_err(io::Error::other)?;
        let first = self.dials.fetch_add(1, Ordering::Relaxed) % addresses.len().max(1);
        addresses.rotate_left(first);
        let socket = race(&addresses).await?;
        socket.set_nodelay(true).map(|()| socket)
    }

    /// Resolves the host to its addresses. The caller must enforce a timeout.
    pub async fn addresses(&self) -> Result<Vec<SocketAddr>, DnsFailure> {
        if let Ok(address) = self.address().parse() {
            return Ok(vec![address]);
        }
        self.maybe_look_up();
        let mut lookups = self.lookups.subscribe();
        let is_known = !lookups.borrow().addresses.is_empty();
        let ended = async { drop(lookups.wait_for(|it| it.running.is_none()).await) };
        if is_known {
            let _ = timeout(REFRESH_WAIT, ended).await;
        } else {
            ended.await;
        }
        self.last_response()
    }

    fn last_response(&self) -> Result<Vec<SocketAddr>, DnsFailure> {
        let lookups = self.lookups.borrow();
        if lookups.addresses.is_empty() {
            return Err(self.failure(&lookups));
        }
        Ok(lookups.addresses.clone())
    }

    fn failure(&self, lookups: &Lookups) -> DnsFailure {
        let why = match &lookups.failure {
            Some(why) => format!("failed ({why})"),
            None => "has not completed yet; a name server in /etc/resolv.conf may be unresponsive"
                .into(),
        };
        DnsFailure { host: self.host().to_owned(), why }
    }

    /// Starts a lookup, unless one is in progress or finished recently.
    fn maybe_look_up(&self) {
        let began = Instant::now();
        let is_due = self.lookups.send_if_modified(|it| {
            let is_due =
                it.running.is_none() && it.ended.is_none_or(|at| at.elapsed() >= LOOKUP_INTERVAL);
            it.running = it.running.or(is_due.then_some(began));
            is_due
        });
        if !is_due {
            return;
        }
        let address = self.address().to_owned();
        let lookups = Arc::clone(&self.lookups);
        let look_up = move || {
            let response = address.to_socket_addrs().map(interleave);
            if response.is_ok() && began.elapsed() > LOOKUP_SLOW {
                let seconds = began.elapsed().as_secs();
                warn!(address, seconds, "slow DNS lookup; a name server may be unresponsive");
            }
            lookups.send_modify(|it| it.finish(response));
        };
        // Use a dedicated thread, because the runtime would wait for a blocking task on shutdown.
        if let Err(why) = std::thread::Builder::new().name("dns".into()).spawn(look_up) {
            self.lookups.send_modify(|it| it.finish(Err(why)));
        }
    }
}

impl Lookups {
    fn finish(&mut self, response: io::Result<Vec<SocketAddr>>) {
        self.running = None;
        self.ended = Some(Instant::now());
        match response {
            Ok(addresses) if addresses.is_empty() => {
                self.failure = Some("no addresses found".into())
            }
            Ok(addresses) => (self.addresses, self.failure) = (addresses, None),
            Err(why) => {
                let why = why.to_string();
                let why = why.trim_start_matches("failed to lookup address information: ");
                self.failure = Some(why.to_owned());
            }
        }
    }
}

/// Interleaves IPv6 and IPv4 addresses, starting with the resolver's first choice (RFC 8305,
/// section 4).
fn interleave(addresses: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut v4 = 0..;
    let mut v6 = 0..;
    let rank = |it: SocketAddr| (if it.is_ipv4() { v4.next() } else { v6.next() }, it);
    let mut ranked: Vec<(Option<u32>, SocketAddr)> = addresses.map(rank).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).take(ADDRESSES_MAX).collect()
}

/// Races connection attempts to `addresses`, and returns the first that succeeds. Each attempt
/// starts after a delay, or as soon as an earlier one fails.
async fn race(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut waiting = addresses.iter().copied();
    let mut attempts = JoinSet::new();
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    loop {
        if let Some(address) = waiting.next() {
            attempts.spawn(TcpStream::connect(address));
        }
        tokio::select! {
            ended = attempts.join_next() => match ended {
                None => return Err(failure),
                Some(Ok(Ok(socket))) => return Ok(socket),
                // "Connection refused" is more informative than a missing route for the other
                // address family, so keep that error.
                Some(Ok(Err(why))) if failure.kind() != io::ErrorKind::ConnectionRefused => failure = why,
                Some(_) => {}
            },
            () = sleep(ATTEMPT_DELAY), if waiting.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[test]
    fn the_host_of_a_url_is_found() {
        for url in ["http://a:1", "https://a:1/", "a:1", "http://a:1/x/y"] {
            assert_eq!(Target::new(url).host(), "a");
        }
        assert_eq!(Target::new("https://[::1]:2380").host(), "[::1]");
    }

    #[test]
    fn address_families_alternate() {
        let parse = |all: [&str; 4]| all.map(|it| it.parse::<SocketAddr>().unwrap());
        let response = parse(["[::1]:1", "[::2]:1", "[::3]:1", "10.0.0.1:1"]);
        let expected = parse(["[::1]:1", "10.0.0.1:1", "[::2]:1", "[::3]:1"]);
        assert_eq!(interleave(response.into_iter()), expected);
    }

    #[tokio::test]
    async fn cached_addresses_are_used_while_lookups_fail_or_hang() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = Target::new("http://peer.invalid:1");
        target.lookups.send_modify(|it| {
            it.finish(Ok(vec![listener.local_addr().unwrap()]));
            it.finish(Err(io::Error::other("no such name")));
            it.running = Some(Instant::now());
        });
        target.connect().await.unwrap();
        let why = target.dns_failure().unwrap().to_string();
        assert_eq!(why, "the DNS lookup of peer.invalid failed (no such name)");
    }
}
