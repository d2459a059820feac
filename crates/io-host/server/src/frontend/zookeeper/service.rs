//! State shared by all ZooKeeper client connections.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::setup::KeyspaceSetup;
use crate::frontend::converters::Converters;
use crate::transport::budget::budgets::Budgets;
use crate::transport::slots::ConnectionSlots;
use api::zookeeper::Settings;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Service {
    pub(super) dispatcher: Dispatcher,
    pub(super) settings: Arc<Settings>,
    pub(super) slots: ConnectionSlots,
    pub(super) budgets: Arc<Budgets>,
    pub(super) converters: Converters,
    pub(super) setup: KeyspaceSetup,
}
