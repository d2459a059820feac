//! Turns a packet into its response, for both transports.

use super::catalog::Catalog;
use crate::auth::dispatcher::Dispatcher;
use crate::config::{ConsulConfig, ConsulSettings};
use crate::metrics::DnsMetrics;
use crate::os::clock;
use api::dns::{LookupError, Outcome, Resolution, Transport};
use std::sync::Arc;

use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

/// The time limit for an answer. Clients commonly wait for five seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// What all of a node's DNS sockets share.
#[derive(Debug)]
pub(super) struct Resolver {
    pub(super) dispatcher: Dispatcher,
    catalog: Catalog,
    settings: ConsulSettings,
}

impl Resolver {
    pub(super) fn new(dispatcher: &Dispatcher, config: &ConsulConfig) -> Self {
        let catalog = Catalog::new(dispatcher, config.dns_token.clone().unwrap_or_default());
        Self { dispatcher: dispatcher.clone(), catalog, settings: config.settings.clone() }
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
        let outcome = match Resolution::begin(packet, transport, &self.settings) {
            Ok(resolution) => {
                let found = match resolution.lookup() {
                    Some(lookup) => timeout(ANSWER_TIMEOUT, self.catalog.look_up(from, lookup))
                        .await
                        .unwrap_or(Err(LookupError::Unknown)),
                    None => Ok(Arc::default()),
                };
                resolution.respond(
                    found.as_deref().map_err(|why| *why),
                    clock::wall_ms(),
                    clock::random(),
                )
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
}
