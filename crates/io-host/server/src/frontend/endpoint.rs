//! Describes which APIs a client listener serves.

use super::consul::LoneServer;
use super::dashboard::Dashboard;
use base::KeyspaceId;
use std::sync::Arc;
use tls::Security;

/// The settings of one listen address.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The TLS settings, or `None` for plaintext.
    pub(crate) security: Option<Arc<Security>>,
    pub(crate) keyspace: KeyspaceId,
    /// If this flag and the next two are all false, the listener only serves health checks, metrics
    /// and version information.
    pub(crate) serves_grpc: bool,
    pub(crate) serves_consul: bool,
    pub(crate) has_gateway: bool,
    /// True if the listener is dedicated to Consul clients. Requests without a token then use the
    /// agent's default token.
    pub(crate) is_agent_listener: bool,
    /// Only set on the embedded agent's listeners. Other agents must get the member list from a
    /// server that has joined the cluster.
    pub(crate) lone_server: Option<Arc<LoneServer>>,
    /// True for the admin socket.
    pub(crate) is_administrative: bool,
    /// The dashboard, which makes its calls through the gateway.
    pub(crate) dashboard: Option<Arc<Dashboard>>,
}

impl Endpoint {
    /// A metrics port without TLS. This is the minimal endpoint that all others extend.
    pub(crate) const PROBES: Self = Self {
        security: None,
        keyspace: KeyspaceId::DEFAULT,
        serves_grpc: false,
        serves_consul: false,
        has_gateway: false,
        is_agent_listener: false,
        lone_server: None,
        is_administrative: false,
        dashboard: None,
    };

    /// Returns the endpoint for the admin socket.
    pub(super) fn socket() -> Self {
        Self { serves_grpc: true, serves_consul: true, is_administrative: true, ..Self::PROBES }
    }

    pub(super) const fn is_for_probes(&self) -> bool {
        !self.serves_grpc && !self.serves_consul && !self.has_gateway
    }
}
