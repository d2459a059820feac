//! Runs a proxy in front of a test cluster.

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

use super::World;
use super::http1::{Reply, send};
use proxy::{Config, Proxy};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;
use tonic::transport::{Channel, Endpoint};

/// The address of a proxy, which runs until its runtime is dropped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Front(pub(crate) SocketAddr);

impl World {
    /// Returns the configuration of a proxy that only knows the first node.
    pub(crate) fn proxy_config(&self) -> Config {
        Config::new(self.nodes[0].config.advertise_client_urls.clone())
    }

    pub(crate) fn proxy(&self, config: &Config) -> Front {
        self.run(async { Front::start(config, TcpListener::bind("127.0.0.1:0").await.unwrap()) })
    }
}

impl Front {
    pub(crate) fn start(config: &Config, listener: TcpListener) -> Self {
        let address = listener.local_addr().unwrap();
        tokio::spawn(Proxy::new(config, listener).unwrap().serve(Box::pin(std::future::pending())));
        Self(address)
    }

    /// Opens a new connection to the proxy.
    pub(crate) async fn channel(self) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.0)).unwrap().connect().await.unwrap()
    }

    pub(crate) async fn page(self, path: &str) -> Reply {
        let sent = send(self.0, &format!("GET {path}"), "", "");
        spawn_blocking(|| sent.respond()).await.unwrap()
    }

    /// Returns the values of a metric, one per label set.
    pub(crate) async fn metric(self, name: &str) -> Vec<u64> {
        let page = self.page("/metrics").await.body;
        let name = format!("trimaran_proxy_{name}");
        let lines = page.lines().filter(|line| line.split([' ', '{']).next() == Some(&name));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
    }

    pub(crate) async fn until(self, name: &str, holds: impl Fn(&[u64]) -> bool) {
        while !holds(&self.metric(name).await) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}
