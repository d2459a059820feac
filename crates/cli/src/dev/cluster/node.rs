//! Describes the configuration of one node of a dev cluster.

use crate::args::transport;
use crate::failure::Failure;
use client::Transport;
use client::wire::Member;
use diagnosis::address::address_of;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use tls::Files;

/// The name of the client certificate, for `dev` and for its user.
pub(crate) const CLIENT: &str = "root";

/// Where a node listens if a relay has its ports at 127.0.0.1.
pub(crate) const BEHIND_RELAY: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The name, ports and certificates of a node.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct DevNode {
    pub(crate) name: String,
    pub(crate) client_port: u16,
    pub(crate) peer_port: u16,
    /// The port for ZooKeeper's clients, which no relay serves. Nodes that an older version planned have none.
    pub(crate) zookeeper_port: Option<u16>,
    /// The port for Consul's clients; the same holds for it.
    pub(crate) consul_port: Option<u16>,
    /// The port for DNS queries; the same holds for it.
    pub(crate) dns_port: Option<u16>,
    /// The directory of the certificates, if it uses TLS.
    #[serde(skip)]
    pub(crate) certificates: Option<PathBuf>,
}

impl DevNode {
    /// The number in its name.
    pub(crate) fn number(&self) -> Option<usize> {
        self.name.strip_prefix('n')?.parse().ok()
    }

    /// `127.0.0.1:2379`.
    pub(crate) fn client(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
    }

    /// `127.0.0.1:2380`.
    pub(crate) fn peer(&self) -> String {
        format!("127.0.0.1:{}", self.peer_port)
    }

    /// `127.0.0.1:2181`.
    pub(crate) fn zookeeper(&self) -> Option<String> {
        self.zookeeper_port.map(|port| format!("127.0.0.1:{port}"))
    }

    /// `127.0.0.1:8500`.
    pub(crate) fn consul(&self) -> Option<String> {
        self.consul_port.map(|port| format!("127.0.0.1:{port}"))
    }

    /// Its ports, each with its purpose.
    pub(crate) fn ports(&self) -> impl Iterator<Item = (u16, &'static str)> {
        let all = [
            (Some(self.client_port), "clients"),
            (Some(self.peer_port), "peers"),
            (self.zookeeper_port, "ZooKeeper's clients"),
            (self.consul_port, "Consul's clients"),
            (self.dns_port, "DNS"),
        ];
        all.into_iter().filter_map(|(port, purpose)| Some((port?, purpose)))
    }

    /// The scheme of its URLs.
    pub(crate) const fn scheme(&self) -> &'static str {
        if self.certificates.is_some() { "https" } else { "http" }
    }

    /// The transport for a client of this node.
    pub(crate) fn transport(&self) -> Result<Transport, Failure> {
        let Some(dir) = &self.certificates else { return Ok(Transport::default()) };
        let own = Some(transport::pair_in(dir, CLIENT));
        let files = Files { own, authorities: Some(dir.join("ca.crt")), ..Files::default() };
        transport::from_files(files, true)
    }

    /// Whether this member of the cluster is the node.
    pub(crate) fn is(&self, member: &Member) -> bool {
        member.peer_urls.iter().any(|url| address_of(url) == self.peer())
    }
}
