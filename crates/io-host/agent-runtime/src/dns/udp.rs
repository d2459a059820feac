//! Serves DNS over UDP, where a source address proves nothing: one task for each socket, with many queries in flight.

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

/// Queries in flight on one socket. Further ones wait in its buffer, or are dropped by the kernel.
const QUERIES_MAX: usize = 256;

/// What one address gets in a second beyond the bytes that it has sent: about 6,000 answers with ten addresses each.
const EXCESS_BYTES_MAX: usize = 1 << 20;
const WINDOW: Duration = Duration::from_secs(1);

/// Addresses share so many counters, so that forged ones take no memory.
const COUNTERS: usize = 4096;

/// Port 0, and the ports of echo, daytime, quote of the day, chargen and time. Those services respond to any packet, so
/// a forged query would start an endless exchange.
const FORGED_PORTS: [u16; 6] = [0, 7, 13, 17, 19, 37];

/// Answers the queries that arrive on a socket.
pub fn serve(socket: UdpSocket, resolver: Arc<Resolver>) -> BoxFuture<'static, ()> {
    // Boxed, so that it is compiled and optimised with this crate, and not with the one that polls it.
    Box::pin(answer_queries(DatagramSocket::new(socket), resolver))
}

async fn answer_queries(socket: DatagramSocket, resolver: Arc<Resolver>) {
    let resolver = &*resolver;
    let metrics = &resolver.metrics;
    let respond = |mut query: Received| async move {
        let from = query.from.ip().to_canonical();
        let response = resolver.respond(&mut query.bytes, from, Transport::Udp).await?;
        Some((query, response))
    };
    let mut in_flight = FuturesUnordered::new();
    let mut limit = AmplificationLimit::new(Instant::now());
    // One more byte shows that a packet is too large.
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
            // An error concerns one packet.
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

/// Bounds the traffic that forged queries can direct at one address. A real client that reaches the bound goes on over TCP.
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

    /// Counts a response that is so much larger than its query, and says whether it may be sent in full.
    fn admit(&mut self, now: Instant, to: IpAddr, excess: usize) -> bool {
        // The kernel drops packets from the network that claim a loopback address.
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
