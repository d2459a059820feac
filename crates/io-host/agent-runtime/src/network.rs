//! Observes the host's addresses and its routes to the servers. The `agent` crate decides how to
//! react to changes.

use agent::HostAddresses;
use agent_config::{advertise_address, host};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// How long resolved server addresses are cached, with and without a route to a server.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(300);
const RESOLVE_INTERVAL_WITHOUT_ROUTE: Duration = Duration::from_secs(5);

/// The maximum number of servers for which a route is looked up.
const SERVERS_MAX: usize = 16;

/// The source of the address that an agent advertises for its node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AddressSource {
    /// The address was set by the operator, or belongs to the member that embeds the agent. The
    /// agent never replaces it.
    Configured,
    /// The address is the source address of the host's route to the servers, and is updated when
    /// that changes.
    Detected {
        /// The configured servers, each as `HOST:PORT` or as a URL with a port.
        servers: Vec<String>,
    },
}

/// Caches the resolved server addresses, so that most observations need no DNS query.
#[derive(Default, Debug)]
pub(crate) struct NetworkObserver {
    names: Vec<String>,
    resolved: Vec<SocketAddr>,
    resolved_at: Option<Instant>,
}

impl NetworkObserver {
    /// Returns the host's current addresses, including the source addresses of its routes to
    /// `servers`. This call blocks.
    pub(crate) fn observe(&mut self, servers: Vec<String>) -> Result<HostAddresses, String> {
        let interval = if self.source_addresses().is_empty() {
            RESOLVE_INTERVAL_WITHOUT_ROUTE
        } else {
            RESOLVE_INTERVAL
        };
        if servers != self.names || self.resolved_at.is_none_or(|at| at.elapsed() >= interval) {
            let names = servers.iter().take(SERVERS_MAX);
            let resolved: Vec<SocketAddr> = names.filter_map(|it| host::resolve(it)).collect();
            // During a DNS outage, keep using the old addresses to determine the route.
            if !resolved.is_empty() {
                self.resolved = resolved;
            }
            self.names = servers;
            self.resolved_at = Some(Instant::now());
        }
        let interfaces = host::interfaces()?;
        Ok(HostAddresses {
            assigned: interfaces.iter().map(|it| it.address).collect(),
            towards_servers: self.source_addresses(),
            only_private: advertise_address(&interfaces).ok(),
        })
    }

    fn source_addresses(&self) -> Vec<IpAddr> {
        self.resolved.iter().filter_map(|it| host::source_address(*it)).collect()
    }
}
