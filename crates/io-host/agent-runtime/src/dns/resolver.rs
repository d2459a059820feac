//! Builds the response to a DNS packet, for both UDP and TCP.

use super::cache::{Cache, Freshness, Source};
use super::metrics::Metrics;
use crate::clock::{random, wall_ms};
use api::consul::Settings;
use api::dns::{Findings, Lookup, Outcome, Resolution, Transport};
use ingress::task::Workers;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for answering a query. Clients typically wait five seconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the maximum number of rows for an answer that is built inline. Larger answers are built
/// on a low-priority thread, because the socket threads also handle heartbeats between nodes. The
/// TCP limit is lower, because a TCP answer lists all instances and many connections can query at
/// once.
const fn inline_rows_max(transport: Transport) -> usize {
    match transport {
        Transport::Udp => 512,
        Transport::Tcp => 128,
    }
}

/// The resolver shared by all DNS sockets of a process.
#[derive(Debug)]
pub struct Resolver {
    cache: Arc<Cache>,
    settings: Arc<Settings>,
    pub(super) metrics: Metrics,
    /// The workers that build large answers. UDP has its own, so that a large number of TCP
    /// connections cannot delay it.
    udp_workers: Workers,
    tcp_workers: Workers,
}

/// The next step in resolving a query.
enum Step {
    LookUp(Lookup),
    Done(Outcome),
}

fn step(resolution: &Resolution<'_>, findings: &Findings) -> Step {
    match resolution.next_lookup(findings) {
        Some(lookup) => Step::LookUp(lookup),
        None => Step::Done(resolution.respond(findings, wall_ms())),
    }
}

impl Resolver {
    /// Creates a resolver whose cache may use `cache_bytes` of memory. `workers` is called once per
    /// transport.
    pub fn new(
        source: Box<dyn Source>,
        freshness: Freshness,
        cache_bytes: usize,
        settings: Arc<Settings>,
        metrics: Metrics,
        workers: impl Fn() -> Workers,
    ) -> Self {
        let cache = Arc::new(Cache::new(source, freshness, cache_bytes));
        Self { cache, settings, metrics, udp_workers: workers(), tcp_workers: workers() }
    }

    /// Returns the response to a packet, or `None` if the packet is dropped.
    pub(super) async fn respond(
        &self,
        packet: &mut [u8],
        from: IpAddr,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let query = packet.to_vec();
        let outcome = match Resolution::begin(packet, transport, &self.settings) {
            Ok(resolution) => {
                let answer = self.answer(&resolution, &query, from, transport);
                let answer = timeout(RESPONSE_TIMEOUT, answer).await.ok().flatten();
                answer.unwrap_or_else(|| resolution.respond(&Findings::new(0), wall_ms()))
            }
            Err(outcome) => outcome,
        };
        match outcome {
            Outcome::Response { bytes, code, is_truncated } => {
                self.metrics.answered(code);
                if is_truncated {
                    self.metrics.truncated("size");
                }
                Some(bytes)
            }
            Outcome::Dropped(reason) => {
                self.metrics.dropped(reason);
                None
            }
        }
    }

    /// Resolves a query. Returns `None` if the process is shutting down.
    async fn answer(
        &self,
        resolution: &Resolution<'_>,
        query: &[u8],
        from: IpAddr,
        transport: Transport,
    ) -> Option<Outcome> {
        let mut findings = Findings::new(random());
        loop {
            let next = match findings.rows() > inline_rows_max(transport) {
                true => self.step_on_worker(query.into(), findings.clone(), transport).await?,
                false => step(resolution, &findings),
            };
            match next {
                Step::Done(outcome) => return Some(outcome),
                Step::LookUp(lookup) => {
                    let found = self.cache.look_up(from, &lookup).await;
                    findings.add(lookup, found);
                }
            }
        }
    }

    async fn step_on_worker(
        &self,
        mut query: Vec<u8>,
        findings: Findings,
        transport: Transport,
    ) -> Option<Step> {
        let settings = Arc::clone(&self.settings);
        let work = move || match Resolution::begin(&mut query, transport, &settings) {
            Ok(resolution) => step(&resolution, &findings),
            Err(outcome) => Step::Done(outcome),
        };
        match transport {
            Transport::Udp => self.udp_workers.run(work).await,
            Transport::Tcp => self.tcp_workers.run(work).await,
        }
    }
}
