//! Starts and stops the components of a server in the right order.

use crate::auth::authenticator::Authenticator;
use crate::auth::authenticator::logins::Logins;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::dispatcher::exposure::OwnExposure;
use crate::auth::gate::Gate;
use crate::auth::probe::Probe;
use crate::auth::service::consul::ConsulKeyspace;
use crate::auth::users::root_password::RootPassword;
use crate::error::ServerError;
use crate::frontend;
use crate::frontend::dashboard::{Dashboard, keep_sampling};
use crate::frontend::{ClientListeners, Endpoint, LoneServer, ServeOptions};
use crate::lane::inbox::Inbox;
use crate::lane::inbox::turns::LaneEnd;
use crate::lane::item::InboxItem;
use crate::lane::node_view::NodeView;
use crate::lane::starter::Starter;
use crate::metrics::Metrics;
use crate::metrics::notes::DIVERGED;
use crate::os::clock;
use crate::os::low_priority::low_priority_runtime;
use crate::os::socket;
use crate::os::threads;
use crate::os::threads::{FatalErrorSender, Handle};
use crate::peer::admission::keep_rehearsing;
use crate::peer::question::Responder;
use crate::peer::tunnel::Tunnels;
use crate::peer::{LocalIdentity, NewPeers, PeerAcceptor, PeerConnections, PeerOptions, dial};
use crate::runtime::driver::{Driver, Waiters};
use crate::runtime::log_thread;
use crate::runtime::server_file::{FileFollower, ReadServers};
use crate::runtime::start_driver::{Next, Seeds, StartDriver, error_of};
use crate::runtime::work_thread::{self, Readers};
use crate::transport::certificates::{PeerTls, TlsContexts};
use crate::transport::listen;
use crate::transport::listen::{Bound, Listeners};
use agent_runtime::{Store, StoreError};
use base::limits::STATE_BYTES_MAX;
use base::memory::MemoryShares;
use base::{KeyspaceId, Time};
use config::ServerFile;
use config::{Listen, ServerConfig};
use data_dir::DirectoryError;
use data_dir::RealDisk;
use data_dir::origin_in;
use encryption::MasterKeys;
use futures_util::future::LocalBoxFuture;
use ingress::task;
use node::event::{Action, Event};
use node::lane::Lane;
use node::lane::boot::{BootOptions, Booted, Supported, Timing, boot};
use startup::{End, Return};
use std::io;
use std::mem::take;
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

/// How long in-flight requests may take to finish during shutdown.
const GRACE: Duration = Duration::from_secs(2);

/// How often a node retries confirming its membership.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(100);

/// Timeout for closing the sockets.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A running node with its threads and sockets.
///
/// Dropping the server stops it as abruptly as a crash, except that the current disk operation
/// finishes and the durable log position is stored.
///
/// Methods that query the lane return boxed futures, so that the request path is not compiled again
/// in the calling crate.
#[derive(Debug)]
pub struct Server {
    inbox: Arc<Inbox>,
    closing: watch::Sender<bool>,
    ready: watch::Receiver<bool>,
    left: watch::Receiver<bool>,
    ended: Mutex<mpsc::UnboundedReceiver<ServerError>>,
    /// `None` until the listeners have started.
    probe: Option<Probe>,
    agent: Option<Arc<agent_runtime::Runtime>>,
    starter: Arc<Starter>,
    /// The task that drives the startup state machine. `None` until the listeners have started.
    next: Mutex<Option<JoinHandle<Next>>>,
    /// The lane thread must be first, because the other threads exit when it drops their queues.
    threads: Vec<Handle>,
    services: Option<JoinHandle<()>>,
    runtime: Option<Runtime>,
    low_priority: Option<Runtime>,
}

/// State shared by the lane thread and the sockets.
#[derive(Clone, Debug)]
struct Shared {
    inbox: Arc<Inbox>,
    peers: Arc<PeerConnections>,
    node_view: Arc<NodeView>,
    authenticator: Arc<Authenticator>,
    metrics: Arc<Metrics>,
}

/// A node's startup state, which is kept across restarts of its lane.
#[derive(Clone, Debug)]
pub(super) struct Start {
    pub(super) starter: Arc<Starter>,
    pub(super) seeds: Option<Arc<dyn Seeds>>,
}

/// A lane that has been presented to the startup state machine, and the actions that both have
/// produced since.
struct ClearedLane {
    lane: Lane,
    out: Vec<Action>,
    start_actions: Vec<startup::StartAction>,
}

impl Server {
    /// Starts a node on its configured addresses, either from existing data or as an initial member
    /// of a new cluster. Use [`crate::run`] to also support joining a cluster.
    pub fn start(config: &ServerConfig) -> Result<Self, ServerError> {
        let listeners = Listeners::bind(config)?;
        Self::start_on(config, listeners)
    }

    /// Starts a node on sockets that are already bound.
    pub fn start_on(config: &ServerConfig, listeners: Listeners) -> Result<Self, ServerError> {
        let starter = Arc::new(Starter::new(config)?);
        if let Some(startup::StartAction::End(end)) = starter.machine().poll(clock::now()).pop() {
            return Err(error_of(end, &config.data_dir));
        }
        Self::start_by(Start { starter, seeds: None }, config, listeners)
    }

    pub(super) fn start_by(
        Start { starter, seeds }: Start,
        config: &ServerConfig,
        mut listeners: Listeners,
    ) -> Result<Self, ServerError> {
        let transport = TlsContexts::load(config)?;
        let record = data_dir::root_password_record(&config.data_dir);
        let root_password =
            config.root_password()?.map(|password| RootPassword { password, record });
        let (disk, booted, agent_files) = open(config, &starter)?;
        let Booted { lane, cluster, me, incarnation, peers, damaged, .. } = booted;
        let ClearedLane { lane, out, start_actions } = clear(lane, &starter, config)?;
        let inbox = Arc::new(Inbox::new());
        let node_view = Arc::new(NodeView::new(cluster, me, Arc::clone(&starter)));
        let identity = LocalIdentity { cluster, me, incarnation };
        let metrics = Arc::new(Metrics::new(me, config, transport.shown()));
        let agent = frontend::open_agent(config, &agent_files, &metrics.counted.agent)?;
        metrics.counted.damaged_checkpoints.inc_by(damaged.len() as u64);
        let silence = socket::peer_silence(config.election);
        let options = PeerOptions { silence, tls: transport.peer.clone() };
        let (mut connections, new_peers) =
            PeerConnections::new(identity, options, Vec::new(), &inbox, &metrics.counted);
        connections.starter = Some(Arc::clone(&starter));
        connections.replace(peers);
        let peers = Arc::new(connections);

        let authenticator = Authenticator::new(cluster, &config.token_kind)?
            .with_clocks(me, Arc::clone(&peers.clocks))
            .with_certificate_users(config.client_cert_auth);
        let authenticator = Arc::new(authenticator);
        let shared = Shared { inbox, peers, node_view, authenticator, metrics };
        let mut server = Self::start_threads(config, disk, lane, out, shared.clone())
            .map_err(ServerError::Threads)?;
        let Shared { inbox, peers, node_view, authenticator, metrics } = shared;

        let low_priority = low_priority_runtime().map_err(ServerError::Threads)?;
        let low_priority = server.low_priority.insert(low_priority).handle().clone();
        let logins = Logins::new(config.password_cost, low_priority.clone());
        let gate = Gate::new(config, authenticator, logins, &metrics)?;
        let mut dispatcher =
            Dispatcher::new(config, inbox, node_view, metrics, gate, server.closing.subscribe())
                .with_keys(config, agent_files);
        dispatcher.exposure =
            OwnExposure::new(config, &listeners, &transport, agent.as_ref()).into();
        dispatcher.peer_tls = transport.peer.clone().into();
        let options = ServeOptions {
            guard: Arc::new(config.completed_guard()),
            low_priority,
            keepalive: config.keepalive,
            root_password,
            trusted_proxies: config.trusted_proxies.as_slice().into(),
            zookeeper: config.zookeeper.settings.clone(),
            consul: config.consul.clone(),
            agent: agent.clone(),
        };

        let runtime = Builder::new_multi_thread().thread_name("sockets").enable_all().build();
        let runtime =
            server.runtime.insert(runtime.map_err(ServerError::Threads)?).handle().clone();
        let _inside = runtime.enter();
        transport.keep_fresh();
        let probe = Probe { dispatcher: dispatcher.clone(), keyspace: KeyspaceId::DEFAULT };
        spawn_monitors(config, &probe);
        let dashboard = Dashboard::new(config, probe.clone(), Arc::clone(&peers)).map(Arc::new);
        let driver =
            StartDriver::new(starter, transport.peer.clone(), seeds, Some(Arc::clone(&peers)));
        *server.next.get_mut() = Some(task::spawn(driver.run(start_actions)));
        let (tunnels, administrators) = Tunnels::new(Arc::clone(&peers), probe.clone());
        // Start the admin socket first, so that a command that has reached a client port can also
        // find the socket.
        frontend::serve_socket(config, &listeners, Arc::clone(&tunnels));
        // Serve peers before clients, because the cluster cannot serve clients without a leader.
        let clients = serve_peers(take(&mut listeners.peer), peers, new_peers, tunnels)
            .and_then(|()| client_listeners(listeners, config, &transport, dashboard))
            .map_err(ServerError::Threads)?;
        server.services =
            Some(task::spawn(frontend::serve(clients, administrators, dispatcher, options)));
        server.probe = Some(probe);
        server.agent = agent;
        Ok(server)
    }

    /// Starts the log, worker and lane threads, before any socket is served.
    fn start_threads(
        config: &ServerConfig,
        disk: RealDisk,
        lane: Lane,
        out: Vec<Action>,
        shared: Shared,
    ) -> io::Result<Self> {
        let Shared { inbox, peers, node_view, authenticator, metrics } = shared;
        let (ready, is_ready) = watch::channel(false);
        let (left, has_left) = watch::channel(false);
        let (fatal_errors, ended) = mpsc::unbounded_channel();
        let (work, work_thread) = work_thread::start(
            disk.new_handle(),
            inbox.clone(),
            metrics.clone(),
            fatal_errors.clone(),
        )?;
        let start_readers = |kind| work_thread::start_readers(kind, &disk, &inbox, &fatal_errors);
        let (reads, mut threads) = start_readers(Readers::Values)?;
        let (queries, query_threads) = start_readers(Readers::Queries)?;
        threads.extend(query_threads);
        let (log, log_thread) = log_thread::start(
            disk,
            Arc::clone(&inbox),
            Arc::clone(&metrics),
            fatal_errors.clone(),
        )?;
        let starter = Arc::clone(&node_view.starter);
        let driver = Driver {
            lane,
            log,
            work,
            reads,
            queries,
            peers,
            node_view,
            authenticator,
            metrics,
            ready,
            left,
            waiting: Waiters::new(config.slow_request),
            serves_dns: !config.consul.listen_dns.is_empty(),
            slow_apply: config.slow_apply,
            writing: 0,
            under_load_until: Time::ZERO,
            last_turn: Time::ZERO,
            viewed_at: Time::ZERO,
            viewed_index: None,
            out,
        };
        driver.on_encryption(&driver.lane.encryption());
        let end = LaneEnd::new(&inbox, driver);
        let lane_thread = start_lane(end, fatal_errors)?;
        threads.splice(..0, [lane_thread, log_thread, work_thread]);
        Ok(Self {
            inbox,
            closing: watch::Sender::new(false),
            ready: is_ready,
            left: has_left,
            ended: Mutex::new(ended),
            probe: None,
            agent: None,
            starter,
            next: Mutex::default(),
            threads,
            services: None,
            runtime: None,
            low_priority: None,
        })
    }

    /// Waits until every group on this node has a known leader. Returns false if the node stops
    /// first.
    pub async fn ready(&self) -> bool {
        self.ready.clone().wait_for(|ready| *ready).await.is_ok()
    }

    /// Returns a counter that increases while a node that is not ready yet copies data from its
    /// peers. It starts at zero.
    pub fn copy_progress(&self) -> u64 {
        let Some(probe) = &self.probe else { return 0 };
        let metrics = probe.dispatcher.metrics();
        metrics.counted.copy_steps.get() + metrics.counted.copied_entries.get()
    }

    /// Returns true if the node knows that its cluster already exists, and so is not waiting to
    /// bootstrap it.
    pub fn knows_of_cluster(&self) -> bool {
        let machine = self.starter.machine();
        let record = machine.record();
        record.state != startup::StartState::Bootstrapping || record.identity.is_some()
    }

    /// Waits until the node is ready, and then tracks changes to its `zoo.cfg`, if it has one.
    pub(super) fn follow_file<'a>(
        &'a self,
        config: &'a ServerConfig,
        read_servers: ReadServers,
    ) -> LocalBoxFuture<'a, Option<ServerError>> {
        Box::pin(async move {
            let follower =
                FileFollower::new(config, config.server_file.as_ref()?, self.probe.as_ref()?);
            self.ready().await.then_some(())?;
            Some(follower.run(origin_in(&config.data_dir)?.cluster, read_servers).await)
        })
    }

    /// Waits until the event loop responds to a status request, which needs neither a quorum nor
    /// the disk. Returns false if the node has stopped.
    pub fn responds(&self) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move {
            let Some(probe) = &self.probe else { return false };
            // Retry, because a full queue rejects the request. The queue only drains if the event
            // loop is running.
            while probe.node_status().await.is_err() {
                if *self.closing.borrow() {
                    return false;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            true
        })
    }

    /// Reloads the embedded agent's configuration files, if it has any. The agent logs the outcome.
    pub fn reload_agent(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(agent) = self.agent.as_ref().filter(|it| it.has_files()) {
                _ = agent.reload().await;
            }
        })
    }

    /// Waits until a Consul API client asks the node to leave. This only happens if the
    /// configuration allows it.
    pub async fn leave_requested(&self) {
        match &self.agent {
            Some(agent) => agent.stop_requested().await,
            None => std::future::pending().await,
        }
    }

    /// Removes this node from the cluster, provided that at least `kept` running servers remain. If
    /// the node is removed, [`crate::run`] ends before this future completes.
    pub fn leave(&self, kept: usize) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(probe) = &self.probe else { return };
            self.starter.machine().on_confirmed();
            match ConsulKeyspace::new(probe.dispatcher.clone()).leave(kept).await {
                Ok(_) => {
                    info!(kept, "not leaving the cluster, because too few servers would remain")
                }
                Err(reply) => {
                    warn!(why = %String::from_utf8_lossy(&reply.body), "failed to leave the cluster")
                }
            }
        })
    }

    /// Waits until the lane must stop, and returns the next step.
    pub(super) async fn next(&self) -> Result<Next, ServerError> {
        let task = self.next.lock().await.take().ok_or(ServerError::ThreadPanicked("starting"))?;
        let next = tokio::select! {
            error = self.ended() => return Err(error),
            next = task => next.map_err(|_| ServerError::ThreadPanicked("starting"))?,
        };
        if let (Next::End(End::Removed { .. }), Some(probe)) = (&next, &self.probe) {
            probe.dispatcher.node_view().is_removed.send_replace(true);
        }
        Ok(next)
    }

    /// Waits for a fatal error and returns it.
    pub async fn ended(&self) -> ServerError {
        self.ended.lock().await.recv().await.unwrap_or(ServerError::ThreadPanicked("lane"))
    }

    /// Shuts down gracefully: transfers leadership and drains requests. Blocks until the node has
    /// stopped.
    pub fn stop(mut self) {
        let _request =
            self.probe.as_ref().map(|it| it.dispatcher.node_view().stop_requests.subscribe());
        self.agent.iter().for_each(|it| it.close());
        self.inbox.push(InboxItem::Event(Event::Leave));
        if let Some(runtime) = &self.runtime {
            // The lane applies its own timeout. This fails if the lane has already stopped.
            let _ = runtime.block_on(self.left.clone().wait_for(|left| *left));
        }
        self.closing.send_replace(true);
        if let (Some(runtime), Some(services)) = (&self.runtime, self.services.take()) {
            // Clients that are still connected after the grace period are disconnected.
            let _ = runtime.block_on(async { tokio::time::timeout(GRACE, services).await });
        }
        self.starter.store();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.closing.send_replace(true);
        self.inbox.push(InboxItem::Stop);
        for handle in self.threads.drain(..) {
            // The thread's sentinel has already reported any panic.
            let _ = handle.join();
        }
        // The low-priority runtime goes first, since its tasks report to those of the other one.
        for runtime in self.low_priority.take().into_iter().chain(self.runtime.take()) {
            // Use a separate thread, because `drop` may run inside an async task.
            let close = move || runtime.shutdown_timeout(CLOSE_TIMEOUT);
            let _ = thread::spawn(close).join();
        }
    }
}

/// Presents a newly booted lane to the startup state machine. An ordinary member is cleared to
/// serve right here, so that it does not reject any early requests.
fn clear(
    mut lane: Lane,
    starter: &Starter,
    config: &ServerConfig,
) -> Result<ClearedLane, ServerError> {
    let unreadable = || DirectoryError::Io {
        path: config.data_dir.clone(),
        why: io::ErrorKind::InvalidData.into(),
    };
    let origin = origin_in(&config.data_dir).ok_or_else(unreadable)?;
    let mut out = Vec::new();
    let mut start_actions = Vec::new();
    starter.machine().on_booted(clock::now(), origin, &mut lane, &mut out);
    loop {
        let actions = starter.machine().poll(clock::now());
        if actions.is_empty() {
            return Ok(ClearedLane { lane, out, start_actions });
        }
        for action in actions {
            match action {
                startup::StartAction::Store(_) => {
                    let is_durable = starter.store();
                    starter.machine().on_stored(is_durable);
                }
                startup::StartAction::UpdateLane(it) => {
                    lane.step(clock::now(), Event::StartStatus(it.into()), &mut out)
                }
                other => start_actions.push(other),
            }
        }
    }
}

/// Waits until a quorum confirms that this node is a member, and then notifies the startup state
/// machine.
async fn confirm_membership(probe: Probe) {
    while !probe.is_confirmed().await {
        tokio::time::sleep(CONFIRM_INTERVAL).await;
    }
    probe.dispatcher.node_view().starter.machine().on_confirmed();
}

/// Opens the data directory and boots the node from it.
fn open(
    config: &ServerConfig,
    starter: &Starter,
) -> Result<(RealDisk, Booted, Store), ServerError> {
    let master_keys = config.master_keys()?;
    let agent_failure = |why: StoreError| ServerError::Agent(why.to_string());
    let agent_files = Store::open(config.data_dir.join(data_dir::AGENT), master_keys.clone());
    let agent_files = agent_files.map_err(agent_failure)?;
    let mut disk = RealDisk::open(&config.data_dir)?;
    master_keys.iter().try_for_each(|it| agent_files.seal_under(it)).map_err(agent_failure)?;

    super::takeover::begin(config)?;
    // Warn before loading the data, because loading may itself run out of memory.
    warn_of_little_memory(config);
    let known_peers = starter.machine().known_peers();
    let booted = boot(
        &mut disk,
        &BootOptions { known_peers, ..boot_options(config, master_keys) },
        clock::now(),
    );
    let booted = booted.map_err(|why| match why.loss() {
        Some(what) => ServerError::Damaged { path: config.data_dir.clone(), what },
        None => ServerError::Boot(why),
    })?;
    super::takeover::finish(&mut disk, config);
    // A full disk must not prevent the node from starting.
    if let Err(why) = data_dir::mark_initialized(&config.data_dir) {
        warn!(%why, "failed to create member/wal in the data directory");
    }
    info!(
        name = config.name, cluster = %booted.cluster, node = %booted.me,
        protocol = booted.protocol.name(),
        found = booted.report, "opened the data directory"
    );
    for why in &booted.damaged {
        warn!(why, "checkpoint is damaged; replace the disk");
    }
    if booted.lane.is_under_repair() {
        warn!(
            "this member lost part of its log; it cannot vote or count towards a quorum until \
             the log is repaired from peers"
        );
    }
    if booted.lane.has_diverged() {
        error!("{DIVERGED}");
    }
    Ok((disk, booted, agent_files))
}

fn warn_of_little_memory(config: &ServerConfig) {
    let quota = config.quota.map_or(STATE_BYTES_MAX, |quota| quota.min(STATE_BYTES_MAX));
    let needed_bytes = MemoryShares::limit_for(quota);
    if let Some(memory_bytes) = config.memory_limit.filter(|limit| *limit < needed_bytes) {
        warn!(
            memory_bytes,
            needed_bytes,
            data_bytes_max = MemoryShares::of(Some(memory_bytes)).data,
            "not enough memory for the configured quota; writes that add data will be rejected \
             before the quota is reached"
        );
    }
}

pub(super) fn boot_options(config: &ServerConfig, master_keys: Option<MasterKeys>) -> BootOptions {
    BootOptions {
        name: config.name.clone(),
        token: config.token.clone(),
        members: config.startup().initial_members,
        protocol: config.protocol,
        joining: config.joining.clone(),
        access: config.effective_access(),
        servers: config.server_file.as_ref().map(ServerFile::all).unwrap_or_default(),
        client_urls: config.published_urls(),
        supported: Supported::BUILD,
        may_migrate: config.may_migrate,
        timing: Timing { heartbeat: config.heartbeat, election: config.election },
        request_timeout: config.request_timeout + config.election * 2,
        quota: config.quota,
        memory: MemoryShares::of(config.memory_limit),
        keep_history: config.keep_history,
        keep_revisions: config.keep_revisions,
        listed_as: config.listed_as.clone(),
        known_peers: None,
        site: config.site.clone(),
        repair: node::lane::boot::ReplacementPolicy {
            expected_voters: config.expected_voters(),
            ..config.repair
        },
        segment_bytes: config.segment_bytes,
        checkpoint_bytes: config.checkpoint_bytes,
        reserve_bytes: base::limits::reserve_bytes(config.segment_bytes, config.checkpoint_bytes),
        held_bytes: base::limits::HELD_BYTES,
        backlog_bytes: base::limits::BACKLOG_BYTES,
        large_value_bytes: base::limits::LARGE_VALUE_BYTES,
        cache_bytes: config.cache_bytes.unwrap_or_else(|| {
            config.memory_limit.map_or(u64::MAX, |it| it / 16).min(base::limits::CACHE_BYTES)
        }),
        sweep_per_turn: base::limits::SWEEP_PER_TURN,
        work_per_turn: base::limits::WORK_PER_TURN,
        read_work_inline: base::limits::READ_WORK_INLINE,
        pending_bytes: base::limits::LOG_PENDING_BYTES_MAX,
        master_keys,
        seed: clock::random(),
        incarnation: clock::random(),
    }
}

fn start_lane(lane: LaneEnd, fatal_errors: FatalErrorSender) -> io::Result<Handle> {
    let end = fatal_errors.clone();
    threads::spawn("lane", fatal_errors, move || {
        if let Err(error) = lane.serve() {
            let _ = end.send(error);
        }
    })
}

/// Starts the tasks that monitor the node's load, certificates and membership.
fn spawn_monitors(config: &ServerConfig, probe: &Probe) {
    task::spawn(keep_sampling(probe.clone()));
    task::spawn(keep_rehearsing(probe.clone()));
    if config.policy.after_removal == Return::AtStart {
        task::spawn(confirm_membership(probe.clone()));
    }
}

/// Starts accepting peer connections and dialling peers.
fn serve_peers(
    listeners: Vec<Bound>,
    peers: Arc<PeerConnections>,
    new_peers: NewPeers,
    tunnels: Arc<Tunnels>,
) -> io::Result<()> {
    let probe = &tunnels.probe;
    let reporter = Arc::new(probe.clone());
    let starter = Arc::clone(&probe.dispatcher.node_view().starter);
    let joins = Responder {
        starter,
        tls: PeerTls::clone(&probe.dispatcher.peer_tls),
        probe: Some(probe.clone()),
    };
    let mut calls = PeerAcceptor::new(Arc::clone(&peers), Some((joins, reporter)));
    calls.tunnels = Some(tunnels);
    let calls = Arc::new(calls);
    for bound in listeners {
        let calls = Arc::clone(&calls);
        let (listener, listen) = bound.register()?;
        task::spawn(listen::accept(listener, move |connection, from| async move {
            calls.serve(connection, listen.secure, from).await
        }));
    }
    task::spawn(dial(peers, new_peers, clock::random()));
    Ok(())
}

/// Registers the client sockets, and pairs each with the APIs that it serves.
fn client_listeners(
    listeners: Listeners,
    config: &ServerConfig,
    transport: &TlsContexts,
    dashboard: Option<Arc<Dashboard>>,
) -> io::Result<ClientListeners> {
    let beside_grpc = config.has_gateway && listeners.http.is_empty();
    let mut endpoints = Vec::new();
    let has_consul = !config.consul.listen.is_empty();
    let https = transport.consul.clone().or_else(|| transport.client.clone());
    let probes = Endpoint { security: transport.metrics.clone(), ..Endpoint::PROBES };
    let clients = Endpoint {
        security: transport.client.clone(),
        serves_consul: has_consul,
        ..probes.clone()
    };
    let lone_server = Arc::new(LoneServer::new(config));
    for (all, kind) in [
        (
            listeners.client,
            Endpoint { serves_grpc: true, has_gateway: beside_grpc, ..clients.clone() },
        ),
        (listeners.http, Endpoint { has_gateway: config.has_gateway, ..clients.clone() }),
        (listeners.consul, Endpoint { is_agent_listener: true, security: https, ..clients }),
        (listeners.metrics, probes),
    ] {
        for bound in all {
            let (listener, Listen { secure, keyspace, .. }) = bound.register()?;
            let endpoint = Endpoint {
                security: kind.security.clone().filter(|_| secure),
                keyspace,
                serves_consul: kind.serves_consul && keyspace == KeyspaceId::DEFAULT,
                dashboard: dashboard.clone().filter(|_| kind.has_gateway),
                lone_server: kind.is_agent_listener.then(|| Arc::clone(&lone_server)),
                ..kind
            };
            endpoints.push((listener, endpoint));
        }
    }
    let mut ports = Vec::new();
    for (all, is_linearizable) in
        [(listeners.zookeeper, false), (listeners.zookeeper_linearizable, true)]
    {
        for bound in all {
            let (listener, listen) = bound.register()?;
            let security = transport.client.clone().filter(|_| listen.secure);
            ports.push((listener, frontend::zookeeper::Port { security, is_linearizable }));
        }
    }
    Ok(ClientListeners { http: endpoints, zookeeper: ports, dns: listeners.dns })
}
