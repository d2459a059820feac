//! State shared by a node's Consul listeners.

use super::driver::Evaluations;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::ConsulKeyspace;
use crate::auth::service::setup::KeyspaceSetup;
use crate::frontend::converters::Converters;
use agent_runtime::Runtime;
use config::ConsulSettings;
use std::sync::Arc;

/// The Consul API service of a node.
#[derive(Debug)]
pub(in crate::frontend) struct ConsulService {
    pub(super) keyspace: ConsulKeyspace,
    pub(super) settings: Arc<ConsulSettings>,
    /// Worker threads that convert large requests and replies.
    pub(super) converters: Converters,
    pub(super) evaluations: Evaluations,
    pub(super) setup: KeyspaceSetup,
    pub(super) agent: Arc<Runtime>,
    /// The agent's node name.
    pub(super) node: String,
    pub(super) servers_kept: Option<usize>,
}

impl ConsulService {
    pub(super) const fn dispatcher(&self) -> &Dispatcher {
        &self.keyspace.dispatcher
    }
}
