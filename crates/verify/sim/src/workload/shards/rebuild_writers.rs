//! Clients that keep changing a keyspace while it is rebuilt, so that an online copy has something
//! to catch up with.
//!
//! - Each writer owns one partition, in which it puts and deletes keys with idempotent
//!   transactions. It knows exactly what the partition must contain, and checks that by reading it.
//!   Writers also compact the history of their shard.
//! - Two contenders compete for a lock, using a new lease for each attempt. They must never hold it
//!   at the same time, and its fencing token must increase.
//!
//! After the faults end, the keyspace is reshaped once more under this load. That rebuild may keep
//! the old shards sealed for at most [`SEALED_COMMITS_MAX`] commit times, and must succeed if its
//! budget allows for that.

use super::ELECTIONS_MAX;
use super::rebuilds::shape;
use super::rebuilt::NAME;
use crate::record::history::etcd_result;
use crate::record::{Violation, describe, name};
use crate::workload::pending::{Pending, Sent};
use crate::workload::{Driver, Workload, generate};
use crate::world::{Message, Observed, World};
use base::prng::Prng;
use base::{Index, KeyspaceId, Revision};
use bytes::Bytes;
use core::time::Duration;
use etcd::{
    Command, Compact, Compare, CompareHow, CompareWith, DeleteRange, KeyRange, KvError, LeaseGrant,
    OpResult, Put, Query, RangeQuery, Txn, TxnOp,
};
use metadata::keyspace::KeyspaceChange;
use metadata::rebuild::{CancelReason, RebuildKind, RebuildPlan, RebuildStage};
use model::{BadRequest, RequestError};
use node::event::{Body, Request, Response, ServiceResponse};
use std::collections::BTreeMap;

const WRITERS: usize = 2;
const CONTENDERS: usize = 2;
/// The actor that requests the last rebuild.
const OPERATOR: usize = WRITERS + CONTENDERS;
const KEYS_PER_WRITER: u64 = 12;
const LOCK: &[u8] = b"lock/holder";
/// The lock's leases are never renewed, so they must outlast any run.
const TTL_S: u64 = 1_000_000;
/// The longest time for which the last rebuild may seal the old shards, in commit times.
const SEALED_COMMITS_MAX: u32 = 24;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WriterRequest {
    Transaction,
    Read,
    Compact,
    Lock,
    Rebuild,
}

#[derive(Default, Debug)]
struct Writer {
    /// The contents of the partition after the acknowledged transactions.
    keys: BTreeMap<Bytes, Bytes>,
    acknowledged: u64,
    revision: Revision,
    /// The transaction that is retried until it is acknowledged. `None` deletes a key.
    unacknowledged: Option<BTreeMap<Bytes, Option<Bytes>>>,
}

/// The state of a contender. Each state but the first has the ID of its current lease.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum Contender {
    #[default]
    Idle,
    Leased(i64),
    Holding(i64),
    /// The contender no longer relies on the lock, or does not know whether it got it.
    Revoking(i64),
}

/// The timer for an actor's next request.
struct ActorDue(usize);

/// The writers of the `rebuilds` theme.
#[derive(Debug)]
pub(crate) struct RebuildWriters {
    prng: Prng,
    pending: Pending<WriterRequest>,
    writers: [Writer; WRITERS],
    contenders: [Contender; CONTENDERS],
    /// The revision at which the lock was last acquired.
    fencing_token: Revision,
    is_stopped: bool,
}

impl Workload for RebuildWriters {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        let Some(ActorDue(actor)) = message.get() else { return };
        // Catch-up rounds are short, so only frequent writes fall into them.
        let is_copying = stage(world).is_some_and(|(_, it)| it == RebuildStage::Syncing);
        let pause = world.params.election / if is_copying { 50 } else { 4 };
        world.set_timer(self.prng.span(Duration::ZERO, pause), ActorDue(*actor));
        if !self.is_stopped
            && !self.pending.has(*actor)
            && let Some(node) = self.prng.pick(&world.up()).copied()
            && let Some((kind, request)) = self.next_request(*actor, world)
        {
            self.pending.send(*actor, node, kind, request, world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, .. } => {
                let Some(Sent { node, actor, kind, .. }) = self.pending.take(*id) else { return };
                if let Some(what) = self.on_response(actor, kind, response) {
                    let what = format!("{}, responding to actor {actor}: {what}", name(node));
                    world.violations.push(Violation::new("rebuilt", what));
                }
            }
            Observed::Down { node } => {
                for sent in self.pending.take_lost(*node) {
                    self.on_failure(sent.actor);
                }
            }
            _ => {}
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.is_stopped = true;
    }

    fn verify(&mut self, driver: &mut Driver) {
        self.is_stopped = false;
        let found = self.rebuild_without_faults(driver);
        driver.world.violations.extend(found.map(|what| Violation::new("rebuild", what)));
        self.is_stopped = true;
    }
}

impl RebuildWriters {
    pub(crate) fn new(prng: Prng, world: &mut World) -> Self {
        (0..OPERATOR).for_each(|actor| world.set_timer(world.params.election, ActorDue(actor)));
        Self::with(prng)
    }

    fn with(prng: Prng) -> Self {
        Self {
            prng,
            pending: Pending::default(),
            writers: Default::default(),
            contenders: Default::default(),
            fencing_token: Revision::ZERO,
            is_stopped: false,
        }
    }

    /// Reshapes the keyspace. Returns a description of the violation, if there is one.
    fn rebuild_without_faults(&mut self, driver: &mut Driver) -> Option<String> {
        let world = &mut driver.world;
        let end = world.now() + world.params.election_budget() * ELECTIONS_MAX;
        let earlier = stage(world).map(|(id, _)| id);
        let replaces = world.hosts.metadata()?.keyspaces().get(KeyspaceId::named(NAME))?.group(0);
        let plan = RebuildPlan::new(RebuildKind::Reshape, replaces).into();
        let begin = KeyspaceChange::BeginRebuild(
            shape(NAME, &mut self.prng, world),
            plan,
            Default::default(),
        );
        let node = self.prng.pick(&world.up()).copied()?;
        let request = generate::of_cluster(Body::ChangeKeyspaces(begin));
        self.pending.send(OPERATOR, node, WriterRequest::Rebuild, request, world);
        driver.run_until(self, end, |it, _| !it.pending.has(OPERATOR));

        // The cluster may reject the rebuild, for example while its membership is changing.
        let current =
            |world: &World| stage(world).filter(|it| Some(it.0) != earlier).map(|it| it.1);
        current(&driver.world)?;
        driver.run_until(self, end, |_, world| current(world) != Some(RebuildStage::Syncing));
        let sealed_at = driver.world.now();
        let is_sealed = |it| matches!(it, RebuildStage::Copying | RebuildStage::Switched);
        driver.run_until(self, end, |_, world| !current(world).is_some_and(is_sealed));
        let sealed = driver.world.now().since(sealed_at);
        let limit = driver.world.params.commit_time() * SEALED_COMMITS_MAX;
        let fits_budget = limit <= driver.world.params.request_timeout / 2;
        match current(&driver.world).filter(|_| driver.world.violations.is_empty())? {
            RebuildStage::Done if sealed <= limit => None,
            RebuildStage::Done => Some(format!(
                "without any faults, a rebuild paused writes for {sealed:.1?}, which is more than {limit:.1?}"
            )),
            RebuildStage::Cancelled(CancelReason::FellBehind | CancelReason::PauseTooLong)
                if !fits_budget =>
            {
                None
            }
            other => Some(format!("without any faults, the keyspace {other}")),
        }
    }

    fn next_request(&mut self, actor: usize, world: &World) -> Option<(WriterRequest, Request)> {
        let keyspace = world.hosts.metadata()?.keyspaces().get(KeyspaceId::named(NAME))?;
        let Some(writer) = self.writers.get_mut(actor) else {
            let command = self.contenders.get_mut(actor - WRITERS)?.next_command();
            return Some((WriterRequest::Lock, request(Body::Write(command.into()))));
        };
        let partition = KeyRange::Span {
            start: format!("writer {actor}/").into(),
            end: format!("writer {actor}0").into(),
        };
        Some(match self.prng.below(12) {
            0 => {
                let shard = keyspace.group(keyspace.spread().of_range(&partition)?);
                let compact =
                    Command::Compact(Compact { revision: writer.revision, physical: false });
                (WriterRequest::Compact, Request { shard, ..request(Body::Write(compact.into())) })
            }
            1..4 if writer.unacknowledged.is_none() => {
                let read = Body::Read(Query::Range(RangeQuery::of(partition)).into());
                (WriterRequest::Read, request(read))
            }
            _ => (WriterRequest::Transaction, writer.next_transaction(actor, &mut self.prng)),
        })
    }

    /// Handles a request whose outcome is a failure or unknown.
    fn on_failure(&mut self, actor: usize) {
        let contender = actor.checked_sub(WRITERS).and_then(|it| self.contenders.get_mut(it));
        if let Some(contender) = contender
            && let Contender::Leased(lease) = *contender
        {
            *contender = Contender::Revoking(lease);
        }
    }

    /// Handles a response. Returns a description of the violation, if there is one.
    fn on_response(
        &mut self,
        actor: usize,
        kind: WriterRequest,
        response: &Response,
    ) -> Option<String> {
        match (kind, response) {
            (WriterRequest::Compact | WriterRequest::Rebuild, _) => None,
            (_, Response::Error(RequestError::Bad(why))) if *why != BadRequest::NoSuchKeyspace => {
                Some(describe::unexpected(response))
            }
            (_, Response::Error(_)) => {
                self.on_failure(actor);
                None
            }
            (WriterRequest::Lock, _) => self.on_lock_response(actor - WRITERS, response),
            _ => self.writers.get_mut(actor)?.on_response(response),
        }
    }

    fn on_lock_response(&mut self, number: usize, response: &Response) -> Option<String> {
        let is_held = self.contenders.iter().any(|it| matches!(it, Contender::Holding(_)));
        let contender = self.contenders.get_mut(number)?;
        match (*contender, response) {
            (Contender::Idle, etcd_result!(Ok(OpResult::LeaseGrant { id, .. }))) => {
                *contender = Contender::Leased(*id);
            }
            (Contender::Leased(lease), etcd_result!(Ok(OpResult::Txn(txn)))) if txn.succeeded => {
                *contender = Contender::Holding(lease);
                let token = revision_of(response);
                let earlier = core::mem::replace(&mut self.fencing_token, token);
                if is_held {
                    return Some("both contenders hold the lock".into());
                } else if token <= earlier {
                    return Some(format!("the fencing token went from {earlier} to {token}"));
                }
            }
            (Contender::Leased(_), etcd_result!(Ok(OpResult::Txn(_)))) => {}
            (
                Contender::Revoking(_),
                etcd_result!(Ok(OpResult::LeaseRevoke) | Err(KvError::LeaseNotFound)),
            ) => {
                *contender = Contender::Idle;
            }
            _ => return Some(describe::unexpected(response)),
        }
        None
    }
}

impl Writer {
    fn next_transaction(&mut self, actor: usize, prng: &mut Prng) -> Request {
        let sequence = self.acknowledged + 1;
        let mut change = |_| {
            let key = format!("writer {actor}/{}", prng.below(KEYS_PER_WRITER));
            let value = sequence.to_string().repeat(prng.between(1, 100) as usize);
            (key.into(), prng.chance(3, 5).then(|| value.into()))
        };
        let changes = self.unacknowledged.get_or_insert_with(|| (0..3).map(&mut change).collect());
        let operation = |(key, value): (&Bytes, &Option<Bytes>)| match value {
            Some(value) => put(key.clone(), value.clone(), 0),
            None => TxnOp::DeleteRange(DeleteRange {
                range: KeyRange::One(key.clone()),
                want_previous: false,
            }),
        };
        let txn = Txn {
            compare: Vec::new(),
            success: changes.iter().map(operation).collect(),
            failure: Vec::new(),
        };
        // The counters of `rebuilt` use the client IDs below 100.
        let sequence = Some((100 + actor as u64, sequence));
        Request { sequence, ..request(Body::Write(Command::Txn(txn).into())) }
    }

    fn on_response(&mut self, response: &Response) -> Option<String> {
        match response {
            etcd_result!(Ok(OpResult::Txn(_))) => {
                self.acknowledged += 1;
                self.revision = revision_of(response);
                for (key, value) in self.unacknowledged.take()? {
                    match value {
                        Some(value) => self.keys.insert(key, value),
                        None => self.keys.remove(&key),
                    };
                }
                None
            }
            etcd_result!(Ok(OpResult::Range(found))) => {
                let is_expected = found.kvs.iter().map(|it| (&it.key, &it.value)).eq(&self.keys);
                let count = self.acknowledged;
                (!is_expected)
                    .then(|| format!("the partition is not as its {count} transactions left it"))
            }
            _ => Some(describe::unexpected(response)),
        }
    }
}

impl Contender {
    fn next_command(&mut self) -> Command {
        match *self {
            Self::Idle => Command::LeaseGrant(LeaseGrant { id: 0, ttl_s: TTL_S }),
            Self::Leased(lease) => {
                let range = KeyRange::One(LOCK.into());
                let is_free =
                    Compare { range, how: CompareHow::Equal, with: CompareWith::Create(0) };
                let success = vec![put(LOCK.into(), Bytes::new(), lease)];
                Command::Txn(Txn { compare: vec![is_free], success, failure: Vec::new() })
            }
            Self::Holding(id) | Self::Revoking(id) => {
                *self = Self::Revoking(id);
                Command::LeaseRevoke { id }
            }
        }
    }
}

/// Returns the ID and stage of the most recent rebuild.
fn stage(world: &World) -> Option<(Index, RebuildStage)> {
    world.hosts.metadata()?.rebuilds().newest().map(|it| (it.id, it.stage))
}

fn revision_of(response: &Response) -> Revision {
    match response {
        Response::Service(ServiceResponse::Etcd(it)) => it.revision,
        _ => Revision::ZERO,
    }
}

fn request(body: Body) -> Request {
    generate::request(KeyspaceId::named(NAME), body)
}

fn put(key: Bytes, value: Bytes, lease: i64) -> TxnOp {
    TxnOp::Put(Put { key, value: Some(value), lease: Some(lease), want_previous: false })
}

#[cfg(test)]
mod tests {
    use super::super::rebuilt::tests::{found, response};
    use super::*;
    use etcd::TxnResult;

    #[test]
    fn a_missing_or_revived_key_is_a_violation() {
        let mut writer = Writer::default();
        assert!(writer.on_response(&found(&[4])).is_some());
        writer.keys.insert(Bytes::new(), "4".into());
        let violations = [&[4][..], &[3], &[]].map(|it| writer.on_response(&found(it)).is_some());
        assert_eq!(violations, [false, true, true]);
    }

    #[test]
    fn a_second_holder_or_a_repeated_token_is_a_violation() {
        let is_violation = |other, token| {
            let mut clients = RebuildWriters::with(Prng::new(0));
            clients.contenders = [Contender::Leased(1), other];
            clients.fencing_token = Revision(9);
            let acquired = OpResult::Txn(TxnResult { succeeded: true, results: Vec::new() });
            clients.on_lock_response(0, &response(token, acquired)).is_some()
        };
        assert!(!is_violation(Contender::Revoking(2), 10));
        assert!(is_violation(Contender::Revoking(2), 9));
        assert!(is_violation(Contender::Holding(2), 10));
    }
}
