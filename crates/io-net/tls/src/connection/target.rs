//! Resolves the host of a URL and connects to one of its addresses.
//!
//! A lookup outlives the dial that started it, because the system's resolver waits five seconds for each silent name
//! server, which is longer than any dial. Its answer serves later dials until a newer one arrives.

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

/// The least time between the end of a lookup and the start of the next one.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// How long a dial waits for a new answer if it has an older one.
const REFRESH_WAIT: Duration = Duration::from_millis(50);

/// A lookup that takes longer has waited for a silent name server.
const LOOKUP_SLOW: Duration = Duration::from_secs(2);

/// The time after which the next address is tried beside the earlier ones (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The addresses of one name that are used.
const ADDRESSES_MAX: usize = 32;

/// Why a host name has no address.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the DNS lookup of {host} {why}")]
pub struct DnsFailure {
    host: String,
    why: String,
}

/// A URL to dial, with what is known about its addresses. Keep it for as long as the URL is dialled.
#[derive(Debug)]
pub struct Target {
    url: String,
    lookups: Arc<watch::Sender<Lookups>>,
    /// Counts dials. Each begins with another address, because one that accepts may still be the wrong machine.
    dials: AtomicUsize,
}

#[derive(Debug, Default)]
struct Lookups {
    /// The last good answer.
    addresses: Vec<SocketAddr>,
    /// When the running lookup began. There is at most one, so a hanging resolver costs one thread.
    running: Option<Instant>,
    /// When the last lookup ended.
    ended: Option<Instant>,
    /// Why the last lookup failed.
    failure: Option<String>,
}

impl Target {
    /// For `http://host:port`, `https://host:port`, `host:port`, `unix://path` or `unixs://path`.
    #[must_use]
    pub fn new(url: &str) -> Self {
        Self { url: url.to_owned(), lookups: Arc::default(), dials: AtomicUsize::new(0) }
    }

    /// The URL as it was given.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    fn address(&self) -> &str {
        let rest = self.url.split_once("://").map_or(self.url.as_str(), |(_, rest)| rest);
        rest.split_once('/').map_or(rest, |(address, _)| address)
    }

    /// Whether it is dialled with TLS.
    #[must_use]
    pub fn is_secure(&self) -> bool {
        self.url.starts_with("https://") || self.url.starts_with("unixs://")
    }

    /// The host, without the port. That of a Unix socket is `localhost`.
    #[must_use]
    pub fn host(&self) -> &str {
        if unix::path_of(&self.url).is_some() {
            return "localhost";
        }
        let address = self.address();
        address.rsplit_once(':').map_or(address, |(host, _)| host)
    }

    /// Waits until an address is known, but no longer than `time_limit`.
    pub async fn resolve(&self, time_limit: Duration) -> Result<(), DnsFailure> {
        if unix::path_of(&self.url).is_some() || self.address().parse::<SocketAddr>().is_ok() {
            return Ok(());
        }
        let _ = timeout(time_limit, self.addresses()).await;
        self.last_answer().map(drop)
    }

    /// Why the known addresses may be out of date: the last lookup has failed, or the running one hangs.
    #[must_use]
    pub fn dns_failure(&self) -> Option<DnsFailure> {
        let lookups = self.lookups.borrow();
        let hangs = lookups.running.is_some_and(|began| began.elapsed() > LOOKUP_SLOW);
        (hangs || lookups.failure.is_some()).then(|| self.failure(&lookups))
    }

    /// Connects to the first address that answers. The caller must enforce a timeout.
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

    /// The addresses of its host. The caller must enforce a timeout.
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
        self.last_answer()
    }

    fn last_answer(&self) -> Result<Vec<SocketAddr>, DnsFailure> {
        let lookups = self.lookups.borrow();
        if lookups.addresses.is_empty() {
            return Err(self.failure(&lookups));
        }
        Ok(lookups.addresses.clone())
    }

    fn failure(&self, lookups: &Lookups) -> DnsFailure {
        let why = match &lookups.failure {
            Some(why) => format!("failed ({why})"),
            None => "has had no answer yet; a name server in /etc/resolv.conf may be silent".into(),
        };
        DnsFailure { host: self.host().to_owned(), why }
    }

    /// Starts a lookup, unless one runs or has just ended.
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
            let answer = address.to_socket_addrs().map(interleave);
            if answer.is_ok() && began.elapsed() > LOOKUP_SLOW {
                let seconds = began.elapsed().as_secs();
                warn!(address, seconds, "a DNS lookup was slow: a name server may be silent");
            }
            lookups.send_modify(|it| it.finish(answer));
        };
        // A thread of its own: a runtime would wait for a blocking task when the program ends.
        if let Err(why) = std::thread::Builder::new().name("dns".into()).spawn(look_up) {
            self.lookups.send_modify(|it| it.finish(Err(why)));
        }
    }
}

impl Lookups {
    fn finish(&mut self, answer: io::Result<Vec<SocketAddr>>) {
        self.running = None;
        self.ended = Some(Instant::now());
        match answer {
            Ok(addresses) if addresses.is_empty() => self.failure = Some("no address".into()),
            Ok(addresses) => (self.addresses, self.failure) = (addresses, None),
            Err(why) => {
                let why = why.to_string();
                let why = why.trim_start_matches("failed to lookup address information: ");
                self.failure = Some(why.to_owned());
            }
        }
    }
}

/// Lets IPv6 and IPv4 alternate, beginning with the resolver's first choice (RFC 8305, section 4).
fn interleave(addresses: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut v4 = 0..;
    let mut v6 = 0..;
    let rank = |it: SocketAddr| (if it.is_ipv4() { v4.next() } else { v6.next() }, it);
    let mut ranked: Vec<(Option<u32>, SocketAddr)> = addresses.map(rank).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).take(ADDRESSES_MAX).collect()
}

/// Starts the next attempt after a delay, or as soon as one fails, and returns the first connection.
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
                // A refusal says more than a missing route for the other address family.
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
        let answer = parse(["[::1]:1", "[::2]:1", "[::3]:1", "10.0.0.1:1"]);
        let expected = parse(["[::1]:1", "10.0.0.1:1", "[::2]:1", "[::3]:1"]);
        assert_eq!(interleave(answer.into_iter()), expected);
    }

    #[tokio::test]
    async fn the_last_good_answer_is_used_while_lookups_fail_or_hang() {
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
