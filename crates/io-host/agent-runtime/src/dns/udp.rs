//! Serves DNS over UDP, where source addresses can be forged. Each socket is served by one task,
//! with many queries in flight.

use super::datagram::{DatagramSocket, Received};
use super::resolver::Resolver;
use api::dns::{DATAGRAM_BYTES_MAX, Transport, strip};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use ingress::network::Network;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::Instant;

/// The maximum number of queries in flight per socket. Additional queries wait in the socket
/// buffer, or are dropped by the kernel.
const QUERIES_MAX: usize = 256;

/// The maximum number of bytes per second that an address may receive in excess of what it sent.
/// This allows about 6,000 answers with ten addresses each.
const EXCESS_BYTES_MAX: usize = 1 << 20;
const WINDOW: Duration = Duration::from_secs(1);

/// The number of counters that addresses are hashed into, so that forged addresses cannot consume
/// memory.
const COUNTERS: usize = 4096;

/// Port 0, and the ports of the echo, daytime, quote of the day, chargen and time services. These
/// services respond to any packet, so a forged query would start an endless loop.
const FORGED_PORTS: [u16; 6] = [0, 7, 13, 17, 19, 37];

/// Answers the queries that arrive on a socket.
pub fn serve(socket: UdpSocket, resolver: Arc<Resolver>) -> BoxFuture<'static, ()> {
    // Boxed so that the future is compiled and optimized in this crate rather than in the crate
    // that polls it.
    Box::pin(respond_to_queries(DatagramSocket::new(socket), resolver))
}

async fn respond_to_queries(socket: DatagramSocket, resolver: Arc<Resolver>) {
    let resolver = &*resolver;
    let metrics = &resolver.metrics;
    let respond = |mut query: Received| async move {
        let from = query.from.ip().to_canonical();
        let response = resolver.respond(&mut query.bytes, from, Transport::Udp).await?;
        Some((query, response))
    };
    let mut in_flight = FuturesUnordered::new();
    let mut limit = AmplificationLimit::new(Instant::now());
    // The extra byte is used to detect oversized packets.
    let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
    loop {
        tokio::select! {
            biased;
            Some(done) = in_flight.next() => {
                let Some((query, mut response)): Option<(Received, Vec<u8>)> = done else { continue };
                let excess = response.len().saturating_sub(query.bytes.len());
                if !limit.admit(Instant::now(), query.from.ip(), excess) {
                    strip(&mut response);
                    metrics.truncated("rate");
                }
                if socket.respond(&query, &response).await.is_err() {
                    metrics.dropped("unsent");
                }
            }
            // An error affects only a single packet.
            received = socket.receive(&mut buffer), if in_flight.len() < QUERIES_MAX => match received {
                Ok(query) if is_forged(query.from) => metrics.dropped("source"),
                Ok(query) => in_flight.push(respond(query)),
                Err(_) => {}
            }
        }
    }
}

fn is_forged(from: SocketAddr) -> bool {
    let address = from.ip().to_canonical();
    FORGED_PORTS.contains(&from.port()) || address.is_multicast() || address.is_unspecified()
}

/// Limits the traffic that forged queries can direct at one address. A legitimate client that hits
/// the limit falls back to TCP.
#[derive(Debug)]
struct AmplificationLimit {
    since: Instant,
    hasher: RandomState,
    excess_bytes: Vec<usize>,
}

impl AmplificationLimit {
    fn new(now: Instant) -> Self {
        Self { since: now, hasher: RandomState::new(), excess_bytes: vec![0; COUNTERS] }
    }

    /// Accounts for a response that is `excess` bytes larger than its query. Returns true if it may
    /// be sent in full.
    fn admit(&mut self, now: Instant, to: IpAddr, excess: usize) -> bool {
        // Loopback addresses cannot be forged, because the kernel drops such packets from the
        // network.
        if excess == 0 || to.to_canonical().is_loopback() {
            return true;
        }
        if now >= self.since + WINDOW {
            self.since = now;
            self.excess_bytes.fill(0);
        }
        let index = self.hasher.hash_one(Network::from(to)) as usize % COUNTERS;
        self.excess_bytes.get_mut(index).is_some_and(|sum| {
            *sum = sum.saturating_add(excess);
            *sum <= EXCESS_BYTES_MAX
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amplification_is_limited_per_address_and_window() {
        let start = Instant::now();
        let victim = IpAddr::from([192, 0, 2, 1]);
        let mut limit = AmplificationLimit::new(start);
        let mut admitted = |now, to| (0..2000).filter(|_| limit.admit(now, to, 1024)).count();
        assert_eq!([admitted(start, victim), admitted(start + WINDOW / 2, victim)], [1024, 0]);
        assert_eq!(admitted(start, [127, 0, 0, 1].into()), 2000);
        assert_eq!(admitted(start + WINDOW, victim), 1024);
    }

    #[test]
    fn implausible_source_ports_and_multicast_sources_count_as_forged() {
        let sources = ["192.0.2.1:0", "192.0.2.1:19", "[::ffff:224.0.0.1]:5353", "192.0.2.1:53"];
        assert_eq!(sources.map(|it| it.parse().is_ok_and(is_forged)), [true, true, true, false]);
    }
}
