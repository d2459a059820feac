//! The etcd workload: clients and watchers that use the default keyspace, and the checks of their
//! history.

mod client_model;
mod clients;
mod connection;
mod manual;
pub(crate) mod settle;
mod watchers;
pub(super) mod wire;

use super::{Driver, Signal, Workload};
use crate::check::etcd::evidence::Evidence;
use crate::check::etcd::lease::{self, ExpiryBounds};
use crate::check::etcd::linear::Housekeeping;
use crate::check::etcd::replay::Replay;
use crate::check::etcd::watch;
use crate::check::live::{self, NodeRecovery, RecoveryTimes};
use crate::hardware::host::{Host, local};
use crate::record::history::History;
use crate::world::{Message, Observed, World};
use base::prng::Prng;
use base::{GroupId, RequestId, Revision, Time};
use client_model::TTL_S_MAX;
use clients::SimClients;
use core::time::Duration;
use manual::{ManualClient, Sender};
use node::event::{Response, ServiceResponse};
use settle::StabilityCheck;
use watchers::Watchers;

/// The number of writes in a burst to an isolated leader. It exceeds what the other nodes commit in
/// the meantime.
const BURST_WRITES: usize = 80;

/// The clock rate bound for runs with clock jumps, in thousandths. It is effectively unlimited,
/// because no timing guarantee applies.
const ANY_RATE: u64 = 1 << 40;

/// The number of probes per election timeout that are sent to a node that keeps rejecting them.
const PROBES_PER_ELECTION: u32 = 16;

/// The number of leader changes that may reset the lease TTLs during the final checks. Any more
/// count as a failure.
const NEW_LEADERS_MAX: u32 = 4;

/// Tracks whether a node has acknowledged a write since the faults ended.
#[derive(Clone, Debug, Default)]
struct WriteProbe {
    pending: Option<RequestId>,
    wrote: bool,
    retry_at: Time,
}

/// The workload on the default keyspace. It is part of every run that is not scripted.
pub(crate) struct EtcdWorkload {
    clients: SimClients,
    manual: ManualClient,
    watchers: Watchers,
    history: History,
    /// The check that the cluster stabilizes during a partial partition, if the scenario requires
    /// it.
    pub(crate) stability: Option<StabilityCheck>,
    /// The time by which each new leader may delay a lease expiry, if the scenario sets a bound.
    pub(crate) failover_delay: Option<Duration>,
    /// The requests that have completed since `recover` last checked, and whether each succeeded.
    completed: Vec<(RequestId, bool)>,
    /// The last write that was sent to grow the logs.
    filler: Option<RequestId>,
    /// The newest revision in any response.
    newest: Revision,
    last_election: Time,
    /// The time when the cluster had recovered and all clients were idle.
    recovered: Time,
}

impl Workload for EtcdWorkload {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        let Self { clients, history, .. } = self;
        clients.on_message(message, world, history);
        self.manual.on_message(message, &mut Sender { clients, history, world });
        self.watchers.on_message(message, world, history);
        if let Some(stability) = &mut self.stability {
            stability.on_message(message, clients, world, history);
        }
        match message.get() {
            Some(Signal::WriteBurst(node)) => {
                for _ in 0..BURST_WRITES {
                    clients.send_probe(*node, world, history);
                }
            }
            Some(Signal::FillLogs) if !self.filler.is_some_and(|id| clients.waits(id)) => {
                self.filler =
                    world.up().first().and_then(|node| clients.fill_log(*node, world, history));
            }
            _ => {}
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, recovered_at, served } => {
                self.on_response(*id, response, *recovered_at, world);
                let Self { manual, clients, history, .. } = self;
                let mut sender = Sender { clients, history, world };
                manual.on_response(*id, served.as_ref(), response, &mut sender);
            }
            Observed::Watch { key, event } => {
                self.watchers.on_event(*key, event, world, &mut self.history)
            }
            Observed::Leads { .. } => {
                self.last_election = world.now();
                self.stability.iter_mut().for_each(|it| it.on_leader(world.now()));
            }
            Observed::Installed { node } => self.watchers.on_installed(*node),
            Observed::Down { node } => {
                self.clients.on_node_down(*node, world, &self.history);
                self.manual.on_node_down(*node, world);
                self.watchers.on_node_down(*node);
            }
            _ => {}
        }
    }

    fn stop(&mut self, world: &mut World) {
        self.clients.stop();
        self.manual.stop();
        world.violations.extend(self.stability.as_mut().and_then(|it| it.end(world.now())));
    }

    /// Checks that every node acknowledges a write and that all nodes agree on the state, within
    /// the deadlines.
    fn recover(&mut self, driver: &mut Driver) {
        let election = driver.world.params.election_budget();
        let begun = driver.world.now();
        let transfer = driver.world.transfer_time();
        let limit = election * live::ELECTIONS_MAX + transfer;
        let mut probes = vec![WriteProbe::default(); driver.world.size()];
        loop {
            let Driver { world, findings, .. } = driver;
            self.send_probes(&mut probes, world);
            let now = world.now();
            let waited = RecoveryTimes::thousandths(now.since(begun), election);
            if probes.iter().any(|probe| probe.wrote) {
                findings.recovery.commit.get_or_insert(waited);
            }
            let wrote = probes.iter().all(|probe| probe.wrote);
            if wrote && live::done(&recovery(&probes, world)) && self.clients.idle() {
                findings.recovery.all = Some(waited);
                self.recovered = now;
                break;
            }
            self.completed.clear();
            if !driver.step(self, begun + limit) {
                let late = live::check(&recovery(&probes, &driver.world), limit);
                driver.world.violations.extend(late);
                break;
            }
            for (id, wrote) in self.completed.drain(..) {
                for probe in probes.iter_mut().filter(|it| it.pending == Some(id)) {
                    // Back off, so that immediate errors do not cause a busy loop. The timer only
                    // serves to advance time.
                    let backoff = election / PROBES_PER_ELECTION;
                    // Retry exactly when the timer fires. With an earlier time, any other event
                    // could trigger the retry, and some of those events do not occur during a
                    // script replay.
                    let retry_at = driver.world.now() + backoff;
                    *probe = WriteProbe { pending: None, wrote, retry_at };
                    driver.world.set_timer(backoff, ());
                }
            }
        }
        let transfer = RecoveryTimes::thousandths(transfer, election);
        driver.world.violations.extend(driver.findings.recovery.late(transfer));
    }

    /// Waits for the leases to expire, watches the retained history on every node, and runs the
    /// checkers.
    fn check_history(&mut self, driver: &mut Driver) {
        self.await_lease_expiry(driver);
        let complete_watches = self.watch_everything(driver);
        let world = &mut driver.world;
        let params = &world.params;
        let evidence = Evidence {
            applied_indexes: world.hosts.applied_indexes().collect(),
            log: world.invariants.logs.of(GroupId::DEFAULT).to_vec(),
            history: core::mem::take(&mut self.history),
            complete_watches,
            housekeeping: Housekeeping {
                quota: params.may_exceed_quota(),
                keeps: params.keep_history.is_some(),
            },
            clock_rate_max: if world.counts.jumps > 0 { ANY_RATE } else { 1_000 + params.clocks },
            expiry: ExpiryBounds {
                quiet: self.recovered.max(self.last_election),
                late_arrivals: world.network.late_arrivals.clone(),
                slow: 1_000 - params.clocks,
                slack: params.election_budget() * lease::LATE_ELECTIONS_MAX,
                failover: self.failover_delay,
            },
            disk_was_full: world.counts.fills > 0,
        };
        world.violations.extend(driver.findings.evidence.insert(evidence).check_all());
    }

    fn report(&mut self, driver: &mut Driver) {
        let Driver { world, findings, .. } = driver;
        findings.scenario_calls = core::mem::take(&mut self.manual.calls);
        findings.settled = self.stability.as_ref().and_then(StabilityCheck::percent);
        world
            .recorder
            .timeline
            .add_calls(findings.evidence.as_ref().map_or(&self.history, |it| &it.history));
    }
}

impl EtcdWorkload {
    /// Creates the clients and watchers. `scripted` clients only send the requests that they
    /// receive as signals.
    pub(crate) fn new(prng: &mut Prng, scripted: bool, world: &mut World) -> Self {
        let mut history = History::default();
        let mut clients = SimClients::new(prng.fork(), world);
        if scripted {
            clients.stop();
            clients.separate_values();
        }
        let watchers = Watchers::new(prng.fork(), world, &mut history);
        Self {
            clients,
            manual: ManualClient::default(),
            watchers,
            history,
            stability: Default::default(),
            failover_delay: Default::default(),
            completed: Default::default(),
            filler: Default::default(),
            newest: Default::default(),
            last_election: Default::default(),
            recovered: Default::default(),
        }
    }

    fn on_response(
        &mut self,
        id: RequestId,
        response: &Response,
        recovered_at: Option<Time>,
        world: &mut World,
    ) {
        let index = self.clients.on_response(id, response, recovered_at, world, &mut self.history);
        let Some(op) = index.and_then(|index| self.history.ops.get(index)) else { return };
        world.counts.compactions += u64::from(op.compacted() && self.watchers.any_open());
        self.completed.push((id, op.succeeded()));
        self.stability.iter_mut().for_each(|it| it.on_completed(world.now(), id, op));
        if let Response::Service(ServiceResponse::Etcd(reply)) = response
            && reply.revision > self.newest
        {
            self.newest = reply.revision;
            world.signal(Signal::Revision(self.newest));
        }
    }

    /// Sends a write to every node that has not acknowledged one yet and has none pending.
    fn send_probes(&mut self, probes: &mut [WriteProbe], world: &mut World) {
        for (node, probe) in probes.iter_mut().enumerate() {
            let due = !probe.wrote && probe.retry_at <= world.now();
            if due && !probe.pending.is_some_and(|id| self.clients.waits(id)) {
                probe.pending = self.clients.send_recovery_probe(node, world, &mut self.history);
            }
        }
    }

    /// Waits for all leases to expire. A new leader resets their TTLs, and a stalled connection can
    /// cause an election even after the faults have ended.
    fn await_lease_expiry(&mut self, driver: &mut Driver) {
        let params = &driver.world.params;
        if params.load.holders == 0 && !self.manual.has_leases() {
            return;
        }
        let wait = lease::least(TTL_S_MAX, 1_000 - params.clocks)
            + params.election_budget() * (live::ELECTIONS_MAX / 2);
        let mut since = driver.world.now();
        for _ in 0..NEW_LEADERS_MAX {
            while driver.step(self, since + wait) {}
            if self.last_election <= since {
                return;
            }
            since = self.last_election;
        }
    }

    /// Watches the retained history on every node. Returns the indexes of the watch histories that
    /// must then be complete.
    fn watch_everything(&mut self, driver: &mut Driver) -> Vec<usize> {
        let params = &driver.world.params;
        let election = params.election;
        let limit = params.election_budget() * live::ELECTIONS_MAX;
        if params.has_users() {
            // A node rejects watches until it has confirmed the users' permissions.
            let end = driver.world.now() + limit;
            driver
                .run_until(self, end, |_, world| knows_permissions(world, world.now() + election));
        }
        let Self { watchers, history, .. } = &mut *self;
        let world = &mut driver.world;
        let replay = Replay::new(world.invariants.logs.of(GroupId::DEFAULT));
        let compacted = replay.ok().and_then(|replay| replay.end().compacted);
        let from = compacted.unwrap_or_default().max(Revision(2));
        let mut complete: Vec<usize> =
            (0..world.size()).map(|node| watchers.watch_all(node, from, world, history)).collect();
        let open = watchers.settle(world);
        let end = world.now() + election * 2;
        while driver.step(self, end) {}
        // Entries that a node has just proposed itself may not have reached the other nodes yet.
        driver.run_until(self, end + limit, |_, world| world.all_caught_up());
        // A standby needs extra round trips for its watches, and may switch to another replica.
        // Each large value also needs a disk read, which may take seconds.
        let end =
            driver.world.now() + limit * if has_loaded_values(&driver.world) { 10 } else { 1 };
        while driver.world.now() < end
            && self.any_lags(
                complete.iter().copied().chain(self.watchers.still_open(&open)),
                &driver.world,
            )
        {
            let until = driver.world.now() + election;
            while driver.step(self, until) {}
            if !driver.run_until(self, end, |_, world| world.now() > until && world.all_caught_up())
            {
                break;
            }
        }
        complete.extend(self.watchers.still_open(&open));
        complete
    }

    /// Returns true if one of these watch histories is incomplete while watches are being relayed
    /// or need disk reads.
    fn any_lags(&self, indexes: impl Iterator<Item = usize>, world: &World) -> bool {
        let mut lanes = world.hosts.iter().filter_map(|host| host.lane.as_ref());
        if !world.violations.is_empty()
            || !(has_loaded_values(world) || lanes.any(|it| it.is_relaying(GroupId::DEFAULT)))
        {
            return false;
        }
        let mut histories = indexes.filter_map(|index| self.history.watch_histories.get(index));
        let replay = Replay::new(world.invariants.logs.of(GroupId::DEFAULT));
        replay.is_ok_and(|replay| histories.any(|it| watch::whole(it, &replay).is_some()))
    }
}

fn has_loaded_values(world: &World) -> bool {
    world.hosts.iter().any(|host| host.lane.as_ref().is_some_and(|it| it.has_loaded_values()))
}

/// Returns true if every node has confirmed that its copy of the users is valid until `until`.
fn knows_permissions(world: &World, until: Time) -> bool {
    let knows =
        |host: &Host| host.lane.as_ref().is_some_and(|it| it.users_are_fresh(local(until, host)));
    world.hosts.iter().all(knows)
}

fn recovery(probes: &[WriteProbe], world: &World) -> Vec<NodeRecovery> {
    let node = |(node, probe): (usize, &WriteProbe)| NodeRecovery {
        wrote: probe.wrote,
        whole: world.hosts.at(node).is_repaired(),
        states: world.hosts.states(node),
    };
    probes.iter().enumerate().map(node).collect()
}
