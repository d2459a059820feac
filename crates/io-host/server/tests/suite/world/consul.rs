//! Nodes that serve the Consul API, and an HTTP/1 client for it.

use super::http1::{Reply, Sent, send};
use super::{LONG, World};
use serde_json::Value as Json;
use server::ServerConfig;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// A client for one node.
#[derive(Clone, Debug)]
pub(crate) struct Consul {
    pub(crate) address: SocketAddr,
    /// Extra header lines, each including its line terminator.
    pub(crate) headers: String,
}

impl World {
    /// Returns a cluster that serves the Consul API on its client ports. `adjust` can change each
    /// node's settings.
    pub(crate) fn with_consul(
        name: &str,
        count: usize,
        adjust: impl Fn(&mut ServerConfig),
    ) -> Self {
        let world = Self::built(
            name,
            count,
            |address, _| address,
            None,
            |config| {
                config.consul.listen = vec![SocketAddr::from(([127, 0, 0, 1], 0)).into()];
                config.consul.settings.session_ttl_min = Duration::from_millis(100);
                config.access.is_open = true;
                adjust(config);
            },
        );
        world.ready();
        world
    }

    pub(crate) fn consul(&self, node: usize) -> Consul {
        Consul {
            address: self.nodes[node].config.listen_client[0].address.tcp().unwrap(),
            headers: String::new(),
        }
    }
}

/// Waits until `holds` returns true.
#[track_caller]
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let until = Instant::now() + LONG;
    while !holds() {
        assert!(Instant::now() < until, "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

impl Consul {
    pub(crate) fn with(&self, name: &str, value: &str) -> Self {
        Self { headers: format!("{}{name}: {value}\r\n", self.headers), ..*self }
    }

    /// Sends a request. `path` is relative to `/v1/` unless it starts with a slash.
    pub(crate) fn send(&self, method: &str, path: &str, body: &str) -> Sent {
        let prefix = if path.starts_with('/') { "" } else { "/v1/" };
        send(self.address, &format!("{method} {prefix}{path}"), &self.headers, body)
    }

    pub(crate) fn call(&self, method: &str, path: &str, body: &str) -> Reply {
        self.send(method, path, body).respond()
    }

    /// Retries a call while the cluster has no leader, and returns the JSON response.
    #[track_caller]
    pub(crate) fn ok(&self, method: &str, path: &str, body: &str) -> Json {
        let mut response = None;
        eventually("there is a leader", || {
            response.insert(self.call(method, path, body)).header("x-consul-reason").is_none()
        });
        response.unwrap().json()
    }

    /// Returns the value of a metric without labels.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        let page = self.call("GET", "/metrics", "").body;
        page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
    }
}
