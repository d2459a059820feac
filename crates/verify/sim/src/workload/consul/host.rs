//! Simulates a host that runs the production Consul agent. The host crashes, reboots, changes its
//! address and gets isolated, and its health probes return random results.

use super::requests::{HOSTS_OF_CALLERS, Requested, context, node_of};
use crate::check::consul::LateHeartbeat;
use crate::world::World;
use agent::{
    Agent, AttemptId, Call, CallError, CallId, Caller, Change, Options, Outcome, Output, Registry,
    SavedStatus,
};
use api::consul::{Local, Reply, link, node_at, route_local};
use base::Time;
use base::codec::{Codec, Reader};
use base::prng::Prng;
use consul::{Check, Health, NODE_CHECK, Node, Permit, Response, Uuid};
use core::time::Duration;
use std::collections::BTreeMap;

/// The timeout of a call, in heartbeat intervals.
const CALL_INTERVALS: u32 = 6;
/// The maximum number of probed services on a host without callers.
const PROBED_SERVICES: u64 = 4;

/// A simulated host.
pub(super) struct Host {
    index: usize,
    prng: Prng,
    interval: Duration,
    /// The agent, or `None` while it is down.
    agent: Option<Agent>,
    /// The number of times that the agent has started.
    run: u64,
    /// The time when each earlier run of the agent stopped.
    stopped: BTreeMap<u64, Time>,
    /// The number of times that the host has booted, which also serves as its boot ID.
    pub(super) boot: u128,
    node: Node,
    /// A copy of a heartbeat that the network may deliver at any later time.
    delayed: Option<Requested>,
    /// The agent's registry, as stored on disk.
    registry: Vec<u8>,
    statuses: Vec<SavedStatus>,
    /// The time until which the host is down or isolated.
    away_until: Time,
    /// The deadline of each pending call.
    calls: BTreeMap<CallId, Time>,
    /// The deadline of each pending attempt.
    attempts: BTreeMap<AttemptId, Time>,
    /// The requests that are waiting to be sent.
    pub(super) outbox: Vec<Requested>,
}

fn millis(time: Time) -> u64 {
    time.millis_since(Time::ZERO)
}

impl Host {
    pub(super) fn new(index: usize, prng: Prng, interval: Duration) -> Self {
        let mut registry = Vec::new();
        Registry::default().put(&mut registry);
        Self {
            index,
            prng,
            interval,
            agent: None,
            run: 0,
            stopped: BTreeMap::new(),
            boot: 1,
            node: node_of(index),
            delayed: None,
            registry,
            statuses: Vec::new(),
            away_until: Time::ZERO,
            calls: BTreeMap::new(),
            attempts: BTreeMap::new(),
            outbox: Vec::new(),
        }
    }

    /// Occasionally starts a fault, which may or may not outlast the agent's sessions. Returns true
    /// if the host reboots.
    pub(super) fn maybe_fail(&mut self, world: &mut World) -> bool {
        let now = world.now();
        if now < self.away_until || !self.prng.chance(1, 150) {
            return false;
        }
        let intervals = *self.prng.pick(&[1, 8, 40]).unwrap_or(&1);
        self.away_until = now + self.prng.span(Duration::ZERO, self.interval * intervals);
        world.counts.hosts_failed += 1;
        if let Some(agent) = self.agent.take_if(|_| self.prng.chance(1, 2)) {
            self.statuses = agent.statuses(now, millis(now));
            // Callers rely on the TTLs of their checks, so only other hosts lose check statuses.
            self.statuses.retain(|_| self.index < HOSTS_OF_CALLERS || self.prng.chance(3, 4));
            self.stopped.insert(self.run, now);
            if self.prng.chance(1, 2) {
                self.boot += 1;
                return true;
            }
        }
        false
    }

    /// Occasionally redelivers an old heartbeat. A host without callers may also get a new address
    /// or be forced to leave.
    pub(super) fn maybe_disrupt(&mut self, now: Time) {
        let is_away = now < self.away_until;
        if self.prng.chance(1, if is_away { 8 } else { 60 }) {
            self.outbox.extend(self.delayed.clone());
        }
        if self.index < HOSTS_OF_CALLERS {
            return;
        }
        if is_away && self.prng.chance(1, 6) {
            self.outbox
                .push(Requested::ForceLeave { host: self.index, prunes: self.prng.chance(1, 2) });
        }
        if self.prng.chance(1, 200) {
            let address = format!("10.0.{}.{}", self.prng.below(3), self.index + 1);
            self.node = node_at(&self.node.name, &address);
            if let Some(agent) = &mut self.agent {
                agent.set_node(self.node.clone());
            }
        }
    }

    /// Ends the current fault.
    pub(super) const fn heal(&mut self) {
        self.away_until = Time::ZERO;
    }

    /// Occasionally registers or removes a probed service, or changes the node in the catalog
    /// without the agent's knowledge.
    pub(super) fn maybe_churn(&mut self, now: Time) {
        let service = self.prng.below(PROBED_SERVICES);
        let requested = match self.prng.below(40) {
            0..=2 => Requested::RegisterProbed {
                service,
                checks: self.prng.below(3),
                port: self.prng.below(2),
            },
            3 => Requested::Deregister { service },
            4 => {
                return self.outbox.push(Requested::Disturb {
                    host: self.index,
                    service,
                    kind: self.prng.below(4),
                });
            }
            _ => return,
        };
        self.serve(&requested, now);
    }

    /// Starts the agent if it is due, and performs its actions. If `is_calm` is true, every probe
    /// passes.
    pub(super) fn step(&mut self, is_calm: bool, now: Time) {
        if self.agent.is_none() && self.away_until <= now {
            self.start(now);
        }
        let Some(agent) = &mut self.agent else { return };
        for id in take_due(&mut self.calls, now) {
            agent.on_result(id, Err(CallError::Unavailable(String::new())), now);
        }
        for attempt in take_due(&mut self.attempts, now) {
            let statuses = [Health::Passing, Health::Warning, Health::Critical];
            let status = self.prng.pick(&statuses).filter(|_| !is_calm).unwrap_or(&Health::Passing);
            agent.on_outcome(attempt, Outcome { status: *status, output: String::new() }, now);
        }
        for output in agent.poll(now) {
            match output {
                Output::Call { id, call, .. } => {
                    self.calls.insert(id, now + self.interval * CALL_INTERVALS);
                    if self.away_until <= now {
                        let is_heartbeat = matches!(call, Call::Heartbeat { .. });
                        let requested = Requested::OfAgent {
                            host: self.index,
                            run: self.run,
                            id,
                            call: call.into(),
                        };
                        if is_heartbeat && self.prng.chance(1, 3) {
                            self.delayed = Some(requested.clone());
                        }
                        self.outbox.push(requested);
                    }
                }
                Output::Probe { attempt, .. } => {
                    self.attempts
                        .insert(attempt, now + self.prng.span(Duration::ZERO, self.interval));
                }
                Output::Cancel(attempt) => _ = self.attempts.remove(&attempt),
                Output::Reap => _ = self.change(&Change::Reap, now),
                Output::StatusChanged | Output::Contact(_) | Output::Rejected { .. } => {}
            }
        }
    }

    fn start(&mut self, now: Time) {
        self.run += 1;
        self.calls.clear();
        self.attempts.clear();
        let options = Options {
            node: self.node.clone(),
            started_ms: self.run,
            // The boot ID is sometimes unreadable.
            boot_id: self.prng.chance(7, 8).then_some(Uuid(self.boot)),
            interval: self.interval,
            probes_max: 64,
        };
        let mut agent = Agent::new(options);
        agent.install(
            Registry::take(&mut Reader::new(self.registry.clone().into())).unwrap_or_default(),
            now,
        );
        agent.restore_statuses(core::mem::take(&mut self.statuses), now, millis(now));
        self.agent = Some(agent);
    }

    /// Handles the reply to a call from the given agent run. Returns true if the agent received an
    /// acknowledgement of a heartbeat.
    pub(super) fn on_reply(
        &mut self,
        run: u64,
        id: CallId,
        call: &Call,
        reply: &Reply,
        now: Time,
    ) -> bool {
        let is_awaited =
            run == self.run && self.away_until <= now && self.calls.remove(&id).is_some();
        let Some(agent) = self.agent.as_mut().filter(|_| is_awaited) else { return false };
        agent.on_result(id, link::decode(reply.status, reply.body.clone()), now);
        accepted_heartbeat(call, reply).is_some()
    }

    /// Returns a record of the call if it is a heartbeat that was accepted after its agent run had
    /// stopped.
    pub(super) fn late_heartbeat(
        &self,
        run: u64,
        call: &Call,
        reply: &Reply,
    ) -> Option<LateHeartbeat> {
        let agent_stopped = *self.stopped.get(&run)?;
        let revision = accepted_heartbeat(call, reply)?.revision;
        Some(LateHeartbeat { node: self.node.name.clone(), agent_stopped, revision })
    }

    /// Serves a request from an application on this host.
    pub(super) fn serve(&mut self, requested: &Requested, now: Time) -> Reply {
        let local = route_local(
            "PUT",
            &requested.target(),
            requested.body().into(),
            &context(self.index, 0, 0, self.interval),
        );
        let Some(agent) = &mut self.agent else { return Reply::error(500, "the agent is down") };
        match local {
            Ok(Local::Change(change)) => self.change(&change, now),
            Ok(Local::Update { id, outcome }) => agent
                .update(&id, outcome, &Permit::default(), now)
                .map_or_else(Reply::from, |_| Reply::done()),
            Ok(_) => Reply::error(400, "unexpected request from a simulated application"),
            Err(reply) => reply,
        }
    }

    fn change(&mut self, change: &Change, now: Time) -> Reply {
        let Some(agent) = &mut self.agent else { return Reply::error(500, "the agent is down") };
        agent.plan(change, &Caller::default(), now).map_or_else(Reply::from, |registry| {
            self.registry.clear();
            registry.put(&mut self.registry);
            agent.install(registry, now);
            Reply::done()
        })
    }

    /// Returns true if the node's catalog rows match the agent's state, and show the agent as
    /// alive.
    pub(super) fn is_equal_to(&self, node: &Response) -> bool {
        let Some(agent) = &self.agent else { return false };
        let view = agent.view(&Permit::default(), &|_| true);
        let checks = node.rows.iter().filter_map(|row| row.check());
        let (own, checks): (Vec<&Check>, Vec<&Check>) = checks.partition(|it| it.id == NODE_CHECK);
        node.rows.first().and_then(|row| row.node()) == Some(agent.node())
            && own.iter().map(|it| it.status).eq([Health::Passing])
            && node.rows.iter().filter_map(|row| row.service()).eq(&view.services)
            && checks.into_iter().eq(&view.checks)
    }
}

/// Returns the response to a call if it is a heartbeat that the servers accepted.
fn accepted_heartbeat(call: &Call, reply: &Reply) -> Option<Response> {
    let Call::Heartbeat { .. } = call else { return None };
    let response: Response = link::decode(reply.status, reply.body.clone()).ok()?;
    response.rejection().is_none().then_some(response)
}

fn take_due<K: Ord + Copy>(all: &mut BTreeMap<K, Time>, now: Time) -> Vec<K> {
    let due: Vec<K> = all.iter().filter(|(_, at)| **at <= now).map(|(key, _)| *key).collect();
    all.retain(|_, at| now < *at);
    due
}
