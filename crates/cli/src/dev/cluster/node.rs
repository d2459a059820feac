//! Describes the configuration of a single node in a dev cluster.

use crate::args::transport;
use crate::failure::Failure;
use client::Transport;
use client::wire::Member;
use diagnosis::address::address_of;
use std::path::PathBuf;
use tls::Files;

/// Name of the client certificate, which both `dev` and the user connect with.
pub(crate) const CLIENT: &str = "root";

/// The additional ports of a node whose advertised ports are occupied by a relay. Using a second
/// loopback address instead would not be portable, because macOS only configures 127.0.0.1.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct RelayPorts {
    /// The port on which the node accepts client connections from its relay.
    pub(crate) client: u16,
    /// The port on which the node accepts peer connections from its relay.
    pub(crate) peer: u16,
    /// The port on which the relay is told to reload the faults.
    pub(crate) control: u16,
}

/// The name, ports and certificates of a node.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct DevNode {
    pub(crate) name: String,
    pub(crate) client_port: u16,
    pub(crate) peer_port: u16,
    /// The ZooKeeper client port, which bypasses the relay. `None` for nodes created by an older
    /// release.
    pub(crate) zookeeper_port: Option<u16>,
    /// The Consul HTTP port, which bypasses the relay. `None` for nodes created by an older
    /// release.
    pub(crate) consul_port: Option<u16>,
    /// The DNS port, which bypasses the relay. `None` for nodes created by an older release.
    pub(crate) dns_port: Option<u16>,
    /// `None` if the node has no relay. These ports are chosen each time the cluster starts.
    pub(crate) relay: Option<RelayPorts>,
    /// The certificate directory, or `None` if the node does not use TLS.
    #[serde(skip)]
    pub(crate) certificates: Option<PathBuf>,
}

impl DevNode {
    /// Returns the number in the node's name, such as 2 for `n2`.
    pub(crate) fn number(&self) -> Option<usize> {
        self.name.strip_prefix('n')?.parse().ok()
    }

    /// Returns the client address, such as `127.0.0.1:2379`.
    pub(crate) fn client(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
    }

    /// Returns the peer address, such as `127.0.0.1:2380`.
    pub(crate) fn peer(&self) -> String {
        format!("127.0.0.1:{}", self.peer_port)
    }

    /// Returns the ZooKeeper address, such as `127.0.0.1:2181`.
    pub(crate) fn zookeeper(&self) -> Option<String> {
        self.zookeeper_port.map(|port| format!("127.0.0.1:{port}"))
    }

    /// Returns the Consul address, such as `127.0.0.1:8500`.
    pub(crate) fn consul(&self) -> Option<String> {
        self.consul_port.map(|port| format!("127.0.0.1:{port}"))
    }

    /// Returns each of the node's ports with a description of its purpose.
    pub(crate) fn ports(&self) -> impl Iterator<Item = (u16, &'static str)> {
        let all = [
            (Some(self.client_port), "clients"),
            (Some(self.peer_port), "peers"),
            (self.zookeeper_port, "ZooKeeper clients"),
            (self.consul_port, "Consul clients"),
            (self.dns_port, "DNS"),
            (self.relay.map(|it| it.client), "relayed clients"),
            (self.relay.map(|it| it.peer), "relayed peers"),
            (self.relay.map(|it| it.control), "its relay"),
        ];
        all.into_iter().filter_map(|(port, purpose)| Some((port?, purpose)))
    }

    /// Returns the node's URL scheme.
    pub(crate) const fn scheme(&self) -> &'static str {
        if self.certificates.is_some() { "https" } else { "http" }
    }

    /// Returns the transport for connecting to this node as a client.
    pub(crate) fn transport(&self) -> Result<Transport, Failure> {
        let Some(dir) = &self.certificates else { return Ok(Transport::default()) };
        let own = Some(transport::pair_in(dir, CLIENT));
        let files = Files { own, authorities: Some(dir.join("ca.crt")), ..Files::default() };
        transport::from_files(files, true)
    }

    /// Returns true if `member` is this node's entry in the cluster membership.
    pub(crate) fn is(&self, member: &Member) -> bool {
        member.peer_urls.iter().any(|url| address_of(url) == self.peer())
    }
}
