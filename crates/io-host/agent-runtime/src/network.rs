//! Observes the host's addresses and its routes to the servers. The `agent` crate decides what follows from them.

use agent::HostAddresses;
use agent_config::{advertise_address, host};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// How long resolved server names are reused while there is a route to a server, and while there is none.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(300);
const RESOLVE_INTERVAL_WITHOUT_ROUTE: Duration = Duration::from_secs(5);

/// The number of servers to which a route is looked up.
const SERVERS_MAX: usize = 16;

/// Where the address of an agent's node comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AddressSource {
    /// The operator has set it, or it is that of the member that embeds the agent. The agent never replaces it.
    Configured,
    /// It is the address from which the host reaches the servers, and follows the host.
    Detected {
        /// The configured servers, each as `HOST:PORT` or as a URL with a port.
        servers: Vec<String>,
    },
}

/// Remembers the addresses of the servers, so that an observation normally needs no DNS query.
#[derive(Default, Debug)]
pub(crate) struct NetworkObserver {
    names: Vec<String>,
    resolved: Vec<SocketAddr>,
    resolved_at: Option<Instant>,
}

impl NetworkObserver {
    /// Returns the host's current addresses, with its routes to `servers`. It blocks.
    pub(crate) fn observe(&mut self, servers: Vec<String>) -> Result<HostAddresses, String> {
        let interval = if self.source_addresses().is_empty() {
            RESOLVE_INTERVAL_WITHOUT_ROUTE
        } else {
            RESOLVE_INTERVAL
        };
        if servers != self.names || self.resolved_at.is_none_or(|at| at.elapsed() >= interval) {
            let names = servers.iter().take(SERVERS_MAX);
            let resolved: Vec<SocketAddr> = names.filter_map(|it| host::resolve(it)).collect();
            // During a DNS outage, the old addresses still show the route.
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
