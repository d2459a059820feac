//! Drives the agent state machine, and serves the requests addressed to the agent.

use crate::clock::{Clock, wall_ms};
use crate::files::{Files, change_of};
use crate::metrics::Metrics;
use crate::network::{AddressSource, NetworkObserver};
use crate::probe_thread::ProbeThread;
use crate::store::{Learned, Store};
use agent::{
    AddressTracker, Agent, AttemptId, Call, CallError, CallId, Caller, Change, Contact,
    HostAddresses, Outcome, Output, Owner, Ticket,
};
use agent_config::{Config, host};
use api::consul::{LocalView, Reply, node_at};
use consul::{Node, Permit, Response, Uuid};
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, BoxFuture, abortable};
use futures_util::stream::{FuturesUnordered, StreamExt};
use ingress::task;
use model::{RequestError, Unavailable};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OwnedMutexGuard, Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

/// How long a request waits for its change to reach the catalog. The change is applied locally
/// either way.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a session creation waits for the agent's first heartbeat to be accepted.
const ENROLLMENT_TIMEOUT: Duration = Duration::from_secs(7);
/// How often the node's address is checked against the host's addresses.
const ADDRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The timeouts for heartbeats and for all other calls.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// The interval at which the background task saves the check statuses, and the minimum delay
/// between saves. A status change or TTL renewal triggers an earlier save.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
const SAVE_PAUSE: Duration = Duration::from_millis(250);
/// The maximum number of views rendered concurrently. They run on separate threads, because a
/// filter can take a second and must not delay heartbeats.
const RENDERINGS_MAX: usize = 2;

#[derive(Debug)]
struct LastSave {
    /// The value of `status_changes` when the save started.
    changes: u64,
    was_empty: bool,
    has_failed: bool,
}

/// The transport for the agent's calls to the servers.
pub trait Servers: Send + Sync {
    /// Makes a call with the permissions of `owner`. The runtime enforces the timeout.
    fn call(&self, owner: Owner, call: Call) -> BoxFuture<'_, Result<Response, CallError>>;
}

/// The parameters for starting an agent.
#[derive(Debug)]
pub struct Setup {
    /// The agent's node. Its metadata is taken from the configuration.
    pub node: Node,
    /// Whether the node's address is fixed or detected automatically.
    pub address_source: AddressSource,
    /// The storage for the definitions that clients register.
    pub store: Store,
    /// The agent's configuration files, if any.
    pub files: Option<Files>,
    /// The open file limit of the process.
    pub files_max: u64,
    /// The metrics that the agent updates.
    pub metrics: Metrics,
}

/// A running agent.
#[derive(Debug)]
pub struct Runtime {
    agent: Mutex<Agent>,
    address_source: AddressSource,
    clock: Clock,
    store: Store,
    learned: Mutex<Learned>,
    files: Files,
    has_files: bool,
    /// The configuration at startup. A reload cannot enable or disable script checks.
    config: Config,
    metrics: Metrics,
    /// Held from when a change is planned until it is installed.
    changing: Arc<tokio::sync::Mutex<()>>,
    probes: ProbeThread,
    renderings: Arc<Semaphore>,
    /// Notified when the agent needs to be polled, and when its statuses need to be saved,
    /// respectively.
    woken: Notify,
    has_new_status: Notify,
    /// The number of status changes made by clients. Only incremented while `agent` is locked.
    status_changes: AtomicU64,
    /// Locked while the statuses are being saved.
    last_save: Arc<tokio::sync::Mutex<LastSave>>,
    stop_requested: Notify,
    progress: watch::Sender<Progress>,
    installed: watch::Sender<()>,
    is_cut_off: watch::Sender<bool>,
}

/// The agent's progress, which requests can wait on.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Progress {
    settled: Ticket,
    has_contact: bool,
    has_enrolled: bool,
    /// Whether the servers accepted or rejected the last heartbeat, as opposed to not responding.
    has_verdict: bool,
}

/// A completed call or check attempt.
enum Done {
    Call(CallId, Result<Response, CallError>),
    /// The outcome is `None` if the attempt was cancelled.
    Attempt(AttemptId, Option<Outcome>),
}

fn stopped<T>(_: T) -> Reply {
    Reply::error(500, "The agent is shutting down")
}

impl Runtime {
    /// Loads the configuration and the saved state. This call blocks.
    ///
    /// # Errors
    /// Returns a message that identifies the file and the problem.
    pub fn open(setup: Setup) -> Result<Arc<Self>, String> {
        let Setup { node, address_source, store, files, files_max, metrics } = setup;
        let has_files = files.is_some();
        let files = files.unwrap_or_default();
        let config = files.load()?;

        store.quarantine_wiped_files();
        let saved = store.load_registry().map_err(|why| why.to_string())?;
        let found = store.load_learned().map_err(|why| why.to_string())?;
        let learned = found.clone().persistent(&config);
        if learned != found
            && let Err(why) = store.save_learned(&learned)
        {
            warn!(%why, "failed to remove the saved tokens");
        }
        let clock = Clock::start();
        let mut agent =
            files.agent(&config, node, read_boot_id(), saved, files_max, clock.now())?;
        let statuses = store.load_statuses();
        let last_save = LastSave { changes: 0, was_empty: statuses.is_empty(), has_failed: false };
        agent.restore_statuses(statuses, clock.now(), wall_ms());
        Ok(Arc::new(Self {
            agent: Mutex::new(agent),
            address_source,
            clock,
            store,
            learned: Mutex::new(learned),
            files,
            has_files,
            config,
            metrics,
            changing: Arc::default(),
            probes: ProbeThread::default(),
            renderings: Arc::new(Semaphore::new(RENDERINGS_MAX)),
            woken: Notify::new(),
            has_new_status: Notify::new(),
            status_changes: AtomicU64::new(0),
            last_save: Arc::new(last_save.into()),
            stop_requested: Notify::new(),
            progress: watch::Sender::default(),
            installed: watch::Sender::default(),
            is_cut_off: watch::Sender::default(),
        }))
    }

    /// Signals the process that hosts the agent to shut down.
    pub fn request_stop(&self) {
        self.stop_requested.notify_one();
    }

    /// Waits for [`Self::request_stop`].
    pub async fn stop_requested(&self) {
        self.stop_requested.notified().await;
    }

    /// Calls `look` with read access to the agent.
    pub fn inspect<T>(&self, look: impl FnOnce(&Agent) -> T) -> T {
        look(&self.agent.lock())
    }

    /// Modifies the agent, and wakes the driver to poll it.
    fn alter<T>(&self, change: impl FnOnce(&mut Agent) -> T) -> T {
        let result = change(&mut self.agent.lock());
        self.woken.notify_one();
        result
    }

    /// Returns true if the agent was started with configuration files.
    #[must_use]
    pub const fn has_files(&self) -> bool {
        self.has_files
    }

    /// Returns the configuration that the agent was started with.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Calls `look` with read access to the state learned at run time.
    pub fn learned<T>(&self, look: impl FnOnce(&Learned) -> T) -> T {
        look(&self.learned.lock())
    }

    /// Updates the state learned at run time, and saves its persistent part.
    ///
    /// # Errors
    /// Returns an error if the state cannot be saved, in which case nothing is changed.
    pub async fn learn(self: &Arc<Self>, change: impl FnOnce(&mut Learned)) -> Result<(), String> {
        let changing = Arc::clone(&self.changing).lock_owned().await;
        let old = self.learned(Learned::clone);
        let mut new = old.clone();
        change(&mut new);
        let runtime = Arc::clone(self);
        // This runs to completion even if the request is cancelled, so that the file and the
        // in-memory state stay in sync.
        let install = move || {
            let persistent = new.clone().persistent(&runtime.config);
            if persistent != old.persistent(&runtime.config) {
                runtime.store.save_learned(&persistent).map_err(|why| why.to_string())?;
            }
            *runtime.learned.lock() = new;
            drop(changing);
            Ok(())
        };
        spawn_blocking(install).await.map_err(|why| why.to_string())?
    }

    /// Returns the secret of the default token for an agent embedded in a server. A token set
    /// through the API takes precedence over the one configured at startup. Returns an empty string
    /// if there is none.
    #[must_use]
    pub fn default_token(&self) -> String {
        let set = self.learned(|it| it.default_token.clone());
        match &self.config.acl.tokens.default {
            Some(token) if set.is_empty() => token.secret().to_owned(),
            _ => set,
        }
    }

    /// Changes the node's address, along with its ID and tagged addresses.
    pub fn move_to(&self, node: Node) {
        self.alter(|agent| agent.set_node(Node { meta: agent.node().meta.clone(), ..node }));
    }

    /// See [`Agent::retry_now`].
    pub fn retry_now(&self) {
        self.alter(Agent::retry_now);
    }

    /// Runs the checks and communicates with the servers. Dropping the future cancels all running
    /// attempts.
    pub fn run<'a>(self: &'a Arc<Self>, servers: &'a dyn Servers) -> BoxFuture<'a, Infallible> {
        // Boxed so that the future is compiled once, rather than separately for the server and the
        // agent.
        Box::pin(async {
            tokio::select! {
                never = self.drive(servers) => never,
                never = self.keep_statuses() => never,
                never = self.follow_addresses() => never,
            }
        })
    }

    async fn drive(self: &Arc<Self>, servers: &dyn Servers) -> Infallible {
        let mut running: FuturesUnordered<BoxFuture<'_, Done>> = FuturesUnordered::new();
        let mut attempts: HashMap<AttemptId, AbortHandle> = HashMap::new();
        loop {
            let (outputs, deadline) = self.poll(attempts.len());
            for output in outputs {
                match output {
                    Output::Call { id, owner, call } => {
                        let result = within_limit(servers, owner, call);
                        running.push(result.map(move |it| Done::Call(id, it)).boxed());
                    }
                    Output::Probe { attempt, owner, probe } => {
                        let (run, handle) = abortable(self.probes.run(*probe, owner.number()));
                        attempts.insert(attempt, handle);
                        running.push(run.map(move |it| Done::Attempt(attempt, it.ok())).boxed());
                    }
                    Output::Cancel(attempt) => {
                        attempts.remove(&attempt).iter().for_each(AbortHandle::abort)
                    }
                    Output::Reap => drop(task::spawn(Arc::clone(self).reap())),
                    Output::StatusChanged => self.has_new_status.notify_one(),
                    Output::Contact(contact) => log_contact(&contact),
                    Output::Rejected { service, why } => {
                        warn!(
                            service,
                            why, "the servers rejected a service or its checks; retrying"
                        )
                    }
                }
            }
            tokio::select! {
                Some(done) = running.next() => match done {
                    Done::Call(id, result) => self.agent.lock().on_result(id, result, self.clock.now()),
                    Done::Attempt(attempt, outcome) => {
                        attempts.remove(&attempt);
                        outcome.into_iter().for_each(|it| self.agent.lock().on_outcome(attempt, it, self.clock.now()));
                    }
                },
                () = self.woken.notified() => {}
                () = sleep(deadline) => {}
            }
        }
    }

    /// Polls the agent. Returns its outputs and the time until the next poll.
    fn poll(&self, attempts: usize) -> (Vec<Output>, Duration) {
        let mut agent = self.agent.lock();
        let outputs = agent.poll(self.clock.now());
        self.metrics.update(&agent, attempts);
        let progress = Progress {
            settled: agent.settled(),
            has_contact: *agent.contact() != Contact::Unknown,
            has_enrolled: agent.has_enrolled(),
            has_verdict: matches!(
                agent.contact(),
                Contact::Alive | Contact::Lost(CallError::Denied(_) | CallError::Rejected(_))
            ),
        };
        self.progress.send_if_modified(|it| std::mem::replace(it, progress) != progress);
        let is_cut_off = agent.is_cut_off(self.clock.now());
        self.is_cut_off.send_if_modified(|it| std::mem::replace(it, is_cut_off) != is_cut_off);
        (outputs, agent.deadline().map_or(SAVE_INTERVAL, |it| self.clock.until(it)))
    }

    async fn follow_addresses(&self) -> Infallible {
        let mut observer = NetworkObserver::default();
        let mut tracker = AddressTracker::default();
        let mut has_warned = false;
        loop {
            let servers = self.servers_to_route_to();
            let observed = spawn_blocking(move || (observer.observe(servers), observer)).await;
            let addresses;
            (addresses, observer) =
                observed.unwrap_or_else(|why| (Err(why.to_string()), NetworkObserver::default()));
            match addresses {
                Ok(addresses) => self.on_addresses(&mut tracker, &addresses),
                Err(why) if !has_warned => {
                    warn!(
                        why,
                        "failed to read the host's addresses; address changes will not be \
                         detected"
                    );
                    has_warned = true;
                }
                Err(_) => {}
            }
            sleep(ADDRESS_INTERVAL).await;
        }
    }

    /// Returns the servers whose routes determine the detected address. These are the configured
    /// servers or, if there are none, those from `consul join`.
    fn servers_to_route_to(&self) -> Vec<String> {
        match &self.address_source {
            AddressSource::Configured => Vec::new(),
            AddressSource::Detected { servers } if servers.is_empty() => {
                self.learned(|it| it.join.clone())
            }
            AddressSource::Detected { servers } => servers.clone(),
        }
    }

    fn on_addresses(&self, tracker: &mut AddressTracker, addresses: &HostAddresses) {
        let node = self.inspect(|it| it.node().clone());
        let is_in_contact = self.inspect(|it| *it.contact() == Contact::Alive);
        if self.address_source != AddressSource::Configured
            && let Ok(old) = node.address.parse()
            && let Some(new) = tracker.observe(old, addresses, is_in_contact)
        {
            info!(%old, %new, "host address changed; advertising the new address");
            self.move_to(Node { id: node.id, ..node_at(&node.name, &new.to_string()) });
        }
        self.alter(|agent| agent.on_interfaces(&addresses.assigned, self.clock.now()));
    }

    async fn keep_statuses(&self) -> Infallible {
        loop {
            _ = timeout(SAVE_INTERVAL, self.has_new_status.notified()).await;
            self.save_statuses(u64::MAX).await;
            sleep(SAVE_PAUSE).await;
        }
    }

    /// Saves the statuses, unless an earlier save already covers the first `changes` changes. This
    /// lets concurrent updates share one write. Pass `u64::MAX` to force a save.
    async fn save_statuses(&self, changes: u64) {
        let mut last = Arc::clone(&self.last_save).lock_owned().await;
        if last.changes >= changes {
            return;
        }
        last.changes = self.status_changes.load(Ordering::Acquire);
        let statuses = self.agent.lock().statuses(self.clock.now(), wall_ms());
        if std::mem::replace(&mut last.was_empty, statuses.is_empty()) && statuses.is_empty() {
            return;
        }
        let store = self.store.clone();
        // The closure owns the lock, so a cancelled request cannot release it during the write.
        let save = move || {
            let failure = store.save_statuses(statuses).err();
            if let Some(why) = failure.as_ref().filter(|_| !last.has_failed) {
                warn!(%why, "failed to save check statuses; they will be reset if the agent restarts");
            }
            last.has_failed = failure.is_some();
        };
        _ = spawn_blocking(save).await;
    }

    /// Stops the probes, and saves the statuses for the next start. This call blocks.
    pub fn close(&self) {
        self.probes.stop();
        let statuses = self.agent.lock().statuses(self.clock.now(), wall_ms());
        if !statuses.is_empty() {
            _ = self.store.save_statuses(statuses);
        }
    }

    /// Removes the node from the catalog, and stops all further communication with the servers.
    ///
    /// # Errors
    /// Returns an error if the servers did not confirm the removal.
    pub async fn leave(&self, servers: &dyn Servers) -> Result<(), CallError> {
        within_limit(servers, Owner::Agent, self.alter(Agent::leave)).await.map(drop)
    }

    /// Waits until [`Agent::is_cut_off`] is true, and returns the error reply for requests that
    /// require a leader (see [`api::consul::needs_leader`]).
    pub async fn cut_off(&self) -> Reply {
        _ = self.is_cut_off.subscribe().wait_for(|it| *it).await;
        RequestError::from(Unavailable::NoLeader).into()
    }

    /// Waits briefly for the result of the first heartbeat.
    pub async fn first_contact(&self) {
        self.wait_for(|it| it.has_contact).await;
    }

    /// Waits until the servers list this agent as a member or reject it, or until a heartbeat would
    /// have timed out.
    pub async fn wait_for_verdict(&self) {
        let mut progress = self.progress.subscribe();
        _ = timeout(HEARTBEAT_TIMEOUT, progress.wait_for(|it| it.has_verdict)).await;
    }

    /// Waits until the host may create sessions. See [`Agent::has_enrolled`].
    ///
    /// # Errors
    /// Returns the error reply for the request if the servers do not accept a heartbeat in time.
    pub async fn wait_for_enrollment(&self) -> Result<(), Reply> {
        // The keyspace may have just been created for this request, so retry the heartbeat now.
        if self.inspect(|it| *it.contact() == Contact::Lost(CallError::NoKeyspace)) {
            self.retry_now();
        }
        let mut progress = self.progress.subscribe();
        if timeout(ENROLLMENT_TIMEOUT, progress.wait_for(|it| it.has_enrolled)).await.is_ok() {
            return Ok(());
        }
        Err(match self.inspect(|it| it.contact().clone()) {
            Contact::Lost(CallError::Denied(why) | CallError::Rejected(why)) => Reply::error(
                500,
                format!(
                    "Failed to create the session, because the servers rejected this agent: \
                     {why}"
                ),
            ),
            _ => RequestError::from(Unavailable::NoLeader).into(),
        })
    }

    async fn wait_for(&self, holds: impl FnMut(&Progress) -> bool) {
        _ = timeout(SETTLE_TIMEOUT, self.progress.subscribe().wait_for(holds)).await;
    }

    /// Saves and applies a change. The change has normally reached the catalog by the time this
    /// returns.
    pub async fn change(self: &Arc<Self>, change: Change, caller: Caller) -> Reply {
        let turn = Arc::clone(&self.changing).lock_owned().await;
        // Spawn a task, so that a client disconnect cannot leave a change saved but not installed.
        let applied = task::spawn(Arc::clone(self).apply(change, caller, turn));
        match applied.await.map_err(stopped).flatten() {
            Ok(ticket) => self.wait_for(|it| it.settled >= ticket).map(|()| Reply::done()).await,
            Err(reply) => reply,
        }
    }

    async fn reap(self: Arc<Self>) {
        self.change(Change::Reap, Caller::default()).await;
    }

    /// Saves and installs a change. A registration is rejected if it cannot be saved, but other
    /// changes, such as taking a service out of use, still take effect.
    async fn apply(
        self: Arc<Self>,
        change: Change,
        caller: Caller,
        _turn: OwnedMutexGuard<()>,
    ) -> Result<Ticket, Reply> {
        let registry = self.agent.lock().plan(&change, &caller, self.clock.now())?;
        let store = self.store.clone();
        let save = move || (store.save_registry(&registry), registry);
        let (saved, registry) = spawn_blocking(save).await.map_err(stopped)?;
        let is_registration = matches!(change, Change::Register(_));
        if let Err(why) = &saved {
            warn!(%why, "failed to save the agent's services and checks");
            if is_registration {
                return Err(Reply::error(
                    507,
                    "The agent cannot write to its data directory; nothing was registered",
                ));
            }
        }
        let ticket = self.alter(|agent| agent.install(registry, self.clock.now()));
        self.installed.send_replace(());
        // Save the statuses now. Otherwise, after a crash, a new check could inherit the status of
        // a removed check with the same ID.
        _ = timeout(SETTLE_TIMEOUT, self.save_statuses(u64::MAX)).await;
        // Definitions from configuration files are never saved, so the failure does not affect
        // them.
        match saved {
            Err(_) if !matches!(change, Change::Files(_)) => Err(Reply::error(
                507,
                "The agent cannot write to its data directory; the change was applied, but will \
                 be lost when the agent restarts",
            )),
            _ => Ok(ticket),
        }
    }

    /// Applies a client's update to a TTL check. A status change is normally saved before the reply
    /// is sent, and a plain renewal shortly afterwards.
    pub async fn update(&self, id: &str, outcome: Outcome, permit: &Permit) -> Reply {
        let update = |agent: &mut Agent| {
            let old = agent.status(id);
            let updated = agent.update(id, outcome, permit, self.clock.now());
            self.status_changes.fetch_add((agent.status(id) != old).into(), Ordering::Release);
            updated
        };
        let ticket = match self.alter(update) {
            Ok(ticket) => ticket,
            Err(why) => return why.into(),
        };
        self.has_new_status.notify_one();
        let saved = self.save_statuses(self.status_changes.load(Ordering::Acquire));
        _ = tokio::join!(timeout(SETTLE_TIMEOUT, saved), self.wait_for(|it| it.settled >= ticket));
        Reply::done()
    }

    /// Renders a view of the services and checks. For a blocking query, waits for them to change
    /// first.
    ///
    /// # Errors
    /// Returns any error from `current_permit`. It is called again after each wait, because the
    /// caller may have lost its permissions in the meantime.
    pub async fn view<F: Future<Output = Result<Permit, Reply>>>(
        self: &Arc<Self>,
        view: LocalView,
        current_permit: impl Fn() -> F,
    ) -> Result<Reply, Reply> {
        let begun = Instant::now();
        let mut installed = self.installed.subscribe();
        let view = Arc::new(view);
        loop {
            let reply = self.render(Arc::clone(&view), current_permit().await?).await;
            let Some(wait) = view.wait_after(&reply) else { return Ok(reply) };
            if timeout_at(begun + wait, installed.changed()).await.is_err() {
                return Ok(reply);
            }
        }
    }

    async fn render(self: &Arc<Self>, view: Arc<LocalView>, permit: Permit) -> Reply {
        let runtime = Arc::clone(self);
        let turn = Arc::clone(&self.renderings).acquire_owned().await;
        let render = move || {
            // Hold the permit here, because rendering continues even if the request is cancelled.
            let _turn = turn;
            let seen = runtime.agent.lock().view(&permit, &view.wanted);
            (view.render)(&seen)
        };

        spawn_blocking(render).await.unwrap_or_else(stopped)
    }

    /// Reloads the configuration, and applies its services, checks and node metadata.
    ///
    /// # Errors
    /// Returns a message that identifies the file and the problem. The previous definitions stay in
    /// effect.
    pub async fn reload(self: &Arc<Self>) -> Result<Config, String> {
        let result = self.load_again().await;
        match &result {
            Ok(config) => {
                if config.notices != self.config.notices {
                    config.notices.log();
                }
                let stale = self.config.needs_restart(config).join(", ");
                if !stale.is_empty() {
                    warn!(
                        settings = stale,
                        "some changed settings require a restart to take effect"
                    );
                }
                info!(services = config.services.len(), "reloaded the agent configuration");
            }
            Err(why) => warn!(
                why,
                "failed to reload the agent configuration; keeping the previous configuration"
            ),
        }
        result
    }

    async fn load_again(self: &Arc<Self>) -> Result<Config, String> {
        let files = self.files.clone();
        let _turn = self.renderings.acquire().await;
        let config =
            spawn_blocking(move || files.load()).await.map_err(|why| why.to_string())??;
        let change = change_of(&config, self.files.allows_scripts(&self.config))?;
        let reply = self.change(change, Caller::default()).await;
        if reply != Reply::done() {
            return Err(String::from_utf8_lossy(&reply.body).into_owned());
        }
        self.alter(|agent| {
            agent.set_node(Node { meta: config.node_meta.clone(), ..agent.node().clone() })
        });
        Ok(config)
    }
}

fn read_boot_id() -> Option<Uuid> {
    let why = match host::boot_id() {
        Ok(text) => match Uuid::parse(&text) {
            Some(id) => return Some(id),
            None => "not a valid UUID".to_owned(),
        },
        Err(why) => why.to_string(),
    };
    warn!(
        why,
        "failed to read the boot ID; a quick reboot will not invalidate this host's sessions"
    );
    None
}

async fn within_limit(
    servers: &dyn Servers,
    owner: Owner,
    call: Call,
) -> Result<Response, CallError> {
    let limit =
        if matches!(call, Call::Heartbeat { .. }) { HEARTBEAT_TIMEOUT } else { CALL_TIMEOUT };
    let result = timeout(limit, servers.call(owner, call)).await;
    result.unwrap_or_else(|_| {
        Err(CallError::Unavailable("timed out waiting for a response from the servers".into()))
    })
}

fn log_contact(contact: &Contact) {
    match contact {
        Contact::Alive => info!("the servers accepted the agent's heartbeat"),
        // This is normal for an agent embedded in a server until a client creates the keyspace.
        Contact::Lost(CallError::NoKeyspace) => {}
        Contact::Lost(why) => {
            warn!(why = why.text(), "agent heartbeat failed; retrying")
        }
        Contact::Unknown => {}
    }
}
