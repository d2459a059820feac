//! Defines the configuration for the Consul API and DNS listeners.

use super::listen::Listen;
use api::consul::AclSetup;
pub use api::consul::Settings as ConsulSettings;
pub use consul::DefaultPolicy as AclDefaultPolicy;
pub use consul::Secret as AclSecret;
use std::net::SocketAddr;

/// The keyspace used by Consul clients. It is created on first use.
pub const CONSUL_KEYSPACE: &str = "consul";

/// The Consul API and DNS configuration of a node. Both are disabled by default.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ConsulConfig {
    /// The listeners for the HTTP API. Their `keyspace` field is ignored. If there is at least one
    /// listener, the client ports also serve `/v1/` and the node runs an embedded agent.
    pub listen: Vec<Listen>,
    /// The TLS settings for the HTTPS listeners, or `None` to use the client port's settings.
    pub tls: Option<tls::Options>,
    /// The addresses to listen on for DNS queries, over UDP and TCP.
    pub listen_dns: Vec<SocketAddr>,
    /// The secret of the ACL token used to authorize DNS queries, or `None` to use the agent's
    /// default token.
    pub dns_token: Option<String>,
    /// The configuration files for the embedded agent, if any.
    pub files: Option<agent_runtime::Files>,
    /// The management token used to bootstrap ACLs. The node serves only `/v1/status` until the
    /// bootstrap is complete.
    pub initial_management: Option<AclSecret>,
    /// The secrets of the ACL tokens that a new server presents when it requests to join a closed
    /// cluster.
    pub admission_tokens: Vec<String>,
    /// The number of other servers that must be running for `/v1/agent/leave` to remove this
    /// member. With fewer servers, the call only stops the node, by completing
    /// `Server::leave_requested`. If `None`, the call is rejected.
    pub servers_kept: Option<usize>,
    /// The settings shared by all Consul listeners.
    pub settings: ConsulSettings,
}

impl ConsulConfig {
    /// Returns the settings used to bootstrap ACLs.
    pub const fn acls(&self) -> AclSetup {
        AclSetup {
            default_policy: self.settings.acl_default_policy,
            initial_management: self.initial_management,
        }
    }
}
