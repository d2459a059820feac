//! The ZooKeeper workload: clients with sessions that speak the wire protocol.
//!
//! After the faults end, each client must acquire the lock once more. All clients then stop, and
//! their sessions must expire.

mod client;
mod link;
mod lock;
mod requests;
mod session;
mod sockets;
mod wire;

use super::generate::OwnKeyspace;
use super::pending::Pending;
use super::{Driver, Workload, generate};
use crate::check::zookeeper::{History, Log, Requested, check};
use crate::record::Violation;
use crate::record::counts::Counts;
use crate::record::describe;
use crate::world::{Message, Observed, World};
use base::prng::Prng;
use base::{KeyspaceId, Revision};
use client::{Client, Phase};
use link::{ReachesClient, ReachesNode};
use metadata::keyspace::ServiceKind;
use node::event::{Body, ConnectionId, Response, ServiceResponse};
use session::KEYSPACE;
use sockets::Sockets;
use zookeeper::{Outcome, Query};

const CLIENTS: usize = 6;

/// The deadline for the final phase, in election timeouts. A session timeout is a few election
/// timeouts.
const ELECTIONS_MAX: u32 = 100;

/// The timer for a client's next action.
struct ClientDue(usize);

/// The timer for the next administrative request, which needs no session.
struct AdminDue;

/// The ZooKeeper workload.
#[derive(Debug)]
pub(crate) struct ZooKeeperWorkload {
    prng: Prng,
    clients: Vec<Client>,
    sockets: Sockets,
    /// The keyspace. The clients start once it exists.
    keyspace: OwnKeyspace,
    pending: Pending<()>,
    /// The highest zxid that any client has received.
    newest: Revision,
    /// Whether all clients have stopped, and no session or ephemeral znode remains.
    is_empty: bool,
}

impl Workload for ZooKeeperWorkload {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(ReachesNode(id, inbound)) = message.get() {
            self.sockets.on_inbound(*id, inbound, world);
        } else if let Some(ReachesClient(id, outbound)) = message.get() {
            if let Some(client) = owner(&mut self.clients, *id) {
                client.on_received(outbound, &mut self.newest, world);
            }
        } else if let Some(ClientDue(index)) = message.get() {
            if let Some(client) = self.clients.get_mut(*index).filter(|it| it.phase != Phase::Done)
            {
                let pause = client.on_timer(self.newest, world);
                world.set_timer(pause, ClientDue(*index));
            }
        } else if let Some(AdminDue) = message.get() {
            self.on_admin_timer(world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Client { id, output } => {
                let outbound = self.sockets.on_output(*id, output, world);
                if let Some((client, outbound)) = owner(&mut self.clients, *id).zip(outbound) {
                    client.on_sent(outbound, world);
                }
            }
            Observed::Response { id, response, .. } if self.pending.take(*id).is_some() => {
                self.on_admin_response(response, world);
            }
            Observed::Down { node } => {
                self.pending.take_lost(*node);
                self.sockets.on_node_down(*node);
                self.clients.iter_mut().for_each(|it| it.on_node_down(*node, world));
            }
            _ => {}
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.clients.iter_mut().for_each(|it| it.phase = Phase::Calm);
    }

    fn verify(&mut self, driver: &mut Driver) {
        driver.world.check_quota::<zookeeper::Data>(self.keyspace.group.as_slice());
        self.keyspace.needs_quota = driver.world.params.may_exceed_quota();
        self.clients.iter_mut().for_each(Client::finish);
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        if !driver.run_until(self, end, |it, _| it.is_empty) {
            let phases = describe::list(self.clients.iter().map(|it| it.phase.name()));
            let what = format!(
                "the clients did not finish, or their sessions did not expire, after the \
                     faults ended\n    client phases: {phases}"
            );
            driver.world.violations.push(Violation::new("zookeeper/progress", what));
        }
    }

    fn check_history(&mut self, driver: &mut Driver) {
        let World { invariants, counts, violations, params, .. } = &mut driver.world;
        let disk_was_full = counts.fills > 0 || params.may_exceed_quota();
        let mut history = History { disk_was_full, ..History::default() };
        self.clients.iter_mut().for_each(|it| it.add_to(&mut history));
        let entries =
            self.keyspace.group.map(|group| invariants.logs.of(group)).unwrap_or_default();
        match Log::replay(entries) {
            Ok(log) => {
                violations.extend(check(&history, &log));
                count(&mut history, &log, counts);
            }
            Err(why) => violations.push(Violation::new("zookeeper/log", why)),
        }
    }
}

impl ZooKeeperWorkload {
    pub(crate) fn new(mut prng: Prng, world: &mut World) -> Self {
        world.set_timer(world.params.election, AdminDue);
        let clients =
            (0..CLIENTS).map(|index| Client::new(index, prng.fork(), &world.params)).collect();
        let pending = Pending::default();
        Self {
            prng,
            clients,
            sockets: Sockets::default(),
            keyspace: OwnKeyspace::new(KEYSPACE, ServiceKind::ZooKeeper),
            pending,
            newest: Revision::ZERO,
            is_empty: false,
        }
    }

    /// Creates the keyspace at the start of the run, and counts its sessions at the end.
    fn on_admin_timer(&mut self, world: &mut World) {
        world.set_timer(world.params.election / 4, AdminDue);
        let request = if self.is_empty || !self.pending.is_empty() {
            return;
        } else if let Some(request) = self.keyspace.next_request(&mut self.prng, world) {
            request
        } else if self.clients.iter().all(|it| it.phase == Phase::Done) {
            generate::request(KeyspaceId::named(KEYSPACE), Body::Read(Query::Statistics.into()))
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
                (0..CLIENTS).for_each(|index| world.signal(ClientDue(index)));
            }
            Response::Service(ServiceResponse::ZooKeeper(it)) => {
                let is_empty =
                    |it| matches!(it, &Outcome::Statistics { sessions: 0, ephemerals: 0, .. });
                self.is_empty = it.outcomes().any(is_empty);
            }
            _ => {}
        }
    }
}

/// Returns the client that owns this connection.
fn owner(clients: &mut [Client], id: ConnectionId) -> Option<&mut Client> {
    clients.iter_mut().find(|it| it.has(id))
}

/// Updates the run's counters from the history and the log.
fn count(history: &mut History, log: &Log, counts: &mut Counts) {
    for call in history.connections.iter().flat_map(|it| it.calls.first()) {
        let is_return = call.requested != Requested::Connect(0) && call.reply.is_some();
        let counter = match call.rejection() {
            Some(_) => &mut counts.sessions_expired,
            None => &mut counts.sessions_moved,
        };
        *counter += u64::from(is_return);
    }
    history.holds.sort_by_key(|it| it.from);
    for (one, next) in history.holds.iter().zip(history.holds.iter().skip(1)) {
        let expired = log.ends.get(&one.session).and_then(|it| it.expired);
        counts.lock_handovers += u64::from(one.session != next.session);
        counts.expired_holders += u64::from(expired.is_some_and(|at| at <= next.from));
    }
    for calls in history.connections.iter().map(|it| &it.calls) {
        for (one, next) in calls.iter().zip(calls.iter().skip(1)) {
            let are_writes = matches!(
                (&one.requested, &next.requested),
                (Requested::Write(_), Requested::Write(_))
            );
            let in_flight = next.sent..one.responded.unwrap_or(next.sent);
            let has_failed_over = log.leader_changes.iter().any(|at| in_flight.contains(at));
            counts.failover_writes +=
                u64::from(are_writes && next.reply.is_some() && has_failed_over);
        }
    }
}
