//! Turns a packet into its response, for both transports.

use super::catalog::Catalog;
use crate::auth::dispatcher::Dispatcher;
use crate::config::{ConsulConfig, ConsulSettings};
use crate::metrics::DnsMetrics;
use crate::os::clock;
use crate::os::watch_runtime::Workers;
use api::dns::{LookupError, Outcome, Resolution, Transport};
use consul::Response;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The time limit for an answer. Clients commonly wait for five seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// An answer from more rows is built on a thread of low priority, because the threads of the sockets also carry the heartbeats
/// between nodes. Over TCP it lists all instances, and many connections can ask at once.
const fn inline_rows_max(transport: Transport) -> usize {
    match transport {
        Transport::Udp => 512,
        Transport::Tcp => 128,
    }
}

/// What all of a node's DNS sockets share.
#[derive(Debug)]
pub(super) struct Resolver {
    pub(super) dispatcher: Dispatcher,
    catalog: Catalog,
    settings: Arc<ConsulSettings>,
    /// They build large answers. The many connections of TCP must not keep UDP waiting.
    udp_workers: Workers,
    tcp_workers: Workers,
}

impl Resolver {
    pub(super) fn new(
        dispatcher: &Dispatcher,
        config: &ConsulConfig,
        workers: impl Fn() -> Workers,
    ) -> Self {
        let catalog = Catalog::new(dispatcher, config.dns_token.clone().unwrap_or_default());
        Self {
            dispatcher: dispatcher.clone(),
            catalog,
            settings: config.settings.clone().into(),
            udp_workers: workers(),
            tcp_workers: workers(),
        }
    }

    pub(super) fn metrics(&self) -> &DnsMetrics {
        &self.dispatcher.metrics().counted.dns
    }

    /// The response to a packet, if it gets one.
    pub(super) async fn respond(
        &self,
        packet: &mut [u8],
        from: IpAddr,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let query = packet.to_vec();
        let outcome = match Resolution::begin(packet, transport, &self.settings) {
            Ok(resolution) => {
                let answer =
                    timeout(ANSWER_TIMEOUT, self.answer(&resolution, query, from, transport)).await;
                answer
                    .ok()
                    .flatten()
                    .unwrap_or_else(|| respond(&resolution, Err(LookupError::Unknown)))
            }
            Err(outcome) => outcome,
        };
        match outcome {
            Outcome::Response { bytes, code, is_truncated } => {
                self.metrics().answered(code);
                if is_truncated {
                    self.metrics().truncated("size");
                }
                Some(bytes)
            }
            Outcome::Dropped(reason) => {
                self.metrics().dropped(reason);
                None
            }
        }
    }

    /// `None` if the node stops.
    async fn answer(
        &self,
        resolution: &Resolution<'_>,
        mut query: Vec<u8>,
        from: IpAddr,
        transport: Transport,
    ) -> Option<Outcome> {
        let found = match resolution.lookup() {
            Some(lookup) => self.catalog.look_up(from, lookup).await,
            None => Ok(Arc::default()),
        };
        if !found.as_ref().is_ok_and(|it| it.rows.len() > inline_rows_max(transport)) {
            return Some(respond(resolution, found));
        }
        let settings = Arc::clone(&self.settings);
        let work = move || match Resolution::begin(&mut query, transport, &settings) {
            Ok(resolution) => respond(&resolution, found),
            Err(outcome) => outcome,
        };
        match transport {
            Transport::Udp => self.udp_workers.run(work).await,
            Transport::Tcp => self.tcp_workers.run(work).await,
        }
    }
}

fn respond(resolution: &Resolution<'_>, found: Result<Arc<Response>, LookupError>) -> Outcome {
    resolution.respond(found.as_deref().map_err(|why| *why), clock::wall_ms(), clock::random())
}
