//! The settings of the listeners for Consul's clients and for DNS.

use super::listen::Listen;
use api::consul::AclSetup;
pub use api::consul::Settings as ConsulSettings;
pub use consul::DefaultPolicy as AclDefaultPolicy;
pub use consul::Secret as AclSecret;
use std::net::SocketAddr;

/// The keyspace that Consul's clients use. The first of them creates it.
pub const CONSUL_KEYSPACE: &str = "consul";

/// Where and how a node serves Consul's clients. By default it does not.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ConsulConfig {
    /// Listeners for the HTTP API. Their `keyspace` is ignored.
    /// If there is one, the client ports serve `/v1/` too, and the node runs an agent.
    pub listen: Vec<Listen>,
    /// The TLS settings of the secure ones, unless they are those of the client port.
    pub tls: Option<tls::Options>,
    /// Addresses at which it answers DNS queries, over UDP and TCP.
    pub listen_dns: Vec<SocketAddr>,
    /// The secret of the token with which DNS queries are authorized; `None` is the agent's default token.
    pub dns_token: Option<String>,
    /// The configuration files of the node's agent, if it has any.
    pub files: Option<agent_runtime::Files>,
    /// The management token with which the node bootstraps ACLs, before it serves more than `/v1/status`.
    pub initial_management: Option<AclSecret>,
    /// The secrets of the tokens that a new server offers when it asks a closed cluster to admit it.
    pub admission_tokens: Vec<String>,
    /// `/v1/agent/leave` removes the member if so many others run, and otherwise ends the wait of `Server::leave_asked`. With
    /// `None` it is refused.
    pub servers_kept: Option<usize>,
    /// What all of them share.
    pub settings: ConsulSettings,
}

impl ConsulConfig {
    /// How the node bootstraps the ACLs.
    pub const fn acls(&self) -> AclSetup {
        AclSetup {
            default_policy: self.settings.acl_default_policy,
            initial_management: self.initial_management,
        }
    }
}
