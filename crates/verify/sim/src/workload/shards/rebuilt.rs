//! The clients of a keyspace that is repeatedly rebuilt, and the guarantees that they check.
//!
//! - Each counter retries an idempotent put of its key until it is acknowledged, so the key's
//!   version equals the number of writes. The revisions of those writes must increase. A
//!   linearizable or session read must reflect all acknowledged writes, and no read may reflect
//!   more writes than were sent.
//! - A lease holder keeps renewing its lease. The lease must last for its TTL after each renewal,
//!   and must keep its key.
//! - A watcher on the first counter must receive every version in order, or be told to read the key
//!   again.

use super::ELECTIONS_MAX;
use crate::record::describe;
use crate::record::history::etcd_result;
use crate::record::{Violation, name};
use crate::workload::pending::{Pending, Sent};
use crate::workload::{Driver, Workload, generate};
use crate::world::{Message, Observed, World};
use base::consistency::{Consistency, Level, Positions};
use base::prng::Prng;
use base::{KeyspaceId, Revision, Time, WatchKey};
use bytes::Bytes;
use core::fmt;
use core::time::Duration;
use etcd::{
    Command, KeyRange, KvError, LeaseGrant, LeaseQuery, OpResult, Put, Query, RangeQuery,
    WatchFilter,
};
use model::{BadRequest, RequestError};
use node::event::{
    Body, Event, Events, Request, Response, Served, ServiceResponse, WatchEvent, WatchOpen,
};
use std::sync::Arc;

pub(super) const NAME: &str = "rebuilt";

/// The number of counters. The actors are the counters, one reader per counter, the lease holder
/// and the watcher.
const COUNTERS: usize = 3;
const HOLDER: usize = 2 * COUNTERS;
const WATCHER: usize = HOLDER + 1;

#[derive(Clone, Copy, Debug)]
enum ClientRequest {
    Count,
    /// A read of a counter, which must reflect at least `least` writes.
    Read {
        counter: usize,
        least: u64,
    },
    Grant,
    Attach,
    Renew,
    ReadLeased,
}

#[derive(Default, Debug)]
struct Counter {
    acknowledged: u64,
    revision: Revision,
    session: Positions,
}

#[derive(Clone, Copy, Debug)]
struct HeldLease {
    id: i64,
    /// The time when the last acknowledged grant or renewal was sent.
    renewed_at: Time,
    has_key: bool,
}

#[derive(Default, Debug)]
struct CounterWatch {
    open: Option<(usize, WatchKey)>,
    from: Option<Revision>,
    /// The last version received, or `None` if events may have been skipped since then.
    version: Option<u64>,
    is_slow: bool,
}

/// The timer for an actor's next request.
struct ActorDue(usize);

/// The clients of the `rebuilds` theme.
#[derive(Debug)]
pub(crate) struct RebuiltClients {
    prng: Prng,
    pending: Pending<ClientRequest>,
    counters: [Counter; COUNTERS],
    lease: Option<HeldLease>,
    ttl_s: u64,
    watch: CounterWatch,
    /// Whether any request has found the keyspace.
    exists: bool,
    is_stopped: bool,
}

impl Workload for RebuiltClients {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(ActorDue(actor)) = message.get() {
            world.set_timer(
                self.prng.span(Duration::ZERO, world.params.election / 4),
                ActorDue(*actor),
            );
            self.act(*actor, world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        let found = match observed {
            Observed::Response { id, served, response, .. } => {
                self.pending.take(*id).and_then(|sent| {
                    world.counts.ok += u64::from(matches!(response, Response::Service(_)));
                    let what = self.on_response(&sent, served.as_ref(), response, world.now())?;
                    Some(format!(
                        "{}, responding to {} by actor {}: {what}",
                        name(sent.node),
                        sent.kind,
                        sent.actor
                    ))
                })
            }
            Observed::Watch { key, event }
                if self.watch.open.is_some_and(|(_, own)| own == *key) =>
            {
                self.watch.on_event(event)
            }
            Observed::Down { node } => {
                self.pending.take_lost(*node);
                self.watch.open.take_if(|(at, _)| at == node);
                None
            }
            _ => None,
        };
        world.violations.extend(found.map(|what| Violation::new("rebuilt", what)));
    }

    fn stop(&mut self, _world: &mut World) {
        self.is_stopped = true;
    }

    /// Checks that every counter can be incremented again, and that the watcher observes it.
    fn verify(&mut self, driver: &mut Driver) {
        let before = self.counters.each_ref().map(|it| it.acknowledged);
        let is_served = |it: &Self, _: &World| {
            let has_counted =
                it.counters.iter().zip(before).all(|(it, before)| it.acknowledged > before + 1);
            !it.exists || has_counted && it.watch.version > before.first().copied()
        };
        self.is_stopped = false;
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        if !driver.run_until(self, end, is_served) {
            let what = format!(
                "the keyspace did not serve writes and watches after the faults ended \
                 (acknowledged writes per counter: {}; last watched version: {}){}",
                describe::list(self.counters.iter().map(|it| it.acknowledged)),
                describe::optional(self.watch.version),
                driver.world.hosts.shards()
            );
            driver.world.violations.push(Violation::new("rebuilt", what));
        }
        self.is_stopped = true;
    }
}

impl RebuiltClients {
    pub(crate) fn new(prng: Prng, world: &mut World) -> Self {
        (0..=WATCHER).for_each(|actor| world.set_timer(world.params.election, ActorDue(actor)));
        Self::with_ttl(prng, (world.params.election * 2).as_secs() + 1)
    }

    fn with_ttl(prng: Prng, ttl_s: u64) -> Self {
        Self {
            prng,
            pending: Pending::default(),
            counters: Default::default(),
            lease: None,
            ttl_s,
            watch: CounterWatch::default(),
            exists: false,
            is_stopped: false,
        }
    }

    fn act(&mut self, actor: usize, world: &mut World) {
        let Some(node) = self
            .prng
            .pick(&world.up())
            .copied()
            .filter(|_| !self.is_stopped && !self.pending.has(actor))
        else {
            return;
        };
        let next = match actor {
            WATCHER => return self.watch.act(node, &mut self.prng, world),
            HOLDER => Some(self.next_of_holder()),
            0..COUNTERS => self.counters.get(actor).map(|it| {
                let sequence = Some((actor as u64 + 1, it.acknowledged + 1));
                let value = vec![7; self.prng.below(600) as usize];
                (
                    ClientRequest::Count,
                    Request { sequence, ..put(counter_key(actor), value.into(), 0) },
                )
            }),
            _ => self.next_read(actor - COUNTERS),
        };
        if let Some((kind, request)) = next {
            self.pending.send(actor, node, kind, request, world);
        }
    }

    fn next_read(&mut self, counter: usize) -> Option<(ClientRequest, Request)> {
        let Counter { acknowledged, session, .. } = self.counters.get(counter)?;
        let level = *self.prng.pick(&[
            Level::Linearizable,
            Level::Linearizable,
            Level::Session,
            Level::Eventual,
        ])?;
        let least = if level == Level::Eventual { 0 } else { *acknowledged };
        let read = get(counter_key(counter)).with(Consistency::only(level));
        Some((
            ClientRequest::Read { counter, least },
            Request { session: Some(Arc::new(session.clone())), ..read },
        ))
    }

    fn next_of_holder(&mut self) -> (ClientRequest, Request) {
        match self.lease {
            None => (
                ClientRequest::Grant,
                request(Body::Write(
                    Command::LeaseGrant(LeaseGrant { id: 0, ttl_s: self.ttl_s }).into(),
                )),
            ),
            Some(HeldLease { id, has_key: false, .. }) if self.prng.chance(1, 3) => {
                (ClientRequest::Attach, put(format!("leased {id}").into(), Bytes::new(), id))
            }
            Some(HeldLease { id, has_key: true, .. }) if self.prng.chance(1, 3) => {
                (ClientRequest::ReadLeased, get(format!("leased {id}").into()))
            }
            Some(HeldLease { id, .. }) => (
                ClientRequest::Renew,
                request(Body::Read(Query::Lease(LeaseQuery { id, renew: true }).into())),
            ),
        }
    }

    /// Handles a response. Returns a description of the violation, if there is one.
    fn on_response(
        &mut self,
        sent: &Sent<ClientRequest>,
        served: Option<&Served>,
        response: &Response,
        now: Time,
    ) -> Option<String> {
        let wrong = || Some(describe::unexpected(response));
        let Response::Service(ServiceResponse::Etcd(etcd::Response { revision, .. })) = response
        else {
            return match response {
                Response::Error(RequestError::Bad(BadRequest::NoSuchKeyspace))
                    if self.counters.iter().all(|it| it.acknowledged < 3) =>
                {
                    None
                }
                Response::Error(RequestError::Bad(_)) => wrong(),
                Response::Error(_) => None,
                _ => wrong(),
            };
        };
        self.exists = true;
        match (sent.kind, response) {
            (ClientRequest::Count, etcd_result!(Ok(OpResult::Put { .. }))) => {
                let counter = self.counters.get_mut(sent.actor)?;
                counter.acknowledged += 1;
                served.iter().for_each(|it| it.advance(&mut counter.session));
                let before = core::mem::replace(&mut counter.revision, *revision);
                (before >= *revision).then(|| {
                    format!(
                        "the write has revision {revision}, but the previous write had revision \
                     {before}"
                    )
                })
            }
            (ClientRequest::Read { counter, least }, etcd_result!(Ok(OpResult::Range(found)))) => {
                let most = self.counters.get(counter)?.acknowledged + 1;
                let version = found.kvs.first().map_or(0, |it| it.version);
                (!(least..=most).contains(&version)).then(|| {
                    format!("the counter has version {version}, but expected {least} to {most}")
                })
            }
            (ClientRequest::Count | ClientRequest::Read { .. }, _) => wrong(),
            _ => self.on_lease_response(sent, response, now),
        }
    }

    fn on_lease_response(
        &mut self,
        sent: &Sent<ClientRequest>,
        response: &Response,
        now: Time,
    ) -> Option<String> {
        match (sent.kind, response, &mut self.lease) {
            (ClientRequest::Grant, etcd_result!(Ok(OpResult::LeaseGrant { id, .. })), lease) => {
                *lease = Some(HeldLease { id: *id, renewed_at: sent.at, has_key: false })
            }
            (ClientRequest::Attach, etcd_result!(Ok(_)), Some(lease)) => lease.has_key = true,
            (
                ClientRequest::Renew,
                etcd_result!(Ok(OpResult::Lease { status, .. })),
                Some(lease),
            ) if status.ttl_s > 0 => lease.renewed_at = sent.at,
            (ClientRequest::ReadLeased, etcd_result!(Ok(OpResult::Range(found))), _)
                if found.count == 1 => {}
            (
                _,
                etcd_result!(
                    Ok(OpResult::Lease { .. } | OpResult::Range(_)) | Err(KvError::LeaseNotFound)
                ),
                lease,
            ) => {
                let lived = now.since(lease.take()?.renewed_at);
                // Allow for clock drift.
                return (lived < Duration::from_secs(self.ttl_s) * 9 / 10).then(|| {
                    format!(
                        "a lease with a TTL of {}s expired only {lived:.1?} after it was renewed",
                        self.ttl_s
                    )
                });
            }
            _ => return Some(describe::unexpected(response)),
        }
        None
    }
}

impl CounterWatch {
    /// Opens the watch, or lets it receive another batch. Some watches get their credit one batch at
    /// a time, so that they are behind when the keyspace switches to its new shards.
    fn act(&mut self, node: usize, prng: &mut Prng, world: &mut World) {
        if let Some((node, key)) = self.open {
            if self.is_slow && prng.chance(1, 6) {
                world.deliver(node, Event::Credit { keys: vec![key], batches: 1 });
            }
            return;
        }
        self.is_slow = prng.chance(1, 2);
        let filter = WatchFilter {
            range: KeyRange::One(counter_key(0)),
            no_put: false,
            no_delete: false,
            want_previous: false,
        };
        let key = WatchKey(world.number());
        let caller = world.default_caller();
        let open = WatchOpen {
            caller,
            keyspace: KeyspaceId::named(NAME),
            shard: None,
            filter: filter.into(),
            from: self.from,
            credit: if self.is_slow { 1 } else { 1 << 20 },
        };
        world.deliver(node, Event::Watch { key, open });
        self.open = Some((node, key));
    }

    /// Handles a watch event. Returns a description of the violation, if there is one.
    fn on_event(&mut self, event: &WatchEvent) -> Option<String> {
        match event {
            WatchEvent::Opened { revision } => self.from = self.from.or(Some(revision.next())),
            WatchEvent::Changes { changes: Events::Etcd(batches), .. } => {
                for (revision, change) in batches
                    .iter()
                    .flat_map(|batch| batch.changes.iter().map(|it| (batch.revision, it)))
                {
                    let version = change.kv.fields().version;
                    if self.from > Some(revision)
                        || self.version.is_some_and(|last| version != last + 1)
                    {
                        return Some(format!(
                            "a watch received version {version} at revision {revision} out of \
                             order, after version {}",
                            describe::optional(self.version)
                        ));
                    }
                    self.version = Some(version);
                    self.from = Some(revision.next());
                }
            }
            WatchEvent::Moved { revision } => self.from = self.from.max(Some(revision.next())),
            WatchEvent::NotRetained { .. } => *self = Self::default(),
            WatchEvent::Error(error @ RequestError::Bad(_)) if self.version.is_some() => {
                return Some(format!(
                    "an established watch failed: {}",
                    describe::request_error(*error)
                ));
            }
            WatchEvent::Error(_) => self.open = None,
            _ => {}
        }
        None
    }
}

fn counter_key(counter: usize) -> Bytes {
    format!("counter {counter}").into()
}

fn request(body: Body) -> Request {
    generate::request(KeyspaceId::named(NAME), body)
}

fn put(key: Bytes, value: Bytes, lease: i64) -> Request {
    request(Body::Write(
        Command::Put(Put { key, value: Some(value), lease: Some(lease), want_previous: false })
            .into(),
    ))
}

fn get(key: Bytes) -> Request {
    request(Body::Read(Query::Range(RangeQuery::of(KeyRange::One(key))).into()))
}

impl fmt::Display for ClientRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Count => "a counter write",
            Self::Read { .. } => "a counter read",
            Self::Grant => "a lease grant",
            Self::Attach => "a put with a lease",
            Self::Renew => "a lease renewal",
            Self::ReadLeased => "a read of the leased key",
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use etcd::{KeyValue, RangeResult};

    pub(in super::super) fn response(revision: u64, result: OpResult) -> Response {
        let response = etcd::Response { revision: Revision(revision), result: Ok(result) };
        Response::Service(ServiceResponse::Etcd(response))
    }

    /// Builds a read response with one key for each version. Each key's value equals its version.
    pub(in super::super) fn found(versions: &[u64]) -> Response {
        let pair = |version: &u64| KeyValue {
            key: Bytes::new(),
            create: Revision(1),
            modified: Revision(1),
            version: *version,
            lease: 0,
            value: version.to_string().into(),
            extension: Bytes::new(),
        };
        let kvs: Vec<_> = versions.iter().map(pair).collect();
        response(9, OpResult::Range(RangeResult { count: kvs.len() as u64, kvs, more: false }))
    }

    /// Returns true if a response is a violation. It assumes three writes up to revision 9, and
    /// that a 10-second lease was renewed `seconds` ago.
    fn is_violation(kind: ClientRequest, response: &Response, seconds: u64) -> bool {
        let mut clients = RebuiltClients::with_ttl(Prng::new(0), 10);
        clients.counters[0] =
            Counter { acknowledged: 3, revision: Revision(9), ..Counter::default() };
        clients.lease = Some(HeldLease { id: 1, renewed_at: Time::ZERO, has_key: true });
        let sent = Sent { actor: 0, node: 0, at: Time::ZERO, kind };
        let now = Time::ZERO + Duration::from_secs(seconds);
        clients.on_response(&sent, None, response, now).is_some()
    }

    #[test]
    fn a_lost_or_duplicated_write_is_a_violation() {
        let read = ClientRequest::Read { counter: 0, least: 3 };
        let violations = [2, 3, 4, 5].map(|version| is_violation(read, &found(&[version]), 0));
        assert_eq!(violations, [true, false, false, true]);
        assert!(is_violation(read, &Response::Error(BadRequest::NoSuchKeyspace.into()), 0));
    }

    #[test]
    fn a_revision_that_does_not_increase_is_a_violation() {
        let put = |revision| response(revision, OpResult::Put { previous: None });
        assert!(is_violation(ClientRequest::Count, &put(9), 0));
        assert!(!is_violation(ClientRequest::Count, &put(10), 0));
    }

    #[test]
    fn a_lease_that_ends_early_is_a_violation() {
        assert!(is_violation(ClientRequest::ReadLeased, &found(&[]), 8));
        assert!(!is_violation(ClientRequest::ReadLeased, &found(&[]), 10));
    }
}
