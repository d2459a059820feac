//! Serves Consul clients.
//!
//! `http` implements the API under `/v1/`, and `driver` performs the I/O for each call, with
//! `shared_reads` for identical blocking queries. `embedded` hosts the node's agent, and `dns`
//! serves DNS queries. `service` holds their shared state. `lone` serves requests before the node
//! has joined a cluster.

mod dns;
mod driver;
mod embedded;
mod http;
mod lone;
mod service;
mod shared_reads;

use super::converters::{self, Converters};
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::{ConsulKeyspace, setup};
use crate::transport::listen::DnsSockets;
use crate::transport::slots::ConnectionSlots;
use agent_runtime::Runtime;
use config::ConsulConfig;
pub(crate) use embedded::open_agent;
use futures_util::FutureExt;
pub(crate) use lone::LoneServer;
pub(super) use service::ConsulService;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// Starts the background tasks. Returns the HTTP API service, if this node serves it.
pub(super) fn start(
    tasks: &mut JoinSet<()>,
    sockets: Vec<DnsSockets>,
    config: ConsulConfig,
    agent: Option<Arc<Runtime>>,
    dispatcher: &Dispatcher,
    slots: &ConnectionSlots,
    low_priority: &Handle,
) -> Option<Arc<ConsulService>> {
    let workers = || converters::workers(low_priority);
    dns::serve(tasks, sockets, &config, agent.clone(), dispatcher, slots, workers);
    let agent = agent?;
    let service = Arc::new(ConsulService {
        keyspace: ConsulKeyspace::new(dispatcher.clone()),
        settings: config.settings.into(),
        servers_kept: config.servers_kept,
        converters: Converters::new(low_priority, &dispatcher.metrics().counted),
        setup: setup(dispatcher),
        evaluations: Default::default(),
        node: agent.inspect(|it| it.node().name.clone()),
        agent,
    });
    let listed = Arc::clone(&service);
    tasks.spawn(async move { listed.setup.keep_members_listed(|| true).await }.boxed());
    let host = Arc::clone(&service);
    tasks.spawn(async move { host.run_agent().await }.boxed());
    Some(service)
}
