//! Drives an agent, and serves the requests that are for it.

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

/// How long a request waits for its change to be in the catalog. The agent has the change in any case.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the creation of a session waits for the agent's first heartbeat to be accepted.
const ENROLLMENT_TIMEOUT: Duration = Duration::from_secs(7);
/// How often the host's addresses are compared with that of the node.
const ADDRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The time limits of a heartbeat and of other calls.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// The background task saves the statuses at this interval. After a change or a renewal it saves sooner, with this pause between saves.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
const SAVE_PAUSE: Duration = Duration::from_millis(250);
/// Views are rendered on other threads, so many at a time: a filter can take a second, and heartbeats must not wait for it.
const RENDERINGS_MAX: usize = 2;

#[derive(Debug)]
struct LastSave {
    /// The value of `status_changes` when the save began.
    changes: u64,
    was_empty: bool,
    has_failed: bool,
}

/// The way to the servers.
pub trait Servers: Send + Sync {
    /// Makes a call with the rights of `owner`. The runtime limits its time.
    fn call(&self, owner: Owner, call: Call) -> BoxFuture<'_, Result<Response, CallError>>;
}

/// How an agent starts.
#[derive(Debug)]
pub struct Setup {
    /// Its node. The configuration adds the metadata.
    pub node: Node,
    /// Whether the address of that node follows the host.
    pub address_source: AddressSource,
    /// Where it keeps what clients have registered.
    pub store: Store,
    /// Its configuration.
    pub files: Option<Files>,
    /// How many files the process may have open.
    pub files_max: u64,
    /// Where it reports its figures.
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
    /// That of the start. A reload does not change whether scripts may run.
    config: Config,
    metrics: Metrics,
    /// Held from the plan of a change until it is installed.
    changing: Arc<tokio::sync::Mutex<()>>,
    probes: ProbeThread,
    renderings: Arc<Semaphore>,
    /// Notified when the agent must be polled, and when its statuses should be saved.
    woken: Notify,
    has_new_status: Notify,
    /// How often clients have changed a status. It rises only while `agent` is locked.
    status_changes: AtomicU64,
    /// Locked while the statuses are saved.
    last_save: Arc<tokio::sync::Mutex<LastSave>>,
    stop_asked: Notify,
    progress: watch::Sender<Progress>,
    installed: watch::Sender<()>,
    is_cut_off: watch::Sender<bool>,
}

/// What requests wait for.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Progress {
    settled: Ticket,
    has_contact: bool,
    has_enrolled: bool,
}

/// A call or an attempt has ended.
enum Done {
    Call(CallId, Result<Response, CallError>),
    /// `None` if it was cancelled.
    Attempt(AttemptId, Option<Outcome>),
}

fn stopped<T>(_: T) -> Reply {
    Reply::error(500, "The agent is stopping")
}

impl Runtime {
    /// Reads the configuration and what was saved. It blocks.
    ///
    /// # Errors
    /// What is wrong with which file.
    pub fn open(setup: Setup) -> Result<Arc<Self>, String> {
        let Setup { node, address_source, store, files, files_max, metrics } = setup;
        let has_files = files.is_some();
        let files = files.unwrap_or_default();
        let config = files.load()?;

        store.set_aside_emptied();
        let saved = store.load_registry().map_err(|why| why.to_string())?;
        let found = store.load_learned().map_err(|why| why.to_string())?;
        let learned = found.clone().persistent(&config);
        if learned != found
            && let Err(why) = store.save_learned(&learned)
        {
            warn!(%why, "cannot remove the saved tokens");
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
            stop_asked: Notify::new(),
            progress: watch::Sender::default(),
            installed: watch::Sender::default(),
            is_cut_off: watch::Sender::default(),
        }))
    }

    /// Asks the process that holds the agent to stop.
    pub fn ask_to_stop(&self) {
        self.stop_asked.notify_one();
    }

    /// Waits for [`Self::ask_to_stop`].
    pub async fn stop_asked(&self) {
        self.stop_asked.notified().await;
    }

    /// Looks at the agent.
    pub fn inspect<T>(&self, look: impl FnOnce(&Agent) -> T) -> T {
        look(&self.agent.lock())
    }

    /// Changes the agent, and lets it act on that.
    fn alter<T>(&self, change: impl FnOnce(&mut Agent) -> T) -> T {
        let result = change(&mut self.agent.lock());
        self.woken.notify_one();
        result
    }

    /// Whether it was given a configuration.
    #[must_use]
    pub const fn has_files(&self) -> bool {
        self.has_files
    }

    /// The configuration with which it has started.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Looks at what it has learned.
    pub fn learned<T>(&self, look: impl FnOnce(&Learned) -> T) -> T {
        look(&self.learned.lock())
    }

    /// Changes what it has learned, and saves the part that outlasts a restart.
    ///
    /// # Errors
    /// It cannot be saved, and nothing has changed.
    pub async fn learn(self: &Arc<Self>, change: impl FnOnce(&mut Learned)) -> Result<(), String> {
        let changing = Arc::clone(&self.changing).lock_owned().await;
        let old = self.learned(Learned::clone);
        let mut new = old.clone();
        change(&mut new);
        let runtime = Arc::clone(self);
        // It is not cancelled with the request, so the file and the memory stay equal.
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

    /// The secret of the default token of a server's agent: the one that was set through the API, or else that of the
    /// configuration at the start. Empty if there is none.
    #[must_use]
    pub fn default_token(&self) -> String {
        let set = self.learned(|it| it.default_token.clone());
        match &self.config.acl.tokens.default {
            Some(token) if set.is_empty() => token.secret().to_owned(),
            _ => set,
        }
    }

    /// Changes the address of its node, and with it the id and the tagged addresses.
    pub fn move_to(&self, node: Node) {
        self.alter(|agent| agent.set_node(Node { meta: agent.node().meta.clone(), ..node }));
    }

    /// See [`Agent::hurry`].
    pub fn hurry(&self) {
        self.alter(Agent::hurry);
    }

    /// Runs the checks and talks to the servers. Dropping the future ends the attempts that are under way.
    pub fn run<'a>(self: &'a Arc<Self>, servers: &'a dyn Servers) -> BoxFuture<'a, Infallible> {
        // Boxed, so that it is compiled once, and not for the server and the agent each.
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
                    Output::Refused { service, why } => {
                        warn!(service, why, "the servers refuse a service or its checks; retrying")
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

    /// Returns what to do, and the time until the next poll.
    fn poll(&self, attempts: usize) -> (Vec<Output>, Duration) {
        let mut agent = self.agent.lock();
        let outputs = agent.poll(self.clock.now());
        self.metrics.update(&agent, attempts);
        let progress = Progress {
            settled: agent.settled(),
            has_contact: *agent.contact() != Contact::Unknown,
            has_enrolled: agent.has_enrolled(),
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
                    warn!(why, "cannot read the host's addresses; a change will go unnoticed");
                    has_warned = true;
                }
                Err(_) => {}
            }
            sleep(ADDRESS_INTERVAL).await;
        }
    }

    /// The servers whose routes determine a detected address: the configured ones, or else those of `consul join`.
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
            info!(%old, %new, "the host's address has changed; advertising the new one");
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

    /// Saves the statuses, unless an earlier save covers the first `changes` changes, so concurrent updates share one write.
    /// `u64::MAX` always saves.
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
                warn!(%why, "cannot save the statuses of the checks; they start anew after a restart");
            }
            last.has_failed = failure.is_some();
        };
        _ = spawn_blocking(save).await;
    }

    /// Ends the probes, and saves the statuses for the next start. It blocks.
    pub fn close(&self) {
        self.probes.stop();
        let statuses = self.agent.lock().statuses(self.clock.now(), wall_ms());
        if !statuses.is_empty() {
            _ = self.store.save_statuses(statuses);
        }
    }

    /// Removes the node from the catalog. The agent talks to no server afterwards.
    ///
    /// # Errors
    /// The servers have not confirmed that.
    pub async fn leave(&self, servers: &dyn Servers) -> Result<(), CallError> {
        within_limit(servers, Owner::Agent, self.alter(Agent::leave)).await.map(drop)
    }

    /// Waits until [`Agent::is_cut_off`], and returns the reply to a request that [`api::consul::needs_leader`].
    pub async fn cut_off(&self) -> Reply {
        _ = self.is_cut_off.subscribe().wait_for(|it| *it).await;
        RequestError::from(Unavailable::NoLeader).into()
    }

    /// Waits a short time for the result of the first heartbeat.
    pub async fn first_contact(&self) {
        self.wait_for(|it| it.has_contact).await;
    }

    /// Waits until the host may create sessions: see [`Agent::has_enrolled`].
    ///
    /// # Errors
    /// The reply to the request, if the servers have not accepted a heartbeat in time.
    pub async fn wait_for_enrollment(&self) -> Result<(), Reply> {
        // The keyspace may have been created for this request.
        if self.inspect(|it| *it.contact() == Contact::Lost(CallError::NoKeyspace)) {
            self.hurry();
        }
        let mut progress = self.progress.subscribe();
        if timeout(ENROLLMENT_TIMEOUT, progress.wait_for(|it| it.has_enrolled)).await.is_ok() {
            return Ok(());
        }
        Err(match self.inspect(|it| it.contact().clone()) {
            Contact::Lost(CallError::Denied(why) | CallError::Refused(why)) => Reply::error(
                500,
                format!("No session was created, because the servers reject this agent: {why}"),
            ),
            _ => RequestError::from(Unavailable::NoLeader).into(),
        })
    }

    async fn wait_for(&self, holds: impl FnMut(&Progress) -> bool) {
        _ = timeout(SETTLE_TIMEOUT, self.progress.subscribe().wait_for(holds)).await;
    }

    /// Saves a change and makes it. As a rule the catalog has it too when the reply is made.
    pub async fn change(self: &Arc<Self>, change: Change, caller: Caller) -> Reply {
        let turn = Arc::clone(&self.changing).lock_owned().await;
        // From here on, a client that hangs up must not part what is saved from what is installed.
        let applied = task::spawn(Arc::clone(self).apply(change, caller, turn));
        match applied.await.map_err(stopped).flatten() {
            Ok(ticket) => self.wait_for(|it| it.settled >= ticket).map(|()| Reply::done()).await,
            Err(reply) => reply,
        }
    }

    async fn reap(self: Arc<Self>) {
        self.change(Change::Reap, Caller::default()).await;
    }

    /// What only takes a service out of use takes effect also if it cannot be saved.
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
            warn!(%why, "cannot save the agent's services and checks");
            if is_registration {
                return Err(Reply::error(
                    507,
                    "The agent cannot write its data directory; nothing was registered",
                ));
            }
        }
        let ticket = self.alter(|agent| agent.install(registry, self.clock.now()));
        self.installed.send_replace(());
        // After a crash, a later check with the same id would get the status of one that was removed.
        _ = timeout(SETTLE_TIMEOUT, self.save_statuses(u64::MAX)).await;
        // What files define is not saved anyway.
        match saved {
            Err(_) if !matches!(change, Change::Files(_)) => Err(Reply::error(
                507,
                "The agent cannot write its data directory; the change holds only until it restarts",
            )),
            _ => Ok(ticket),
        }
    }

    /// Takes a client's update of a check with a TTL. As a rule a new status is saved before the reply, and a renewal soon after it.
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

    /// Shows services and checks, and waits for their change if the request asks for that.
    ///
    /// # Errors
    /// That of `current_permit`, which is called again after each wait: the caller may have lost its rights meanwhile.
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
            // The work goes on if the request is cancelled.
            let _turn = turn;
            let seen = runtime.agent.lock().view(&permit, &view.wanted);
            (view.render)(&seen)
        };

        spawn_blocking(render).await.unwrap_or_else(stopped)
    }

    /// Reads the configuration again, and takes its services, checks and metadata.
    ///
    /// # Errors
    /// What is wrong with which file. The old definitions stay.
    pub async fn reload(self: &Arc<Self>) -> Result<Config, String> {
        let result = self.load_again().await;
        match &result {
            Ok(config) => {
                if config.notices != self.config.notices {
                    config.notices.log();
                }
                let stale = self.config.needs_restart(config).join(", ");
                if !stale.is_empty() {
                    warn!(settings = stale, "these settings change only with a restart");
                }
                info!(services = config.services.len(), "read the agent's configuration again");
            }
            Err(why) => warn!(why, "cannot reload the agent's configuration; keeping the old one"),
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
            None => "it is not a UUID".to_owned(),
        },
        Err(why) => why.to_string(),
    };
    warn!(why, "cannot read the boot ID; a quick reboot will not end this host's sessions");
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
    result.unwrap_or_else(|_| Err(CallError::Unavailable("no server has answered in time".into())))
}

fn log_contact(contact: &Contact) {
    match contact {
        Contact::Alive => info!("the servers hear the agent"),
        // A server's agent has nothing to say until a client creates the keyspace.
        Contact::Lost(CallError::NoKeyspace) => {}
        Contact::Lost(why) => {
            warn!(why = why.text(), "the servers do not take the agent's heartbeats; retrying")
        }
        Contact::Unknown => {}
    }
}
