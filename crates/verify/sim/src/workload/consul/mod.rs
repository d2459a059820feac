//! The Consul workload: callers that use sessions, locks, TTL checks and blocking queries.
//!
//! After the faults end, each caller must acquire its lock once more. All callers then stop, their
//! sessions and checks must expire, and the catalog must match the state of the agents. The
//! `consul` theme also runs a DNS client and a token administrator.

mod caller;
mod dns;
mod frontend;
mod host;
mod poller;
mod requests;
mod tokens;

use super::generate::OwnKeyspace;
use super::pending::Pending;
use super::{Driver, Workload, generate};
use crate::check::consul::{History, Log, check, check_missed};
use crate::check::consul::{Renewal, agent_of};
use crate::params::Theme;
use crate::record::Violation;
use crate::record::describe;
use crate::record::name;
use crate::world::{Message, Observed, World};
use api::consul::{Call, Reply};
use base::prng::Prng;
use base::{KeyspaceId, Revision};
use caller::{Caller, Phase, shortest_real_duration};
use consul::{Health, Read};
use core::time::Duration;
use dns::DnsClient;
use frontend::{Frontend, KEYSPACE, Open};
use host::Host;
use metadata::keyspace::ServiceKind;
use node::event::{Body, Response, ServiceResponse};
use poller::Poller;
use requests::{HOSTS, HOSTS_OF_CALLERS, RESOURCES, Requested, heartbeat_interval, node_of};
use tokens::TokenClient;

const CALLERS: usize = 6;

/// The number of heartbeat intervals for which an agent's sessions last after the start of an
/// acknowledged heartbeat.
const AGENT_INTERVALS: u32 = 20;
/// The deadline for each final phase, in election timeouts. A session lasts for a few election
/// timeouts.
const ELECTIONS_MAX: u32 = 100;

/// The timer for a caller's next action.
struct CallerDue(usize);

/// The timer for a host's next step.
struct HostDue(usize);

/// The timer for the next administrative request.
struct AdminDue;

/// The timer for the next DNS query and the next token request.
struct ClientsDue;

/// The Consul workload.
pub(crate) struct ConsulWorkload {
    prng: Prng,
    callers: Vec<(Caller, Poller)>,
    hosts: Vec<Host>,
    dns: DnsClient,
    tokens: TokenClient,
    /// Whether the faults have ended.
    is_stopped: bool,
    /// The newest revision observed by one of the reads in `remains`.
    revision: Revision,
    frontend: Frontend,
    history: History,
    /// The keyspace. The callers start once it exists.
    keyspace: OwnKeyspace,
    pending: Pending<()>,
    /// The final reads that have not passed yet. They must show that all sessions and checks have
    /// expired, and that each node matches its agent.
    remains: Vec<Read>,
}

impl Workload for ConsulWorkload {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(CallerDue(index)) = message.get() {
            self.on_caller_timer(*index, world);
        } else if let Some(HostDue(index)) = message.get() {
            self.on_host_timer(*index, world);
        } else if let Some(timer) = message.get() {
            self.frontend.on_timer(timer, world);
        } else if let Some(AdminDue) = message.get() {
            self.on_admin_timer(world);
        } else if let Some(ClientsDue) = message.get() {
            self.on_clients_timer(world);
        }
        self.deliver_replies(world);
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, .. } if self.pending.take(*id).is_some() => {
                self.on_admin_response(response, world);
            }
            Observed::Down { node } => drop(self.pending.take_lost(*node)),
            _ => {}
        }
        self.dns.on_observed(observed, &mut self.history, world);
        self.frontend.on_observed(observed, world);
        self.deliver_replies(world);
    }

    fn stop(&mut self, _world: &mut World) {
        self.is_stopped = true;
        self.hosts.iter_mut().for_each(Host::heal);
        self.callers.iter_mut().for_each(|(it, _)| it.phase = Phase::Calm);
    }

    fn verify(&mut self, driver: &mut Driver) {
        driver.world.check_quota::<consul::Data>(self.keyspace.group.as_slice());
        self.keyspace.needs_quota = driver.world.params.may_exceed_quota();
        self.callers.iter_mut().for_each(|(it, _)| it.phase = Phase::LastLock);
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        if !driver.run_until(self, end, |it, _| it.remains.is_empty()) {
            let phases = describe::list(self.callers.iter().map(|(it, _)| it.phase.name()));
            let what = format!(
                "the catalog did not reach its expected final state after the faults ended\n    \
                 unmet checks: {}\n    caller phases: {phases}",
                describe::list(self.remains.iter().map(describe::traffic::consul_read))
            );
            driver.world.violations.push(Violation::new("consul/progress", what));
        }
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        let is_current = |it: &Self, world: &World| it.dns.behind(it.revision, world).is_empty();
        if driver.world.params.theme == Theme::Consul && !driver.run_until(self, end, is_current) {
            let nodes = self.dns.behind(self.revision, &driver.world);
            let nodes = describe::list(nodes.into_iter().map(name));
            let what = format!(
                "the DNS answers from {nodes} did not catch up to revision {}",
                self.revision
            );
            driver.world.violations.push(Violation::new("consul/progress", what));
        }
    }

    fn check_history(&mut self, driver: &mut Driver) {
        let mut log = self.replay(&driver.world);
        // The last changes may not have reached the blocking queries yet.
        for _ in 0..ELECTIONS_MAX {
            if !log.as_ref().is_ok_and(|log| check_missed(&self.history, log).is_err()) {
                break;
            }
            let end = driver.world.now() + driver.world.params.election_budget();
            while driver.step(self, end) {}
            log = self.replay(&driver.world);
        }
        let World { counts, violations, .. } = &mut driver.world;
        match log {
            Ok(log) => {
                violations.extend(check(&self.history, &log));
                let checks = log.expiries.iter().filter(|it| it.id.starts_with("service:"));
                counts.checks_expired += checks.count() as u64;
                counts.lock_handovers += self.history.holds.len() as u64;
            }
            Err(why) => violations.push(Violation::new("consul/log", why)),
        }
    }
}

impl ConsulWorkload {
    pub(crate) fn new(mut prng: Prng, world: &mut World) -> Self {
        world.set_timer(world.params.election, AdminDue);
        let new = |index| (Caller::new(index, prng.fork(), &world.params), Poller::default());
        let callers = (0..CALLERS).map(new).collect();
        let interval = heartbeat_interval(&world.params);
        let hosts = (0..HOSTS).map(|index| Host::new(index, prng.fork(), interval)).collect();
        // The reads are popped from the end of the list.
        let nodes = (0..HOSTS).map(|index| Read::Node(node_of(index).name));
        let remains = nodes.chain([Read::Sessions(None), Read::Checks]).collect();
        Self {
            prng,
            callers,
            hosts,
            dns: Default::default(),
            tokens: Default::default(),
            is_stopped: false,
            revision: Revision::ZERO,
            frontend: Default::default(),
            history: Default::default(),
            keyspace: OwnKeyspace::new(KEYSPACE, ServiceKind::Consul),
            pending: Default::default(),
            remains,
        }
    }

    fn on_caller_timer(&mut self, index: usize, world: &mut World) {
        let Some((caller, poller)) = self.callers.get_mut(index) else { return };
        let election = world.params.election;
        caller.on_timer(&mut self.history, world);
        let mut all = core::mem::take(&mut caller.outbox);
        all.extend(poller.next(&mut self.prng, election));
        for requested in all {
            if let (Requested::Create(terms), Some(host)) =
                (&requested, self.hosts.get(index % HOSTS_OF_CALLERS))
            {
                self.history.session_boots.insert(terms.name.to_string(), host.boot);
            }
            match self.hosts.get_mut(index % HOSTS_OF_CALLERS).filter(|_| requested.is_local()) {
                Some(host) => {
                    let reply = host.serve(&requested, world.now());
                    count(&requested, &reply, world);
                    caller.on_reply(&requested, world.now(), &reply, &mut self.history, world);
                }
                None => self.frontend.send(index, requested, &mut self.prng, world),
            }
        }
        world.set_timer(self.prng.span(Duration::ZERO, election / 5), CallerDue(index));
    }

    fn on_host_timer(&mut self, index: usize, world: &mut World) {
        if let Some(host) = self.hosts.get_mut(index).filter(|_| !self.is_stopped) {
            if host.maybe_fail(world) && index < HOSTS_OF_CALLERS {
                for (caller, _) in self.callers.iter_mut().skip(index).step_by(HOSTS_OF_CALLERS) {
                    caller.on_reboot(&mut self.history, world);
                }
            }
            host.maybe_disrupt(world.now());
            if index >= HOSTS_OF_CALLERS {
                host.maybe_churn(world.now());
            }
        }
        self.step_host(index, world);
        let pause = self.prng.span(Duration::ZERO, heartbeat_interval(&world.params) / 2);
        world.set_timer(pause, HostDue(index));
    }

    fn step_host(&mut self, index: usize, world: &mut World) {
        let Some(host) = self.hosts.get_mut(index) else { return };
        host.step(self.is_stopped, world.now());
        for requested in host.outbox.drain(..) {
            self.frontend.send(0, requested, &mut self.prng, world);
        }
    }

    fn on_agent_reply(&mut self, open: &Open, reply: &Reply, world: &mut World) {
        let Requested::OfAgent { host: index, run, id, call } = &open.requested else { return };
        let Some(host) = self.hosts.get_mut(*index) else { return };
        self.history.late_heartbeats.extend(host.late_heartbeat(*run, call, reply));
        if host.on_reply(*run, *id, call, reply, world.now()) {
            let lasts = heartbeat_interval(&world.params) * AGENT_INTERVALS;
            let until = open.sent + shortest_real_duration(lasts, world.params.clocks as u32);
            self.history.renewals.push(Renewal {
                id: agent_of(&node_of(*index).name),
                from: world.now(),
                until,
            });
            let callers = self.callers.iter_mut().skip(*index).step_by(HOSTS_OF_CALLERS);
            for (caller, _) in callers.filter(|_| *index < HOSTS_OF_CALLERS) {
                caller.on_host_heard(until, &mut self.history, world);
            }
        }
        self.step_host(*index, world);
    }

    fn on_clients_timer(&mut self, world: &mut World) {
        self.dns.query(&mut self.prng, world);
        if !self.is_stopped
            && let Some(requested) = self.tokens.next(&mut self.prng, &mut self.history, world)
        {
            self.frontend.send(0, requested, &mut self.prng, world);
        }
        world.set_timer(self.prng.span(Duration::ZERO, world.params.election / 4), ClientsDue);
    }

    fn deliver_replies(&mut self, world: &mut World) {
        for (open, reply) in core::mem::take(&mut self.frontend.replies) {
            count(&open.requested, &reply, world);
            self.on_agent_reply(&open, &reply, world);
            let Some((caller, poller)) = self.callers.get_mut(open.caller) else { continue };
            self.tokens.on_reply(&open, &reply, &mut self.history, world);
            self.history.polls.extend(poller.on_reply(&open, &reply, world));
            caller.on_reply(&open.requested, open.sent, &reply, &mut self.history, world);
        }
    }

    /// Creates the keyspace at the start of the run, and checks for remaining sessions and checks
    /// at the end.
    fn on_admin_timer(&mut self, world: &mut World) {
        let have_left = self.frontend.has_only_queries()
            && self.callers.iter().all(|(it, _)| it.phase == Phase::Done);
        world.set_timer(world.params.election / 4, AdminDue);
        let request = if !self.pending.is_empty() {
            return;
        } else if let Some(request) = self.keyspace.next_request(&mut self.prng, world) {
            request
        } else if let Some(read) = self.remains.last().filter(|_| have_left) {
            let query = consul::Query::from(read.clone());
            generate::request(KeyspaceId::named(KEYSPACE), Body::Read(query.into()))
        } else {
            return;
        };
        if let Some(node) = self.prng.pick(&world.up()).copied() {
            self.pending.send(0, node, (), request, world);
        }
    }

    fn on_admin_response(&mut self, response: &Response, world: &mut World) {
        match response {
            Response::Keyspaces(all) if self.keyspace.on_listed(all) => {
                (0..CALLERS).for_each(|index| world.signal(CallerDue(index)));
                (0..HOSTS).for_each(|index| world.signal(HostDue(index)));
                if world.params.theme == Theme::Consul {
                    world.signal(ClientsDue);
                }
            }
            Response::Service(ServiceResponse::Consul(it)) => {
                self.revision = self.revision.max(it.revision);
                let mut checks = it.rows.iter().filter_map(|row| row.check());
                let is_done = match self.hosts.get(self.remains.len().wrapping_sub(1)) {
                    Some(host) => host.is_equal_to(it),
                    None => {
                        checks.all(|it| it.monitor.kind != "ttl" || it.status == Health::Critical)
                            && it.rows.iter().all(|row| row.session().is_none())
                    }
                };
                if is_done {
                    self.remains.pop();
                }
            }
            _ => {}
        }
    }

    /// Updates the history, and replays the log to check it against.
    fn replay(&mut self, world: &World) -> Result<Log, String> {
        self.history.waits = self.frontend.waits();
        let known = Revision::ZERO;
        let wait = Duration::ZERO;
        let read = |resource| match (Requested::Get { resource, known, is_stale: false, wait })
            .route(0, 0, 0, &world.params)
        {
            Ok(Call::Read { query, render, .. }) => Ok((query, render)),
            _ => Err(format!("failed to build a query for resource {resource}")),
        };
        let resources = (0..RESOURCES.len()).map(read).collect::<Result<Vec<_>, _>>()?;
        let entries = self.keyspace.group.map(|group| world.invariants.logs.of(group));
        Log::replay(entries.unwrap_or_default(), &resources)
    }
}

/// Counts a reply, and reports a violation if its status is one that no valid request should get.
fn count(requested: &Requested, reply: &Reply, world: &mut World) {
    match reply.status {
        200 | 404 => world.counts.ok += 1,
        500 if reply.headers.iter().any(|(_, it)| it == "unknown-outcome") => {
            world.counts.unknown += 1
        }
        403 if matches!(requested, Requested::Bootstrap | Requested::UseToken { .. }) => {
            world.counts.ok += 1
        }
        // The update was superseded, or a newer agent run has taken over the node.
        409 | 422 if matches!(requested, Requested::OfAgent { .. }) => world.counts.failed += 1,
        429 | 500 | 507 => world.counts.failed += 1,
        status => {
            let what = format!(
                "request {} returned unexpected status {status}: {}",
                requested.target(),
                String::from_utf8_lossy(&reply.body)
            );
            world.violations.push(Violation::new("consul/api", what));
        }
    }
}
