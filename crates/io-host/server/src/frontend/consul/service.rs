//! What a node's listeners for Consul's clients share.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::{ConsulKeyspace, setup};
use crate::auth::service::setup::KeyspaceSetup;
use crate::config::{ConsulConfig, ConsulSettings};
use agent_runtime::Runtime;
use ingress::task::Workers;
use std::sync::Arc;

/// Consul's side of a node.
#[derive(Debug)]
pub(in crate::frontend) struct ConsulService {
    pub(super) keyspace: ConsulKeyspace,
    pub(super) settings: Arc<ConsulSettings>,
    /// They convert large requests and replies.
    pub(super) converters: Workers,
    pub(super) setup: KeyspaceSetup,
    pub(super) agent: Arc<Runtime>,
    /// The name of the agent's node.
    pub(super) node: String,
    pub(super) servers_kept: Option<usize>,
}

impl ConsulService {
    pub(super) fn new(
        config: ConsulConfig,
        agent: Arc<Runtime>,
        dispatcher: &Dispatcher,
        converters: Workers,
    ) -> Self {
        Self {
            keyspace: ConsulKeyspace::new(dispatcher.clone()),
            settings: config.settings.into(),
            servers_kept: config.servers_kept,
            converters,
            setup: setup(dispatcher),
            node: agent.inspect(|it| it.node().name.clone()),
            agent,
        }
    }

    pub(super) const fn dispatcher(&self) -> &Dispatcher {
        &self.keyspace.dispatcher
    }
}
