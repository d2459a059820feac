//! A workload on a sharded keyspace. One actor creates the keyspace and keeps moving shards and
//! draining nodes, while the other actors read and write.
//!
//! Every write creates a unique key, so a full read must return every key that was acknowledged
//! before it, and no key that was never written. Some keys are attached to a lease that outlasts
//! the faults. After the faults end, every node must return all keys, all shard moves must finish,
//! and revoking the lease must delete its keys.
//!
//! One key is written repeatedly with idempotent writes. A write without a response is retried,
//! even if its shard has moved, and must take effect exactly once.

pub(crate) mod churn;
pub(crate) mod rebuild_writers;
pub(crate) mod rebuilds;
pub(crate) mod rebuilt;
pub(crate) mod settled;
pub(crate) mod watchers;

use super::pending::{Pending, Sent};
use super::{Driver, Workload};
use crate::params::Theme;
use crate::record::Violation;
use crate::record::describe;
use crate::record::history::etcd_result;
use crate::record::name;
use crate::workload::generate;
use crate::world::{Message, Observed, World};
use base::limits::VOTERS_MAX;
use base::prng::Prng;
use base::{KeyspaceId, NodeId, RequestId};
use bytes::Bytes;
use consensus::kind::ProtocolKind;
use core::fmt;
use core::time::Duration;
use etcd::{Command, KvError, LeaseGrant, OpResult, Put, RangeResult};
use metadata::keyspace::{
    Keyspace, KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind,
};
use model::{BadRequest, RequestError};
use node::event::{Body, Request, Response, StateQuery};
use std::collections::BTreeSet;

const NAME: &str = "shared";

/// The number of actors. The last one moves shards, and the others read and write.
const ACTORS: usize = 5;

/// The key that is written repeatedly, so that its version counts the writes.
const COUNTED: u64 = 0;
/// The actor that writes the counted key.
const COUNTER: usize = 1;

/// The TTL of the lease, in seconds. The lease is never renewed, so this is longer than any run.
const TTL_S: u64 = 1_000_000;

/// The deadline for the final checks, in election timeouts.
const ELECTIONS_MAX: u32 = 200;

/// The kind of a pending request.
#[derive(Clone, Debug)]
enum ShardRequest {
    Create,
    Grant,
    Put(u64),
    /// The nth write of the counted key.
    Count(u64),
    /// A read of all keys, with the number of keys and counted writes that were acknowledged before
    /// it was sent.
    ReadAll {
        known: usize,
        counted: u64,
    },
    Shards,
    Change,
    Revoke,
}

/// The final checks, in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ShardCheck {
    /// This node returns all keys.
    ReadAt(usize),
    /// The lease can be revoked.
    Revoke,
    /// The lease's keys are deleted, and no others.
    LeaseKeysDeleted,
    /// All shard moves have finished.
    Stable,
    Done,
}

/// The timer for an actor's next request.
struct ActorDue(usize);

/// The sharded keyspace workload.
#[derive(Debug)]
pub(crate) struct ShardWorkload {
    prng: Prng,
    protocol: ProtocolKind,
    /// The election timeout.
    election_timeout: Duration,
    nodes: usize,
    /// The keyspace definition that was last read from the metadata group.
    seen: Option<Keyspace>,
    pending: Pending<ShardRequest>,
    last_key: u64,
    /// The acknowledged keys, in order of acknowledgement.
    known: Vec<u64>,
    /// The number of acknowledged writes to the counted key. One more write may have taken effect.
    counted: u64,
    /// The number of writes to the counted key that were rejected for lack of space. Each one
    /// consumed a sequence number.
    rejected: u64,
    lease: Option<i64>,
    /// The keys that are, or may be, attached to the lease.
    leased: BTreeSet<u64>,
    /// The number of attempts to revoke the lease.
    revokes: usize,
    final_check: Option<ShardCheck>,
}

impl Workload for ShardWorkload {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(ActorDue(actor)) = message.get() {
            self.on_timer(*actor, world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, .. } => self.on_response(*id, response, world),
            Observed::Down { node } => {
                for sent in self.pending.take_lost(*node) {
                    self.schedule_next(sent.actor, world);
                }
            }
            _ => {}
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.final_check = Some(ShardCheck::Done);
    }

    /// Checks that every node serves all keys, and that all shard moves finish.
    fn verify(&mut self, driver: &mut Driver) {
        if self.seen.is_none() {
            return;
        }
        self.final_check = Some(ShardCheck::ReadAt(0));
        driver.world.set_timer(Duration::ZERO, ActorDue(0));
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        if !driver.run_until(self, end, |it, _| it.final_check == Some(ShardCheck::Done)) {
            driver.world.violations.extend(self.late(&driver.world));
        }
    }

    fn check_history(&mut self, driver: &mut Driver) {
        let groups: Vec<_> =
            self.seen.iter().flat_map(|it| &it.shards).map(|it| it.group).collect();
        driver.world.check_quota::<etcd::Data>(&groups);
    }
}

impl ShardWorkload {
    /// Creates the workload and schedules its first requests.
    pub(crate) fn new(mut prng: Prng, world: &mut World) -> Self {
        let election_timeout = world.params.election;
        (0..ACTORS).for_each(|actor| world.set_timer(election_timeout, ActorDue(actor)));
        Self {
            protocol: prng.pick(ProtocolKind::ALL).copied().unwrap_or_default(),
            prng,
            election_timeout,
            nodes: world.size(),
            seen: None,
            pending: Pending::default(),
            last_key: 0,
            known: Vec::new(),
            counted: 0,
            rejected: 0,
            lease: None,
            leased: BTreeSet::new(),
            revokes: 0,
            final_check: None,
        }
    }

    fn on_response(&mut self, id: RequestId, response: &Response, world: &mut World) {
        let Some(Sent { node, actor, kind, .. }) = self.pending.take(id) else { return };
        world.counts.shared += 1;
        if let Some(what) = self.check_response(&kind, response, world) {
            let what = format!("{}, responding to {kind}: {what}", name(node));
            world.violations.push(Violation::new("shards", what));
        }
        self.schedule_next(actor, world);
    }

    /// Returns a violation for the final check that did not pass in time.
    fn late(&self, world: &World) -> Option<Violation> {
        let final_check =
            self.final_check.filter(|final_check| *final_check != ShardCheck::Done)?;
        let what = match final_check {
            ShardCheck::ReadAt(node) => format!("{} did not return all keys", name(node)),
            ShardCheck::Revoke => "the lease could not be revoked".into(),
            ShardCheck::LeaseKeysDeleted => "the keys of the revoked lease were not deleted".into(),
            ShardCheck::Stable | ShardCheck::Done => "the shard moves did not finish".into(),
        };
        let shards = self.seen.iter().flat_map(|it| &it.shards);
        let wanted = shards.map(|it| {
            let moving = if it.moving { " (moving)" } else { "" };
            format!("\n  {} is assigned to {}{moving}", it.group, describe::list(it.nodes.iter()))
        });
        let wanted = wanted.collect::<String>();
        let there = world.hosts.shards();
        let what = format!("{what} within {ELECTIONS_MAX} election timeouts{wanted}{there}");
        Some(Violation::new("shards", what))
    }

    /// Sends an actor's next request.
    fn on_timer(&mut self, actor: usize, world: &mut World) {
        if self.pending.has(actor) {
            return;
        }
        let any = self.prng.pick(&world.up()).copied();
        let (node, requested, request) = match (self.final_check, any) {
            (Some(ShardCheck::Done), _) => return,
            (Some(_), _) if actor > 0 => return,
            (Some(final_check), node) => self.final_check_request(final_check, node.unwrap_or(0)),
            (None, None) => return self.schedule_next(actor, world),
            (None, Some(node)) => match self.next(actor, world) {
                Some((requested, request)) => (node, requested, request),
                None => return self.schedule_next(actor, world),
            },
        };
        if !self.pending.send(actor, node, requested, request, world) {
            self.schedule_next(actor, world);
        }
    }

    fn schedule_next(&mut self, actor: usize, world: &mut World) {
        let wait = self.prng.span(Duration::ZERO, self.election_timeout / 2);
        world.set_timer(wait, ActorDue(actor));
    }

    /// Returns an actor's next request, or `None` if it has nothing to do yet.
    fn next(&mut self, actor: usize, world: &World) -> Option<(ShardRequest, Request)> {
        if actor + 1 == ACTORS {
            return Some(self.next_move(world));
        }
        self.seen.as_ref()?;
        if self.lease.is_none() && actor == 0 {
            let grant = Command::LeaseGrant(LeaseGrant { id: 0, ttl_s: TTL_S });
            return Some((ShardRequest::Grant, write(grant)));
        }
        if self.prng.chance(1, 3) {
            return Some((self.pending_read(), read_all()));
        }
        if actor == COUNTER && self.prng.chance(1, 2) {
            return Some((
                ShardRequest::Count(self.counted + 1),
                count(self.counted + self.rejected + 1),
            ));
        }
        self.last_key += 1;
        let key = self.last_key;
        let lease = self.lease.filter(|_| self.prng.chance(1, 4));
        if lease.is_some() {
            self.leased.insert(key);
        }
        let put = Put {
            key: format!("{key:08}").into(),
            value: Some(Bytes::from(vec![7; self.prng.below(300) as usize])),
            lease: Some(lease.unwrap_or_default()),
            want_previous: false,
        };
        Some((ShardRequest::Put(key), write(Command::Put(put))))
    }

    /// Returns a request that creates the keyspace or, once it exists, moves its shards.
    fn next_move(&mut self, world: &World) -> (ShardRequest, Request) {
        let change = |change| generate::of_cluster(Body::ChangeKeyspaces(change));
        let nodes = world.size() as u64;
        let Some(seen) = &self.seen else {
            if self.prng.chance(1, 2) {
                // The keyspace may already exist if a response was lost.
                return (
                    ShardRequest::Shards,
                    generate::of_cluster(Body::Read(StateQuery::Keyspaces)),
                );
            }
            // If members can leave, the remaining nodes must be able to hold all replicas.
            let most = (nodes - u64::from(world.params.changes_members())).min(replicas_max(world));
            let new = NewKeyspace {
                name: NAME.into(),
                service: ServiceKind::Etcd,
                shards: self.prng.between(2, 5) as usize,
                replicas: Some(self.prng.between(replicas_min(world), most) as usize),
                partition: Partition { delimiter: b'/', depth: 1, skips_leading_delimiter: true },
                protocol: Some(self.protocol),
            };
            return (ShardRequest::Create, change(KeyspaceChange::Create(new)));
        };
        let any = |prng: &mut Prng| world.hosts.at(prng.below(nodes) as usize).id;
        let placement = match self.prng.below(6) {
            0 => {
                return (
                    ShardRequest::Shards,
                    generate::of_cluster(Body::Read(StateQuery::Keyspaces)),
                );
            }
            1 => KeyspaceChange::Drain { node: any(&mut self.prng), on: true },
            2 => KeyspaceChange::Drain { node: any(&mut self.prng), on: false },
            3 if !world.params.changes_members() => {
                let replicas =
                    self.prng.between(replicas_min(world), nodes.min(replicas_max(world))) as usize;
                KeyspaceChange::Replicate { keyspace: id(), replicas }
            }
            _ => {
                let group = self.prng.pick(&seen.shards).map(|shard| shard.group);
                let mut all: Vec<NodeId> =
                    (0..world.size()).map(|node| world.hosts.at(node).id).collect();
                while all.len() > seen.replicas {
                    all.remove(self.prng.below(all.len() as u64) as usize);
                }
                KeyspaceChange::Place { group: group.unwrap_or_default(), nodes: all }
            }
        };
        (ShardRequest::Change, change(placement))
    }

    fn pending_read(&self) -> ShardRequest {
        ShardRequest::ReadAll { known: self.known.len(), counted: self.counted }
    }

    fn final_check_request(
        &mut self,
        final_check: ShardCheck,
        any: usize,
    ) -> (usize, ShardRequest, Request) {
        match final_check {
            ShardCheck::ReadAt(node) => (node, self.pending_read(), read_all()),
            ShardCheck::LeaseKeysDeleted => (any, self.pending_read(), read_all()),
            ShardCheck::Revoke => {
                let id = self.lease.unwrap_or_default();
                self.revokes += 1;
                (any, ShardRequest::Revoke, write(Command::LeaseRevoke { id }))
            }
            ShardCheck::Stable | ShardCheck::Done => {
                (any, ShardRequest::Shards, generate::of_cluster(Body::Read(StateQuery::Keyspaces)))
            }
        }
    }

    /// Handles a response. Returns a description of the violation, if there is one.
    fn check_response(
        &mut self,
        requested: &ShardRequest,
        response: &Response,
        world: &mut World,
    ) -> Option<String> {
        match (requested, response) {
            (_, Response::Error(RequestError::Bad(BadRequest::NoSuchKeyspace))) => {
                Some("an existing keyspace was reported as not found".into())
            }
            // Any other error is allowed.
            (_, Response::Error(_)) => None,
            (_, Response::Keyspaces(all)) => {
                self.seen = all.iter().find(|it| it.name == NAME).cloned();
                world.counts.reassigned += u64::from(matches!(requested, ShardRequest::Change));
                let is_stable = |it: &Keyspace| it.shards.iter().all(|shard| !shard.moving);
                if self.final_check == Some(ShardCheck::Stable)
                    && self.seen.as_ref().is_some_and(is_stable)
                {
                    self.final_check = Some(ShardCheck::Done);
                }
                None
            }
            (ShardRequest::Create, Response::KeyspaceUnchanged(KeyspaceError::Exists)) => None,
            (ShardRequest::Create | ShardRequest::Change, Response::KeyspaceUnchanged(_)) => None,
            (ShardRequest::Put(_) | ShardRequest::Grant, etcd_result!(Err(KvError::NoSpace)))
                if world.params.may_exceed_quota() =>
            {
                None
            }
            (ShardRequest::Count(_), etcd_result!(Err(KvError::NoSpace)))
                if world.params.may_exceed_quota() =>
            {
                self.rejected += 1;
                None
            }
            (_, etcd_result!(Ok(reply))) => self.check_reply(requested, reply),
            (ShardRequest::Revoke, etcd_result!(Err(KvError::LeaseNotFound)))
                if self.revokes > 1 =>
            {
                // An earlier attempt succeeded, but its response was lost.
                self.final_check = Some(ShardCheck::LeaseKeysDeleted);
                None
            }
            // The put was delayed for so long that its lease has been revoked.
            (ShardRequest::Put(_), etcd_result!(Err(KvError::LeaseNotFound)))
                if self.revokes > 0 =>
            {
                None
            }
            (_, other) => Some(describe::unexpected(other)),
        }
    }

    fn check_reply(&mut self, requested: &ShardRequest, reply: &OpResult) -> Option<String> {
        match (requested, reply) {
            (ShardRequest::Put(key), OpResult::Put { .. }) => self.known.push(*key),
            (ShardRequest::Count(times), OpResult::Put { .. }) => {
                self.known.extend((*times == 1).then_some(COUNTED));
                self.counted = *times;
            }
            (ShardRequest::Grant, OpResult::LeaseGrant { id, .. }) => self.lease = Some(*id),
            (ShardRequest::Revoke, OpResult::LeaseRevoke) => {
                self.final_check = Some(ShardCheck::LeaseKeysDeleted)
            }
            (ShardRequest::ReadAll { known, counted }, OpResult::Range(found)) => {
                return self.compare(*known, *counted, found);
            }
            (_, other) => {
                return Some(format!("unexpected result: {}", describe::op_result(other)));
            }
        }
        None
    }

    /// Checks that each acknowledged key appears exactly once, and that no unwritten key appears.
    fn compare(&mut self, known: usize, counted: u64, found: &RangeResult) -> Option<String> {
        let numbers = generate::numbers(found);
        if numbers.len() != found.kvs.len() || numbers.len() as u64 != found.count {
            return Some(format!(
                "the response has {} keys, but reports a count of {}",
                numbers.len(),
                found.count
            ));
        }
        if !numbers.is_sorted_by(|one, next| one < next) {
            return Some(format!(
                "the keys are duplicated or out of order: {}",
                describe::list(&numbers)
            ));
        }
        if let Some(unwritten) = numbers.last().filter(|last| **last > self.last_key) {
            return Some(format!("the response has key {unwritten}, which no client wrote"));
        }
        let times = found.kvs.first().filter(|_| numbers.first() == Some(&COUNTED));
        let times = times.map_or(0, |kv| kv.version);
        if !(counted..=self.counted + 1).contains(&times) {
            let acknowledged = self.counted;
            return Some(format!(
                "the counted key has version {times} after {acknowledged} acknowledged writes"
            ));
        }
        let ends = self.final_check == Some(ShardCheck::LeaseKeysDeleted);
        let there = |key: &&u64| numbers.binary_search(key).is_ok();
        let must = |key: &&u64| !ends || !self.leased.contains(key);
        let lost = self.known.iter().take(known).filter(must).find(|key| !there(key));
        if let Some(lost) = lost {
            return Some(format!("key {lost} is missing, although its write was acknowledged"));
        }
        match self.final_check {
            Some(ShardCheck::ReadAt(node)) => self.final_check = Some(self.check_after(node)),
            Some(ShardCheck::LeaseKeysDeleted) if !self.leased.iter().any(|key| there(&key)) => {
                self.final_check = Some(ShardCheck::Stable);
            }
            _ => {}
        }
        None
    }

    /// Returns the check that follows once `node` has returned all keys.
    const fn check_after(&self, node: usize) -> ShardCheck {
        match self.lease {
            _ if node + 1 < self.nodes => ShardCheck::ReadAt(node + 1),
            Some(_) => ShardCheck::Revoke,
            None => ShardCheck::Stable,
        }
    }
}

/// Returns the minimum replica count, which must let a shard survive the loss of a disk.
fn replicas_min(world: &World) -> u64 {
    match world.params.theme {
        Theme::Large if world.params.faults.losses > 0 => 3,
        Theme::ShardDamage => 3,
        _ => 1,
    }
}

fn replicas_max(world: &World) -> u64 {
    if world.params.theme == Theme::Large { VOTERS_MAX as u64 } else { 3 }
}

fn id() -> KeyspaceId {
    KeyspaceId::named(NAME)
}

fn write(command: Command) -> Request {
    generate::request(id(), Body::Write(command.into()))
}

/// Builds the write to the counted key with the given sequence number.
fn count(sequence: u64) -> Request {
    let put = Put {
        key: format!("{COUNTED:08}").into(),
        value: Some(Bytes::new()),
        lease: Some(0),
        want_previous: false,
    };
    Request { sequence: Some((1, sequence)), ..write(Command::Put(put)) }
}

fn read_all() -> Request {
    generate::keys_of(id())
}

impl fmt::Display for ShardRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create => f.write_str("a request to create the keyspace"),
            Self::Grant => f.write_str("a lease grant"),
            Self::Put(key) => write!(f, "a put of key {key}"),
            Self::Count(number) => write!(f, "write {number} of the counted key"),
            Self::ReadAll { .. } => f.write_str("a read of all keys"),
            Self::Shards => f.write_str("a request for the shard placement"),
            Self::Change => f.write_str("a placement change"),
            Self::Revoke => f.write_str("a lease revocation"),
        }
    }
}
