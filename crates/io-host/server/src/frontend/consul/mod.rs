//! Serves Consul's clients. `http` is the API below `/v1/`, and `driver` performs the steps of its calls; `embedded` is the node's agent,
//! and `dns` answers queries. `service` has what they share.

mod dns;
mod driver;
mod embedded;
mod http;
mod service;

use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::{ConsulKeyspace, setup};
use crate::transport::listen::DnsSockets;
use crate::transport::slots::ConnectionSlots;
use agent_runtime::Runtime;
use config::ConsulConfig;
pub(crate) use embedded::open_agent;
use futures_util::FutureExt;
use ingress::task::Workers;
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
    agent: Option<Arc<Runtime>>,
    dispatcher: &Dispatcher,
    slots: &ConnectionSlots,
    low_priority: &Handle,
) -> Option<Arc<ConsulService>> {
    let cores = available_parallelism().map_or(1, NonZeroUsize::get);
    let workers = || Workers::new(low_priority.clone(), cores.min(WORKERS_MAX));
    dns::serve(tasks, sockets, &config, agent.clone(), dispatcher, slots, workers);
    let agent = agent?;
    let service = Arc::new(ConsulService {
        keyspace: ConsulKeyspace::new(dispatcher.clone()),
        settings: config.settings.into(),
        servers_kept: config.servers_kept,
        converters: workers(),
        setup: setup(dispatcher),
        node: agent.inspect(|it| it.node().name.clone()),
        agent,
    });
    let listed = Arc::clone(&service);
    tasks.spawn(async move { listed.setup.keep_members_listed(|| true).await }.boxed());
    let host = Arc::clone(&service);
    tasks.spawn(async move { host.run_agent().await }.boxed());
    Some(service)
}
