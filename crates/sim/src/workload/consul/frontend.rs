//! The front ends of all nodes: they pass the steps of each exchange to its node, and collect the replies.

use super::exchange::{Exchange, Step};
use super::requests::Asked;
use crate::check::consul::Wait;
use crate::record::Violation;
use crate::workload::generate;
use crate::workload::pending::Pending;
use crate::world::{Observed, World};
use api::consul::{Call, Reply};
use base::prng::Prng;
use base::{KeyspaceId, Revision, Time, WatchKey};
use consul::Query;
use model::contract::Change;
use model::{Consistency, RequestError, Unavailable, UnknownOutcome};
use node::event::{Body, Event, Events, Response, ServiceResponse, WatchEvent, WatchOpen};
use std::collections::BTreeMap;

pub(super) const KEYSPACE: &str = "consul";

/// How often a read is sent whose response was lost, as in the server.
const ATTEMPTS: usize = 4;

/// The timer of the blocking query with this number.
pub(super) struct WaitOver(pub(super) usize);

/// A request that has no reply yet.
pub(super) struct Open {
    pub(super) caller: usize,
    pub(super) asked: Asked,
    pub(super) sent: Time,
    pub(super) exchange: Exchange,
    node: usize,
    /// Its watch, which reports the changes after this revision.
    watch: Option<(WatchKey, Revision)>,
}

/// A read in flight, and how many attempts it has had.
struct Attempt(Query, Consistency, usize);

/// The requests that nodes are serving.
#[derive(Default)]
pub(super) struct Frontend {
    open: BTreeMap<usize, Open>,
    /// The actor is the number of the exchange.
    pending: Pending<Option<Attempt>>,
    /// The waits that a change has ended.
    woken: Vec<Wait>,
    /// The replies that callers have yet to take.
    pub(super) replies: Vec<(Open, Reply)>,
}

impl Open {
    fn wait(&self, after: Revision, woken_by: Option<Revision>) -> Option<Wait> {
        let Asked::Get { resource, known, .. } = self.asked else { return None };
        Some(Wait { resource, known, after, woken_by })
    }
}

impl Frontend {
    /// Whether only queries are open.
    pub(super) fn has_only_queries(&self) -> bool {
        self.open.values().all(|it| matches!(it.asked, Asked::Get { .. }))
    }

    /// The waits that a change has ended, and those that go on.
    pub(super) fn waits(&self) -> Vec<Wait> {
        let waiting = self.open.values().filter_map(|it| it.wait(it.watch?.1, None));
        self.woken.iter().copied().chain(waiting).collect()
    }

    /// Sends a request to a random node, which may be down.
    pub(super) fn send(&mut self, caller: usize, asked: Asked, prng: &mut Prng, world: &mut World) {
        let node = prng.pick(&world.up()).copied().unwrap_or(0);
        let number = world.number() as usize;
        let call = asked.route(caller, (number as u128) << 64 | u128::from(prng.next()));
        if let Ok(Call::Read { blocking: Some(blocking), .. }) = &call {
            world.set_timer(blocking.wait, WaitOver(number));
        }
        let known = if let Asked::Get { known, .. } = asked { known } else { Revision::ZERO };
        let Some((exchange, step)) = call.ok().and_then(|it| Exchange::begin(it, known)) else {
            return world
                .violations
                .push(Violation::new("consul/api", format!("refused: {asked:?}")));
        };
        self.open
            .insert(number, Open { caller, asked, sent: world.now(), exchange, node, watch: None });
        self.perform(number, step, world);
    }

    fn perform(&mut self, number: usize, step: Step, world: &mut World) {
        match step {
            Step::Read(query, level) => self.read(number, Attempt(query, level, 1), world),
            Step::Write(command) => {
                let body = Body::Write(command.into());
                self.request(number, (body, Consistency::LINEARIZABLE), None, world);
            }
            Step::Wait(filter, after) => {
                let Some(open) = self.open.get_mut(&number) else { return };
                let key = WatchKey(world.number());
                open.watch = Some((key, after));
                let (caller, keyspace) = (world.default_caller(), KeyspaceId::named(KEYSPACE));
                let (filter, from) = (filter.into(), Some(after.next()));
                let watch = WatchOpen { caller, keyspace, shard: None, filter, from, credit: 1 };
                world.deliver(open.node, Event::Watch { key, open: watch });
            }
            Step::Reply(reply) => {
                self.replies.extend(self.open.remove(&number).map(|it| (it, reply)))
            }
        }
    }

    fn read(&mut self, number: usize, attempt: Attempt, world: &mut World) {
        let request = (Body::Read(attempt.0.clone().into()), attempt.1);
        self.request(number, request, Some(attempt), world);
    }

    fn request(
        &mut self,
        number: usize,
        (body, level): (Body, Consistency),
        attempt: Option<Attempt>,
        world: &mut World,
    ) {
        let Some(node) = self.open.get(&number).map(|it| it.node) else { return };
        let request = generate::request(KeyspaceId::named(KEYSPACE), body).with(level);
        if !self.pending.send(number, node, (attempt, request), world) {
            self.on_down(node);
        }
    }

    pub(super) fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, .. } => {
                if let Some(sent) = self.pending.take(*id) {
                    self.on_response(sent.actor, sent.kind, response, world);
                }
            }
            Observed::Watch { key, event } => self.on_watch_event(*key, event, world),
            Observed::Down { node } => self.on_down(*node),
            _ => {}
        }
    }

    fn on_response(
        &mut self,
        number: usize,
        attempt: Option<Attempt>,
        response: &Response,
        world: &mut World,
    ) {
        let result = match (response, attempt) {
            (Response::Service(ServiceResponse::Consul(it)), _) => Ok(consul::Response::clone(it)),
            (Response::Error(RequestError::Unknown(why)), Some(Attempt(query, level, count))) => {
                if count < ATTEMPTS
                    && !matches!(why, UnknownOutcome::TimedOut | UnknownOutcome::Stopped)
                {
                    return self.read(number, Attempt(query, level, count + 1), world);
                }
                Err(Unavailable::NoLeader.into())
            }
            (Response::Error(why), _) => Err(Clone::clone(why)),
            (other, _) => {
                return world
                    .violations
                    .push(Violation::new("consul/api", format!("got {other:?}")));
            }
        };
        if let Some(step) = self.open.get_mut(&number).map(|it| it.exchange.on_result(result)) {
            self.perform(number, step, world);
        }
    }

    fn on_watch_event(&mut self, key: WatchKey, event: &WatchEvent, world: &mut World) {
        let found = self.open.iter().find(|(_, it)| it.watch.is_some_and(|(own, _)| own == key));
        let Some((&number, open @ &Open { watch: Some((_, after)), .. })) = found else { return };
        let change = match event {
            WatchEvent::Opened { .. } | WatchEvent::Progress { .. } => return,
            WatchEvent::Changes { revision, changes: Events::Consul(changes) } => {
                let first = changes.first().map_or(*revision, Change::revision);
                self.woken.extend(open.wait(after, Some(first)));
                Some(after.next().max(*revision))
            }
            _ => None,
        };
        self.end_wait(number, change, world);
    }

    pub(super) fn on_wait_over(&mut self, number: usize, world: &mut World) {
        if let Some(open) = self.open.get_mut(&number) {
            open.exchange.is_due = true;
            self.end_wait(number, None, world);
        }
    }

    fn end_wait(&mut self, number: usize, change: Option<Revision>, world: &mut World) {
        let Some(open) = self.open.get_mut(&number) else { return };
        let Some((key, _)) = open.watch.take() else { return };
        world.deliver(open.node, Event::Unwatch { key });
        let step = open.exchange.on_wait_ended(change);
        self.perform(number, step, world);
    }

    /// The callers of this node lose their connections.
    fn on_down(&mut self, node: usize) {
        self.pending.take_lost(node);
        let (lost, rest): (BTreeMap<_, _>, _) =
            core::mem::take(&mut self.open).into_iter().partition(|(_, it)| it.node == node);
        self.open = rest;
        let reply = Reply::from(RequestError::Unknown(UnknownOutcome::Stopped));
        self.replies.extend(lost.into_values().map(|open| (open, reply.clone())));
    }
}
