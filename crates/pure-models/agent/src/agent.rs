//! The agent state machine. A driver feeds it events, and then calls [`Agent::poll`] to get the
//! actions to perform.

use crate::address::{ADDRESS_CHECK, Assignment};
use crate::at_risk::AtRisk;
use crate::call::{Call, CallError, CallId};
use crate::definition::{Owner, Runner};
use crate::monitors::{AttemptId, MonitorChange, Monitors, SavedStatus, alias_of};
use crate::probe::{Outcome, Probe};
use crate::reconciler::{Local, Reconciler, Step};
use crate::registry::{Caller, Change, Draft, Registry, Rejected};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::time::earliest;
use base::{Revision, Time};
use consul::{
    AgentRun, Check, Health, HeartbeatContext, Node, Permit, Read, Resource, Response, Service,
    Uuid,
};
use core::net::IpAddr;
use core::time::Duration;

/// The number of heartbeat intervals without a response after which the agent is cut off. See
/// [`Agent::is_cut_off`].
const CUT_OFF_INTERVALS: u32 = 10;

/// The initial settings of an agent.
#[derive(Clone, Debug)]
pub struct Options {
    /// The agent's node. No heartbeats are sent while its address is empty.
    pub node: Node,
    /// The time at which the agent started, in Unix milliseconds.
    pub started_ms: u64,
    /// The ID of the host's current boot, or `None` if it cannot be read.
    pub boot_id: Option<Uuid>,
    /// The heartbeat interval. The servers must be configured with the same value.
    pub interval: Duration,
    /// The maximum number of checks that the agent runs itself. Each one may have a socket open.
    pub probes_max: usize,
}

/// An action for the driver to perform.
#[derive(Debug)]
#[allow(missing_docs, reason = "the fields are documented on the variants")]
pub enum Output {
    /// Send a call with the permissions of `owner`. Pass the result to [`Agent::on_result`], even
    /// if the call times out.
    Call { id: CallId, owner: Owner, call: Call },
    /// Run one attempt of a check, and pass the result to [`Agent::on_outcome`].
    Probe { attempt: AttemptId, owner: Owner, probe: Box<Probe> },
    /// Cancel a running attempt.
    Cancel(AttemptId),
    /// Apply [`Change::Reap`].
    Reap,
    /// A check's status has changed, so [`Agent::statuses`] should be saved soon.
    StatusChanged,
    /// Log that the agent has gained or lost contact with the servers.
    Contact(Contact),
    /// Log that the servers rejected a service. An empty `service` refers to the node's own checks.
    Rejected { service: String, why: String },
}

/// The result of the last heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Contact {
    /// No result has been received yet.
    Unknown,
    /// The servers accepted the heartbeat.
    Alive,
    /// The heartbeat failed or was rejected.
    Lost(CallError),
}

/// The sequence number of a local change, used to wait until it reaches the catalog. See
/// [`Agent::settled`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Ticket(u64);

/// The services and checks visible to a caller, sorted by ID.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "described above")]
pub struct View {
    pub services: Vec<Service>,
    pub checks: Vec<Check>,
}

/// Statistics about an agent, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AgentStats {
    /// The number of registered services.
    pub services: usize,
    /// The number of registered checks.
    pub checks: usize,
    /// The number of services waiting to be written to or removed from the catalog.
    pub waiting: usize,
    /// The number of services that the servers have rejected.
    pub rejected: usize,
}

/// The purpose of a call in flight.
#[derive(Debug)]
enum Purpose {
    Heartbeat,
    Reconciliation,
    Alias(AttemptId),
}

/// The state machine for the agent of one host.
#[derive(Debug)]
pub struct Agent {
    options: Options,
    registry: Registry,
    monitors: Monitors,
    reconciler: Reconciler,
    contact: Contact,
    /// When the next heartbeat is due, or `None` once the agent has started to leave.
    heartbeat_at: Option<Time>,
    /// The most recent heartbeat whose result has been received.
    last_heartbeat: CallId,
    /// When a server last responded to a heartbeat, even if it rejected it. Initially, the time of
    /// the first heartbeat.
    responded_at: Option<Time>,
    /// See [`HeartbeatContext::seen_revision`].
    seen_revision: Revision,
    /// See [`Self::has_enrolled`].
    has_enrolled: bool,
    assignment: Assignment,
    /// The addresses of the host's interfaces, as last reported.
    interfaces: Vec<IpAddr>,
    calls: BTreeMap<CallId, Purpose>,
    last_call: u64,
    outputs: Vec<Output>,
}

impl Agent {
    /// Creates an agent with no services. Install its definitions before the first [`Self::poll`],
    /// or it will remove them from the catalog.
    #[must_use]
    pub fn new(options: Options) -> Self {
        Self {
            reconciler: Reconciler::new(options.interval),
            options,
            registry: Registry::default(),
            monitors: Monitors::default(),
            contact: Contact::Unknown,
            heartbeat_at: Some(Time::ZERO),
            last_heartbeat: CallId(0),
            responded_at: None,
            seen_revision: Revision::ZERO,
            has_enrolled: false,
            assignment: Assignment::Unknown,
            interfaces: Vec::new(),
            calls: BTreeMap::new(),
            last_call: 0,
            outputs: Vec::new(),
        }
    }

    /// Returns the agent's node.
    #[must_use]
    pub const fn node(&self) -> &Node {
        &self.options.node
    }

    /// Updates the agent's node. The name cannot be changed.
    pub fn set_node(&mut self, node: Node) {
        let node = Node { name: self.options.node.name.clone(), ..node };
        if node != self.options.node {
            self.options.node = node;
            self.retry_now();
        }
    }

    /// Updates the addresses of the host's interfaces. While the node's address is missing from
    /// them, the node has the critical check [`ADDRESS_CHECK`].
    pub fn on_interfaces(&mut self, assigned: &[IpAddr], now: Time) {
        let old = self.assignment;
        // Check the previous interfaces too, since the node may have switched to its address after
        // the last call and already lost it.
        let address = &self.options.node.address;
        self.assignment = old.next(address, &self.interfaces).next(address, assigned);
        self.interfaces = assigned.to_vec();
        if self.assignment.check() != old.check() {
            self.install(self.registry.clone(), now);
        }
    }

    /// Returns true if the servers have accepted a heartbeat since the agent started.
    ///
    /// The host must not create sessions before then. If it has rebooted, its first heartbeat would
    /// invalidate them along with the sessions from the previous boot.
    #[must_use]
    pub const fn has_enrolled(&self) -> bool {
        self.has_enrolled
    }

    /// Returns the result of the last heartbeat.
    #[must_use]
    pub const fn contact(&self) -> &Contact {
        &self.contact
    }

    /// Returns true if the servers have been unreachable for longer than an election takes, which
    /// means that the host's sessions are about to expire.
    #[must_use]
    pub fn is_cut_off(&self, now: Time) -> bool {
        let has_failed = matches!(&self.contact, Contact::Lost(CallError::Unavailable(_)));
        has_failed
            && self
                .responded_at
                .is_some_and(|at| at + self.options.interval * CUT_OFF_INTERVALS <= now)
    }

    /// Immediately retries the heartbeat and any rejected updates. Call this after a token or the
    /// server list has changed.
    pub fn retry_now(&mut self) {
        self.heartbeat_at = self.heartbeat_at.map(|_| Time::ZERO);
        if self.contact != Contact::Alive {
            self.contact = Contact::Unknown;
            self.last_heartbeat = CallId(self.last_call);
        }
        self.reconciler.retry_rejected();
    }

    /// Computes the definitions that result from a change. The driver saves them and then passes
    /// them to [`Self::install`], and must not plan another change in between.
    ///
    /// # Errors
    /// Returns an error if the change is not allowed.
    pub fn plan(&self, change: &Change, caller: &Caller, now: Time) -> Result<Registry, Rejected> {
        let mut new = self.plan_from(self.registry.clone(), change, caller)?;
        if *change == Change::Reap {
            self.monitors.overdue(now).for_each(|service| new.remove_service(service));
        }
        Ok(new)
    }

    /// Like [`Self::plan`], but starts from the given definitions, such as those loaded from disk.
    ///
    /// # Errors
    /// Returns an error if the change is not allowed.
    pub fn plan_from(
        &self,
        registry: Registry,
        change: &Change,
        caller: &Caller,
    ) -> Result<Registry, Rejected> {
        let mut draft = Draft { registry: registry.clone(), node: &self.options.node.name, caller };
        draft.apply(change)?;
        draft.registry.require_limits(&registry, change, &caller.owner, self.options.probes_max)?;
        Ok(draft.registry)
    }

    /// Replaces the agent's definitions, and returns the ticket for the change.
    pub fn install(&mut self, mut registry: Registry, now: Time) -> Ticket {
        // Recompute the address check. The plan may predate the last address change, or a client
        // may have removed the check.
        registry.checks.remove(ADDRESS_CHECK);
        if let Some(check) = self.assignment.check() {
            registry.add_own_check(check);
        }
        self.monitors.follow(&registry, now);
        self.reconciler.on_installed(&self.registry, &registry);
        self.registry = registry;
        Ticket(self.reconciler.last_ticket())
    }

    /// Applies a client's update to a TTL check.
    ///
    /// # Errors
    /// Returns an error if the check does not exist, has no TTL, or the caller has no write
    /// permission.
    pub fn update(
        &mut self,
        id: &str,
        outcome: Outcome,
        permit: &Permit,
        now: Time,
    ) -> Result<Ticket, Rejected> {
        let monitor = self.monitors.get(id).ok_or_else(|| Rejected::UnknownCheck(id.into()))?;
        let (resource, name) =
            self.registry.guard(&self.options.node.name, &monitor.definition().service_id)?;
        permit.writes(resource, name).then_some(()).ok_or(Rejected::Denied)?;
        if !self.monitors.on_update(id, outcome, now) {
            return Err(Rejected::Invalid(format!("CheckID {id:?} does not have associated TTL")));
        }
        let has_news = self.take_news(now);
        Ok(if has_news { Ticket(self.reconciler.last_ticket()) } else { Ticket::default() })
    }

    /// Starts a search for the checks that a request could remove or make critical.
    #[must_use]
    pub fn at_risk(&self) -> AtRisk<'_> {
        AtRisk::new(&self.registry, &self.options.node.name)
    }

    /// Returns the status of the check with this ID, if it exists.
    #[must_use]
    pub fn status(&self, id: &str) -> Option<Health> {
        self.monitors.get(id).map(|it| it.status)
    }

    /// Returns the latest ticket that callers no longer need to wait for. All changes up to it have
    /// been written to the catalog, were rejected, or cannot be sent right now.
    #[must_use]
    pub fn settled(&self) -> Ticket {
        Ticket(match self.contact {
            Contact::Lost(_) => self.reconciler.last_ticket(),
            Contact::Unknown | Contact::Alive => self.reconciler.settled(),
        })
    }

    /// Returns the agent's statistics.
    #[must_use]
    pub fn figures(&self) -> AgentStats {
        AgentStats {
            services: self.registry.services.len(),
            checks: self.registry.checks.len(),
            waiting: self.reconciler.waiting(),
            rejected: self.reconciler.rejected(),
        }
    }

    /// Returns the services that match `wanted`, their checks, and the node's own checks, limited
    /// to what the caller may read.
    #[must_use]
    pub fn view(&self, permit: &Permit, wanted: &dyn Fn(&Service) -> bool) -> View {
        let is_shown = |it: &Service| wanted(it) && permit.reads(Resource::Service, &it.name);
        let all = self.registry.services.values().map(|it| &it.value);
        let checks = self.monitors.iter().filter_map(|monitor| {
            match self.registry.services.get(&monitor.definition().service_id) {
                None => {
                    permit.reads(Resource::Node, &self.options.node.name).then(|| monitor.check())
                }
                Some(entry) => is_shown(&entry.value).then(|| Check {
                    service_name: entry.value.name.clone(),
                    service_tags: entry.value.tags.clone(),
                    ..monitor.check()
                }),
            }
        });
        View {
            services: all.filter(|it| is_shown(it)).cloned().collect(),
            checks: checks.collect(),
        }
    }

    /// Returns the check statuses to persist across a restart. `wall_ms` is the Unix time at `now`.
    #[must_use]
    pub fn statuses(&self, now: Time, wall_ms: u64) -> Vec<SavedStatus> {
        self.monitors.saved(now, wall_ms)
    }

    /// Restores the check statuses from a previous run. Call this after the definitions have been
    /// installed.
    pub fn restore_statuses(&mut self, all: Vec<SavedStatus>, now: Time, wall_ms: u64) {
        self.monitors.restore(all, now, wall_ms);
    }

    /// Stops all communication with the servers, and returns the call that removes the agent's
    /// node.
    pub fn leave(&mut self) -> Call {
        self.heartbeat_at = None;
        Call::Leave(self.run())
    }

    /// Handles the result of an [`Output::Probe`].
    pub fn on_outcome(&mut self, attempt: AttemptId, outcome: Outcome, now: Time) {
        self.monitors.on_outcome(attempt, Some(outcome), self.options.interval, now);
    }

    /// Handles the result of an [`Output::Call`].
    pub fn on_result(&mut self, id: CallId, result: Result<Response, CallError>, now: Time) {
        match self.calls.remove(&id) {
            Some(Purpose::Heartbeat) if id > self.last_heartbeat => {
                self.last_heartbeat = id;
                self.on_heartbeat_result(result, now);
            }
            Some(Purpose::Reconciliation) => {
                let local = Local { registry: &self.registry, monitors: &self.monitors };
                let rejected = self.reconciler.on_result(&result, local, now).zip(result.err());
                self.outputs.extend(
                    rejected
                        .map(|(service, why)| Output::Rejected { service, why: why.text().into() }),
                );
            }
            Some(Purpose::Alias(attempt)) => {
                let outcome = result.ok().and_then(|it| self.remote_alias(attempt, &it));
                self.monitors.on_outcome(attempt, outcome, 2 * self.options.interval, now);
            }
            Some(Purpose::Heartbeat) | None => {}
        }
    }

    fn on_heartbeat_result(&mut self, result: Result<Response, CallError>, now: Time) {
        if !matches!(result, Err(CallError::Unavailable(_) | CallError::NoKeyspace)) {
            self.responded_at = Some(now);
        }
        if let Ok(response) = &result {
            let previous = core::mem::replace(&mut self.seen_revision, response.revision);
            if response.rejection().is_some() {
                // The servers could not rule out that this heartbeat was delayed. Send another one
                // with the new revision to prove that it is recent.
                if previous < response.revision {
                    self.heartbeat_at = self.heartbeat_at.map(|_| Time::ZERO);
                }
                return;
            }
            self.has_enrolled = true;
            self.reconciler.on_index(response.index);
        }
        let contact = result.map_or_else(Contact::Lost, |_| Contact::Alive);
        if contact != self.contact {
            self.outputs.push(Output::Contact(contact.clone()));
            self.contact = contact;
        }
    }

    /// Performs any work that is due, and returns the actions for the driver.
    pub fn poll(&mut self, now: Time) -> Vec<Output> {
        self.outputs.extend(self.monitors.take_cancelled().into_iter().map(Output::Cancel));
        let was_due = self.monitors.deadline().is_some_and(|due| due <= now);
        for (attempt, id) in self.monitors.advance(now) {
            self.begin_attempt(attempt, &id, now);
        }
        if was_due && self.monitors.overdue(now).next().is_some() {
            self.outputs.push(Output::Reap);
        }
        self.take_news(now);
        if self.heartbeat_at.is_some_and(|due| due <= now) {
            self.heartbeat_at = Some(now + self.options.interval);
            self.responded_at.get_or_insert(now);
            if !self.options.node.address.is_empty() {
                let node = self.options.node.clone().into();
                let Options { started_ms, boot_id, .. } = self.options;
                let context = Some(HeartbeatContext { boot_id, seen_revision: self.seen_revision });
                let call = Call::Heartbeat { node, started_ms, context };
                self.send(Purpose::Heartbeat, Owner::Agent, call);
            }
        }
        self.maybe_reconcile(now);
        core::mem::take(&mut self.outputs)
    }

    /// Returns the latest time at which [`Self::poll`] must be called again.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let reconciliation = self.reconciler.deadline().filter(|_| self.may_reconcile());
        earliest(earliest(self.heartbeat_at, self.monitors.deadline()), reconciliation)
    }

    fn run(&self) -> AgentRun {
        AgentRun { node: self.options.node.name.clone(), started_ms: self.options.started_ms }
    }

    fn send(&mut self, purpose: Purpose, owner: Owner, call: Call) {
        self.last_call += 1;
        let id = CallId(self.last_call);
        self.calls.insert(id, purpose);
        self.outputs.push(Output::Call { id, owner, call });
    }

    /// Passes check results to the reconciler. Returns true if they triggered a catalog update.
    fn take_news(&mut self, now: Time) -> bool {
        let news = self.monitors.take_news();
        if news == MonitorChange::Status {
            self.outputs.push(Output::StatusChanged);
        }
        let before = self.reconciler.last_ticket();
        self.reconciler.on_news(news, now);
        before < self.reconciler.last_ticket()
    }

    /// Returns true if the agent may update the catalog. An agent whose node name is held by
    /// another agent must not modify that agent's rows.
    fn may_reconcile(&self) -> bool {
        self.contact == Contact::Alive && self.heartbeat_at.is_some()
    }

    fn maybe_reconcile(&mut self, now: Time) {
        if !self.may_reconcile() {
            return;
        }
        let local = Local { registry: &self.registry, monitors: &self.monitors };
        let (owner, call) = match self.reconciler.next(local, now) {
            None => return,
            Some(Step::Read) => {
                let read = Read::Agent(self.options.node.name.clone());
                (Owner::Agent, Call::Read { read, is_stale: false })
            }
            Some(Step::Update(owner, update)) => {
                (owner, Call::Reconcile { agent: self.run(), sequence: self.last_call, update })
            }
        };
        self.send(Purpose::Reconciliation, owner, call);
    }

    fn begin_attempt(&mut self, attempt: AttemptId, id: &str, now: Time) {
        let Some(entry) = self.registry.checks.get(id).cloned() else { return };
        let owner = entry.owner.clone();
        match &entry.value.runner {
            Runner::Probe { probe, .. } => {
                self.outputs.push(Output::Probe { attempt, owner, probe: probe.clone() });
            }
            Runner::Alias { node, service }
                if node.is_empty() || node.eq_ignore_ascii_case(&self.options.node.name) =>
            {
                let others = || self.monitors.iter().filter(|it| it.definition().id != id);
                let outcome = match self.registry.guard("", service) {
                    Ok(_) => alias_of(others().map(|it| (it.definition(), it.status)), service),
                    Err(_) => missing(service),
                };
                self.on_outcome(attempt, outcome, now);
            }
            Runner::Alias { node, .. } => {
                let call = Call::Read { read: Read::Node(node.clone()), is_stale: true };
                self.send(Purpose::Alias(attempt), owner, call);
            }
            Runner::Fixed | Runner::Ttl(_) => {}
        }
    }

    fn remote_alias(&self, attempt: AttemptId, response: &Response) -> Option<Outcome> {
        let Runner::Alias { node, service } =
            &self.monitors.of_attempt(attempt)?.entry.value.runner
        else {
            return None;
        };
        let rows = || response.rows.iter();
        let has_service = || rows().any(|row| row.service().is_some_and(|it| it.id == *service));
        Some(match () {
            () if response.rows.is_empty() => missing(node),
            () if !service.is_empty() && !has_service() => missing(service),
            () => alias_of(rows().filter_map(|row| row.check()).map(|it| (it, it.status)), service),
        })
    }
}

fn missing(name: &str) -> Outcome {
    Outcome { status: Health::Critical, output: format!("{name} could not be found.") }
}
