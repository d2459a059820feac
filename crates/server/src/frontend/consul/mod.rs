//! Serves Consul's clients. `http` is the API below `/v1/`, and `driver` performs the steps of its calls; `checks` runs health checks,
//! and `dns` answers queries. `service` has what they share.

mod checks;
mod dns;
mod driver;
mod http;
mod service;

use crate::auth::dispatcher::Dispatcher;
use crate::config::ConsulConfig;
use crate::os::watch_runtime::Workers;
use crate::transport::listen::DnsSockets;
use crate::transport::slots::ConnectionSlots;
pub(super) use service::ConsulService;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::thread::available_parallelism;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// The threads for large replies of the HTTP API, and as many for each transport of DNS. Each may be building one of the largest size.
const WORKERS_MAX: usize = 4;

/// Starts what runs in the background. Returns the HTTP API, if the node serves it.
pub(super) fn start(
    tasks: &mut JoinSet<()>,
    sockets: Vec<DnsSockets>,
    config: ConsulConfig,
    dispatcher: &Dispatcher,
    slots: &ConnectionSlots,
    low_priority: &Handle,
) -> Option<Arc<ConsulService>> {
    let cores = available_parallelism().map_or(1, NonZeroUsize::get);
    let workers = || Workers::new(low_priority.clone(), cores.min(WORKERS_MAX));
    dns::serve(tasks, sockets, &config, dispatcher, slots, workers);
    if config.listen.is_empty() {
        return None;
    }

    let service = Arc::new(ConsulService::new(config, dispatcher, workers()));
    let listed = Arc::clone(&service);
    tasks.spawn(async move { listed.setup.keep_members_listed(|| true).await });
    tasks.spawn(checks::run(Arc::clone(&service)));
    Some(service)
}
