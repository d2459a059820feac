//! State shared by a node's Consul listeners.

use super::shared_reads::SharedReads;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::ConsulKeyspace;
use crate::auth::service::setup::KeyspaceSetup;
use crate::frontend::converters::Converters;
use agent_runtime::Runtime;
use api::consul::Evaluation;
use config::ConsulSettings;
use node::event::{Caller, RequestError};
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

/// The reads of blocking queries that are in progress.
pub(super) type Evaluations = SharedReads<EvaluationKey, Result<Evaluation, RequestError>>;

/// Everything that the result of a blocking query's read depends on, apart from the state. Two
/// tokens never share a result, even if their permissions are currently the same.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EvaluationKey {
    pub(super) caller: Caller,
    pub(super) secret: Option<String>,
    /// The encoded read and consistency level.
    pub(super) read: Vec<u8>,
    pub(super) rendering: String,
}

// The key contains a token's secret.
impl std::fmt::Debug for EvaluationKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("EvaluationKey")
    }
}
