//! Manages a node's lifecycle. The node first runs without a lane, and then starts a lane for each
//! boot plan from its [`startup::Startup`] state machine.

use super::server::{Server, Start};
use super::server_file::ReadServers;
use super::start_driver::{Next, Seeds, StartDriver, error_of};
use crate::error::ServerError;
use crate::frontend::LoneServer;
use crate::frontend::zookeeper::respond_without_lane;
use crate::lane::starter::Starter;
use crate::os::clock;
use crate::peer::question::Responder;
use crate::transport::certificates::TlsContexts;
use crate::transport::listen::{self, Bound, Listeners};
use config::ServerConfig;
use config::raise_file_limit;
use data_dir::DirectoryError;
use data_dir::record::quarantine;
use futures_util::future::{BoxFuture, LocalBoxFuture, join_all};
use ingress::evict::EvictOldest;
use ingress::task;
use startup::{BootPlan, End, QUERY_TIMEOUT, StartAction};
use std::future::pending;
use std::sync::Arc;
use tls::{Security, Stream};
use tokio::time::timeout;
use tracing::{info, warn};

/// Maximum number of concurrent connections before the lane has started.
const EARLY_CONNECTIONS_MAX: usize = 256;

/// Runs a node until `supervise` returns, and then shuts it down gracefully: transfers leadership,
/// stops accepting connections, drains requests and finishes the last disk operation.
///
/// `supervise` is called once for each run of a lane, and with `None` while the node is looking for
/// its cluster. `read_servers` reads the current server lines from `zoo.cfg`. Call [`crate::check`]
/// first.
pub async fn run(
    mut config: ServerConfig,
    seeds: Option<Arc<dyn Seeds>>,
    read_servers: ReadServers,
    mut supervise: impl AsyncFnMut(Option<&Server>),
) -> Result<(), ServerError> {
    raise_file_limit();
    loop {
        let start = Start { starter: Starter::new(&config)?.into(), seeds: seeds.clone() };
        let mut next = tokio::select! {
            biased;
            next = boxed_search(&config, &start) => next?,
            () = supervise(None) => return Ok(()),
        };
        let end = loop {
            match next {
                Next::Boot(plan) => follow(plan, &mut config),
                Next::End(end) => break end,
            }
            let Some(after) = run_lane(&config, &start, read_servers, &mut supervise).await? else {
                return Ok(());
            };
            next = after;
            // Reload the keys on the next boot, because they may have been rotated.
            config.loaded_keys = None;
        };
        let (End::Removed { returns }, Some(path)) = (&end, config.removed_dir.clone()) else {
            return Err(error_of(end, &config.data_dir));
        };
        info!(directory = %path.display(), "this member was removed from its cluster; moving its data to a separate directory");
        quarantine(&config.data_dir, &path).map_err(|why| DirectoryError::Io { path, why })?;
        if !returns {
            return Ok(());
        }
    }
}

/// Boxes [`search`]. The body of an `async fn` is compiled in the crate that polls it, so the box
/// keeps this future and everything that it awaits in this crate.
fn boxed_search<'a>(
    config: &'a ServerConfig,
    start: &'a Start,
) -> LocalBoxFuture<'a, Result<Next, ServerError>> {
    Box::pin(search(config, start))
}

/// Sends and serves startup queries on the peer port until the node has decided how to boot.
async fn search(config: &ServerConfig, start: &Start) -> Result<Next, ServerError> {
    let actions = start.starter.machine().poll(clock::now());
    let TlsContexts { peer: tls, client: client_tls, consul: https, .. } =
        TlsContexts::load(config)?;
    let driver =
        StartDriver::new(Arc::clone(&start.starter), tls.clone(), start.seeds.clone(), None);
    if let Some(StartAction::Boot(_) | StartAction::End(_)) = actions.last() {
        return Ok(driver.run(actions).await);
    }
    if let Some(directory) = config.former_member() {
        warn!(
            directory = %directory.display(),
            "this server was removed from its cluster and is waiting to be added again; to use \
             it in another cluster, delete this directory"
        );
    }
    // The remaining ports are bound only to check that they are free. Keeping them open would leave
    // clients waiting for nothing.
    let Listeners { peer: sockets, mut zookeeper, consul, .. } = Listeners::bind(config)?;
    // A removed server keeps responding to `ruok`. An orchestrator would otherwise restart it, and
    // may only re-add it once the check passes.
    if config.former_member().is_none() {
        zookeeper.clear();
    }
    let settings = Arc::new(config.zookeeper.settings.clone());
    let words = move |stream| async move { respond_without_lane(stream, &settings).await };
    let mut listeners = respond_to_probes(zookeeper, client_tls.as_ref(), words)?;
    let lone = Arc::new(LoneServer::new(config));
    let members = move |stream| async move { lone.serve(stream).await };
    listeners.extend(respond_to_probes(consul, https.or(client_tls).as_ref(), members)?);
    let responder = &Arc::new(Responder { starter: Arc::clone(&start.starter), tls, probe: None });
    let connections = &Arc::new(EvictOldest::new(EARLY_CONNECTIONS_MAX));
    for bound in sockets {
        let (listener, listen) = bound.register().map_err(ServerError::Threads)?;
        let responder = Arc::clone(responder);
        let connections = Arc::clone(connections);
        listeners.push(listen::accept(listener, move |socket, from| async move {
            let response = responder.serve_early(socket, listen.secure, from);
            connections.run(from.ip(), timeout(QUERY_TIMEOUT, response)).await
        }));
    }
    tokio::select! {
        next = driver.run(actions) => Ok(next),
        never = async { join_all(listeners).await; pending().await } => never,
    }
}

/// Returns futures that accept connections and pass each one to `serve`, until they are dropped.
fn respond_to_probes<F: Future<Output = Option<()>> + Send + 'static>(
    sockets: Vec<Bound>,
    security: Option<&Arc<Security>>,
    serve: impl FnOnce(Stream) -> F + Clone + Send + 'static,
) -> Result<Vec<BoxFuture<'static, ()>>, ServerError> {
    let connections = Arc::new(EvictOldest::new(EARLY_CONNECTIONS_MAX));
    let mut listeners = Vec::new();
    for bound in sockets {
        let (listener, listen) = bound.register().map_err(ServerError::Threads)?;
        let security = security.filter(|_| listen.secure).cloned();
        let serve = serve.clone();
        let connections = Arc::clone(&connections);
        listeners.push(listen::accept(listener, move |socket, from| async move {
            let response =
                async { serve(tls::accept(security.as_deref(), socket).await.ok()?).await };
            connections.run(from.ip(), timeout(QUERY_TIMEOUT, response)).await
        }));
    }
    Ok(listeners)
}

/// Applies a boot plan to the configuration from which the lane boots.
fn follow(plan: BootPlan, config: &mut ServerConfig) {
    match plan {
        BootPlan::AsConfigured => {}
        BootPlan::At(url) => {
            info!(url, "adopting the peer URL that another server has configured for this member");
            config.set_peer_url(url);
        }
        BootPlan::Bootstrap { members, listed_as } => {
            config.initial_cluster = members;
            config.listed_as = Some(listed_as);
        }
        BootPlan::Join { joining, token } => {
            info!(member = %joining.me, cluster = %joining.cluster, "joined the cluster");
            config.joining = Some(joining);
            if let Some(token) = token {
                config.token = token;
            }
        }
    }
}

/// Runs one lane until it stops. Returns the next step, or `None` if `supervise` returned.
async fn run_lane(
    config: &ServerConfig,
    start: &Start,
    read_servers: ReadServers,
    supervise: &mut impl AsyncFnMut(Option<&Server>),
) -> Result<Option<Next>, ServerError> {
    let copy = config.clone();
    let start = start.clone();
    let starting = task::blocking(move || Server::start_by(start, &copy, Listeners::bind(&copy)?));
    let server = starting.await.ok_or(ServerError::ThreadPanicked("starting"))??;
    let outcome = tokio::select! {
        () = supervise(Some(&server)) => Ok(None),
        next = server.next() => next.map(Some),
        Some(error) = server.follow_file(config, read_servers) => Err(error),
    };
    task::blocking(move || server.stop()).await.ok_or(ServerError::ThreadPanicked("stopping"))?;
    outcome
}
