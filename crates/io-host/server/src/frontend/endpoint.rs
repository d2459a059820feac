//! Says what one listener for clients serves.

use super::consul::LoneServer;
use super::dashboard::Dashboard;
use base::KeyspaceId;
use std::sync::Arc;
use tls::Security;

/// The settings of one listening address.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The TLS settings; `None` for plain text.
    pub(crate) security: Option<Arc<Security>>,
    pub(crate) keyspace: KeyspaceId,
    /// Without these three it serves only health, metrics and versions.
    pub(crate) serves_grpc: bool,
    pub(crate) serves_consul: bool,
    pub(crate) has_gateway: bool,
    /// Whether it is only for Consul's clients, and so gives requests without a token the agent's default one.
    pub(crate) is_of_agent: bool,
    /// Only the listeners of that agent have it. Other agents must get the members from a server that knows them.
    pub(crate) lone_server: Option<Arc<LoneServer>>,
    /// Whether it is the administration socket.
    pub(crate) is_administrative: bool,
    /// It makes its calls through the gateway.
    pub(crate) dashboard: Option<Arc<Dashboard>>,
}

impl Endpoint {
    /// A metrics port without TLS. Every other listener serves more.
    pub(crate) const PROBES: Self = Self {
        security: None,
        keyspace: KeyspaceId::DEFAULT,
        serves_grpc: false,
        serves_consul: false,
        has_gateway: false,
        is_of_agent: false,
        lone_server: None,
        is_administrative: false,
        dashboard: None,
    };

    /// The administration socket.
    pub(super) fn socket() -> Self {
        Self { serves_grpc: true, serves_consul: true, is_administrative: true, ..Self::PROBES }
    }

    pub(super) const fn is_for_probes(&self) -> bool {
        !self.serves_grpc && !self.serves_consul && !self.has_gateway
    }
}
