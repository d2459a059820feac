//! Serves Consul's clients. `http` is the API below `/v1/`, and `driver` performs the steps of its calls; `checks` runs health checks,
//! and `dns` answers queries. `service` has what they share.

mod checks;
mod dns;
mod driver;
mod http;
mod service;

use crate::auth::dispatcher::Dispatcher;
use crate::config::ConsulConfig;
use crate::transport::budget::share::Budgets;
use crate::transport::listen::DnsSockets;
use crate::transport::slots::ConnectionSlots;
pub(super) use service::ConsulService;
use std::sync::Arc;
use tokio::task::JoinSet;

/// Starts what runs in the background. Returns the HTTP API, if the node serves it.
pub(super) fn start(
    tasks: &mut JoinSet<()>,
    sockets: Vec<DnsSockets>,
    config: ConsulConfig,
    dispatcher: &Dispatcher,
    slots: &ConnectionSlots,
    budgets: &Arc<Budgets>,
) -> Option<Arc<ConsulService>> {
    dns::serve(tasks, sockets, &config, dispatcher, slots);
    if config.listen.is_empty() {
        return None;
    }
    let service = Arc::new(ConsulService::new(config, dispatcher, Arc::clone(budgets)));
    let listed = Arc::clone(&service);
    tasks.spawn(async move { listed.setup.keep_members_listed(|| true).await });
    tasks.spawn(checks::run(Arc::clone(&service)));
    Some(service)
}
