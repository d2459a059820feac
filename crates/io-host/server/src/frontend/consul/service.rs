//! What a node's listeners for Consul's clients share.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::ConsulKeyspace;
use crate::auth::service::setup::KeyspaceSetup;
use crate::frontend::converters::Converters;
use agent_runtime::Runtime;
use config::ConsulSettings;
use std::sync::Arc;

/// Consul's side of a node.
#[derive(Debug)]
pub(in crate::frontend) struct ConsulService {
    pub(super) keyspace: ConsulKeyspace,
    pub(super) settings: Arc<ConsulSettings>,
    /// They convert large requests and replies.
    pub(super) converters: Converters,
    pub(super) setup: KeyspaceSetup,
    pub(super) agent: Arc<Runtime>,
    /// The name of the agent's node.
    pub(super) node: String,
    pub(super) servers_kept: Option<usize>,
}

impl ConsulService {
    pub(super) const fn dispatcher(&self) -> &Dispatcher {
        &self.keyspace.dispatcher
    }
}
