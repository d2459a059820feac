//! Simulates the HTTP front ends of all nodes. They pass the steps of each request to its node, and
//! collect the replies.

use super::requests::{Requested, id_of};
use crate::check::consul::Wait;
use crate::hardware::host::local;
use crate::record::Violation;
use crate::record::describe;
use crate::workload::generate;
use crate::workload::pending::Pending;
use crate::world::{Observed, World};
use api::consul::{Contact, Exchange, Reply, Served, Step, TokenCheck, TokenStep, Tokens, WaitEnd};
use base::consistency::Freshness;
use base::prng::Prng;
use base::{KeyspaceId, Revision, Time, WatchKey};
use consul::{Query, Read, Rejection, Secret};
use core::time::Duration;
use model::contract::Change;
use model::{BadRequest, Consistency, RequestError, UnknownOutcome};
use node::event::{Body, Event, Events, Response, ServiceResponse, WatchEvent, WatchOpen};
use std::collections::BTreeMap;

pub(super) const KEYSPACE: &str = "consul";

/// A timer for the exchange with the given number.
pub(super) enum Timer {
    /// A blocking query times out.
    Deadline(usize),
    /// The delay before a wait has ended, so its watch can be opened.
    Watch(usize, WatchKey, api::consul::Wait),
    /// The node appears to have lost its leader.
    Interrupt(usize),
}

/// A request that has not received a reply yet.
pub(super) struct Open {
    pub(super) caller: usize,
    pub(super) requested: Requested,
    pub(super) sent: Time,
    /// Whether its timeout has passed.
    pub(super) is_due: bool,
    /// See [`Exchange::result_of_client`].
    pub(super) compared: Option<u64>,
    /// The wall clock of its node when it was sent, in milliseconds.
    pub(super) wall_ms: u64,
    /// See [`crate::check::consul::TokenUse`].
    pub(super) is_unchecked: bool,
    exchange: Exchange,
    node: usize,
    waiting: Option<Waiting>,
}

/// A [`Step::Wait`] that is still in progress.
#[derive(Clone, Copy)]
struct Waiting {
    key: WatchKey,
    /// The revision after which its watch reports changes.
    after: Revision,
    /// Whether the watch is open. This is false during the initial delay.
    is_open: bool,
}

/// The purpose of a request to a node.
enum Purpose {
    Result,
    Contact,
    /// A token lookup at the given consistency level.
    Token(Box<Admission>, Consistency),
}

/// A pending token check, and the first step of the exchange that is waiting for it.
struct Admission {
    check: TokenCheck,
    first: Step,
}

/// The requests that the nodes are currently serving.
#[derive(Default)]
pub(super) struct Frontend {
    open: BTreeMap<usize, Open>,
    /// The requests to the lanes. The actor is the number of the exchange.
    pending: Pending<Purpose>,
    /// The token cache of each node's process.
    tokens: BTreeMap<usize, Tokens>,
    /// For each node and secret, whether the last lookup was served from a state in which ACLs were
    /// not enabled yet.
    lacked_acls: BTreeMap<(usize, [u8; 32]), bool>,
    /// The waits that were ended by a change.
    woken: Vec<Wait>,
    /// The replies that have not been delivered to their callers yet.
    pub(super) replies: Vec<(Open, Reply)>,
}

impl Open {
    fn wait(&self, after: Revision, woken_by: Option<Revision>) -> Option<Wait> {
        let Requested::Get { resource, known, .. } = self.requested else { return None };
        Some(Wait { resource, known, after, woken_by })
    }
}

impl Frontend {
    /// Returns true if only queries and agent calls are in progress.
    pub(super) fn has_only_queries(&self) -> bool {
        self.open
            .values()
            .all(|it| matches!(it.requested, Requested::Get { .. } | Requested::OfAgent { .. }))
    }

    /// Returns the waits that were ended by a change, and those that are still in progress.
    pub(super) fn waits(&self) -> Vec<Wait> {
        let waiting = self.open.values().filter_map(|it| it.wait(it.waiting?.after, None));
        self.woken.iter().copied().chain(waiting).collect()
    }

    /// Sends a request to a random node, which may be down.
    pub(super) fn send(
        &mut self,
        caller: usize,
        requested: Requested,
        prng: &mut Prng,
        world: &mut World,
    ) {
        let node = prng.pick(&world.up()).copied().unwrap_or(0);
        let number = world.number() as usize;
        let now = local(world.now(), world.hosts.at(node));
        let wall_ms = now.since(Time::ZERO).as_millis() as u64;
        let call = requested.route(
            caller,
            (number as u128) << 64 | u128::from(prng.next()),
            wall_ms,
            &world.params,
        );
        let Ok((exchange, step)) = call.map(Exchange::begin) else {
            return fail(
                world,
                format!("the server rejected valid request {}", requested.target()),
            );
        };
        if let Some(limit) = exchange.time_limit() {
            world.set_timer(limit, Timer::Deadline(number));
            if prng.chance(1, 8) {
                world.set_timer(
                    prng.span(Duration::ZERO, world.params.election),
                    Timer::Interrupt(number),
                );
            }
        }
        let secret = if let Requested::UseToken { token } = requested {
            Some(Secret::of(&id_of(token)))
        } else {
            None
        };
        let open = Open {
            caller,
            requested,
            sent: world.now(),
            wall_ms,
            is_unchecked: false,
            is_due: false,
            compared: None,
            exchange,
            node,
            waiting: None,
        };
        self.open.insert(number, open);
        // All other requests use a token that never expires.
        let Some(secret) = secret else { return self.perform(number, step, world) };
        let check = TokenCheck { secret, writes: true, requires_users: false, now, wall_ms };
        let token_step = self.tokens.entry(node).or_default().begin(&check);
        self.admit(number, Admission { check, first: step }.into(), token_step, world);
    }

    /// Performs one step of a token check.
    fn admit(
        &mut self,
        number: usize,
        admission: Box<Admission>,
        step: TokenStep,
        world: &mut World,
    ) {
        let Some(open) = self.open.get_mut(&number) else { return };
        match step {
            TokenStep::Lookup(level) => {
                let query = Query { token: Some(admission.check.secret), read: Read::OwnToken };
                let request =
                    generate::request(KeyspaceId::named(KEYSPACE), Body::Read(query.into()));
                let node = open.node;
                if !self.pending.send(
                    number,
                    node,
                    Purpose::Token(admission, level),
                    request.with(level),
                    world,
                ) {
                    self.on_down(node);
                }
            }
            TokenStep::Done(Ok(_)) => {
                let lookup = (open.node, admission.check.secret.0);
                open.is_unchecked = self.lacked_acls.get(&lookup) == Some(&true);
                self.perform(number, admission.first, world);
            }
            TokenStep::Done(Err(why)) => self.perform(number, Step::Reply(why.into()), world),
        }
    }

    fn perform(&mut self, number: usize, step: Step, world: &mut World) {
        let Some(open) = self.open.get_mut(&number) else { return };
        let request = |body| generate::request(KeyspaceId::named(KEYSPACE), body);
        let (purpose, request) = match step {
            Step::Read { query, level } => {
                (Purpose::Result, request(Body::Read(query.into())).with(level))
            }
            Step::Write(command) => (Purpose::Result, request(Body::Write((*command).into()))),
            Step::FindContact => (Purpose::Contact, request(Body::KeyspaceStatus)),
            Step::Wait(wait) => {
                open.compared = open.exchange.result_of_client();
                let key = WatchKey(world.number());
                open.waiting = Some(Waiting { key, after: wait.after, is_open: false });
                return match open.is_due {
                    true => self.end_wait(number, WaitEnd::Deadline, world),
                    false => world.set_timer(wait.pause, Timer::Watch(number, key, wait)),
                };
            }
            // Simulated hosts are never servers.
            Step::RemoveServer(_) => {
                let next = open.exchange.on_removed(Ok(false));
                return self.perform(number, next, world);
            }
            Step::DescribeCluster => {
                return fail(
                    world,
                    "unexpected cluster status request from a simulated client".into(),
                );
            }
            Step::Reply(reply) => {
                return self.replies.extend(self.open.remove(&number).map(|it| (it, reply)));
            }
        };
        let node = open.node;
        if !self.pending.send(number, node, purpose, request, world) {
            self.on_down(node);
        }
    }

    pub(super) fn on_timer(&mut self, timer: &Timer, world: &mut World) {
        match timer {
            Timer::Deadline(number) => {
                self.open.get_mut(number).into_iter().for_each(|it| it.is_due = true);
                self.end_wait(*number, WaitEnd::Deadline, world);
            }
            Timer::Interrupt(number) => self.end_wait(*number, WaitEnd::Interrupted, world),
            Timer::Watch(number, key, wait) => {
                let Some(Open { node, waiting: Some(waiting), .. }) = self.open.get_mut(number)
                else {
                    return;
                };
                if waiting.key != *key {
                    return;
                }
                waiting.is_open = true;
                let open = WatchOpen {
                    caller: world.default_caller(),
                    keyspace: KeyspaceId::named(KEYSPACE),
                    shard: None,
                    filter: wait.filter.clone().into(),
                    from: Some(wait.after.next()),
                    credit: 1,
                };
                world.deliver(*node, Event::Watch { key: *key, open });
            }
        }
    }

    pub(super) fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, served, .. } => {
                let Some(sent) = self.pending.take(*id) else { return };
                let Some(Open { exchange, .. }) = self.open.get_mut(&sent.actor) else { return };
                let freshness = served.as_ref().map_or(Freshness::UNKNOWN, |it| it.freshness);
                let step = match (sent.kind, response) {
                    (Purpose::Token(admission, level), response) => {
                        let result = match response {
                            Response::Service(ServiceResponse::Consul(it)) => Ok(it.clone()),
                            Response::Error(why) => Err(*why),
                            other => return fail(world, describe::unexpected(other)),
                        };
                        let lookup = (sent.node, admission.check.secret.0);
                        self.lacked_acls.extend(is_missing_acls(&result).map(|it| (lookup, it)));
                        let tokens = self.tokens.entry(sent.node).or_default();
                        let step = tokens.on_lookup(&admission.check, level, result);
                        return self.admit(sent.actor, admission, step, world);
                    }
                    (Purpose::Result, Response::Service(ServiceResponse::Consul(it))) => {
                        exchange.on_result(Ok(Served { response: it.clone(), freshness }))
                    }
                    (Purpose::Result, Response::Error(why)) => exchange.on_result(Err(*why)),
                    (Purpose::Contact, Response::KeyspaceStatus(it)) => {
                        exchange.on_contact(Some(Contact {
                            has_leader: it.leader.is_some(),
                            age: it.last_contact,
                        }))
                    }
                    (Purpose::Contact, Response::Error(_)) => exchange.on_contact(None),
                    (_, other) => return fail(world, describe::unexpected(other)),
                };
                self.perform(sent.actor, step, world);
            }
            Observed::Watch { key, event } => self.on_watch_event(*key, event, world),
            Observed::Down { node } => self.on_down(*node),
            _ => {}
        }
    }

    fn on_watch_event(&mut self, key: WatchKey, event: &WatchEvent, world: &mut World) {
        let found = self.open.iter().find(|(_, it)| it.waiting.is_some_and(|it| it.key == key));
        let Some((&number, open @ &Open { waiting: Some(waiting), .. })) = found else { return };
        let end = match event {
            WatchEvent::Opened { .. } | WatchEvent::Progress { .. } | WatchEvent::Moved { .. } => {
                return;
            }
            WatchEvent::Changes { revision, changes: Events::Consul(changes) } => {
                let first = changes.first().map_or(*revision, Change::revision);
                self.woken.extend(open.wait(waiting.after, Some(first)));
                WaitEnd::Change(*revision)
            }
            _ => WaitEnd::Interrupted,
        };
        self.end_wait(number, end, world);
    }

    fn end_wait(&mut self, number: usize, end: WaitEnd, world: &mut World) {
        let Some(open) = self.open.get_mut(&number) else { return };
        let Some(Waiting { key, is_open, .. }) = open.waiting.take() else { return };
        if is_open {
            world.deliver(open.node, Event::Unwatch { key });
        }
        let step = open.exchange.on_wait_ended(end);
        self.perform(number, step, world);
    }

    /// Breaks the connections of all callers to a node that went down.
    fn on_down(&mut self, node: usize) {
        self.pending.take_lost(node);
        self.tokens.remove(&node);
        self.lacked_acls.retain(|(at, _), _| *at != node);
        let (lost, rest): (BTreeMap<_, _>, _) =
            core::mem::take(&mut self.open).into_iter().partition(|(_, it)| it.node == node);
        self.open = rest;
        let reply = Reply::from(RequestError::Unknown(UnknownOutcome::Stopped));
        self.replies.extend(lost.into_values().map(|open| (open, reply.clone())));
    }
}

/// Returns whether a token lookup was served from a state in which ACLs were not enabled yet, or
/// `None` if the lookup failed.
fn is_missing_acls(result: &Result<consul::Response, RequestError>) -> Option<bool> {
    match result {
        Ok(response) => Some(response.rejection() == Some(&Rejection::AclDisabled)),
        Err(RequestError::Bad(BadRequest::NoSuchKeyspace)) => Some(true),
        Err(_) => None,
    }
}

fn fail(world: &mut World, what: String) {
    world.violations.push(Violation::new("consul/api", what));
}
