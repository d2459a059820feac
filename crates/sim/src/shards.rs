//! A workload on a sharded keyspace. One actor creates it and keeps moving shards and draining nodes, while the
//! others read and write.
//!
//! Every write creates a unique key, so a full read must return every key acknowledged before it and none that was
//! never written. Some keys are attached to a lease that outlasts the faults. After healing, each node must return
//! all keys, all shard moves must finish, and revoking the lease must delete its keys.
//!
//! One key is written repeatedly with sequence numbers. An unanswered write is retried, even if its shard has moved,
//! and must take effect exactly once.

use crate::ask;
use crate::check::Violation;
use crate::history::name;
use crate::world::{Alarm, World};
use base::prng::Prng;
use base::{KeyspaceId, NodeId, RequestId};
use bytes::Bytes;
use consensus::kind::ProtocolKind;
use core::time::Duration;
use kv::command::{Command, KvError, LeaseGrant, OpReply, Put, RangeReply, Reply, RequestError};
use node::event::{Answer, Body, Request, Response, StateQuery};
use node::keyspace::{
    Keyspace, KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind,
};
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "shared";

/// Those who write and read; the last of them moves shards about.
const ACTORS: usize = 5;

/// The key that is counted, and who writes it.
const COUNTED: u64 = 0;
const COUNTER: usize = 1;

/// How long the lease lives that is never renewed: longer than any world.
const TTL_S: u64 = 1_000_000;

/// The deadline of the final checks, in election timeouts.
pub(crate) const ELECTIONS_MAX: u32 = 200;

/// What was asked.
#[derive(Clone, Debug)]
enum Asked {
    Make,
    Grant,
    Put(u64),
    /// The nth write of the counted key.
    Count(u64),
    /// A read of all keys, with the numbers of keys and counted writes acknowledged before it.
    Look {
        known: usize,
        counted: u64,
    },
    Shards,
    Change,
    Revoke,
}

/// The final checks, in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Demand {
    /// This node shows all keys.
    Show(usize),
    /// The lease can be revoked.
    Revoke,
    /// Its keys go, and no others.
    Gone,
    /// All shards are where they should be.
    Rest,
    Nothing,
}

/// The sharded keyspace workload.
#[derive(Debug)]
pub struct Shards {
    prng: Prng,
    protocol: ProtocolKind,
    /// An election timeout.
    patience: Duration,
    nodes: usize,
    /// The keyspace as last read from the metadata group.
    seen: Option<Keyspace>,
    waiting: BTreeMap<RequestId, (usize, usize, Asked)>,
    asked: u64,
    /// What was acknowledged, in this order.
    known: Vec<u64>,
    /// How often the counted key was written, as far as that was acknowledged; it may be once more.
    counted: u64,
    lease: Option<i64>,
    /// Keys that are, or may be, attached to the lease.
    leased: BTreeSet<u64>,
    /// How often it was to be revoked.
    revokes: usize,
    demand: Option<Demand>,
}

impl Shards {
    /// Creates the workload and schedules its first requests.
    pub fn new(patience: Duration, mut prng: Prng, world: &mut World) -> Self {
        let protocol = prng.pick(ProtocolKind::ALL).copied().unwrap_or_default();
        (0..ACTORS).for_each(|actor| world.remind(patience, Alarm::Shards(actor)));
        let (seen, waiting, known, leased) = Default::default();
        let (lease, demand, asked, nodes) = (None, None, 0, world.size());
        let (counted, revokes) = (0, 0);
        Self {
            prng,
            protocol,
            patience,
            nodes,
            seen,
            waiting,
            asked,
            known,
            counted,
            lease,
            leased,
            revokes,
            demand,
        }
    }

    /// Nothing new is written or moved.
    pub const fn stop(&mut self) {
        if self.demand.is_none() {
            self.demand = Some(Demand::Nothing);
        }
    }

    /// Starts the final checks, after healing.
    pub fn finish(&mut self, world: &mut World) {
        if self.seen.is_some() {
            self.demand = Some(Demand::Show(0));
            world.remind(Duration::ZERO, Alarm::Shards(0));
        }
    }

    /// Whether the final checks have passed.
    pub fn is_done(&self) -> bool {
        self.demand == Some(Demand::Nothing)
    }

    /// Reports the final check that is unmet at the deadline.
    pub fn late(&self, world: &World) -> Option<Violation> {
        let demand = self.demand.filter(|demand| *demand != Demand::Nothing)?;
        let what = match demand {
            Demand::Show(node) => format!("{} does not show all keys", name(node)),
            Demand::Revoke => "the lease cannot be revoked".into(),
            Demand::Gone => "keys of the lease outlive it".into(),
            Demand::Rest | Demand::Nothing => "shards are still on their way".into(),
        };
        let shards = self.seen.iter().flat_map(|it| &it.shards);
        let wanted =
            shards.map(|it| format!("\n  {} wants {:?}, moving {}", it.group, it.nodes, it.moving));
        let (wanted, there) = (wanted.collect::<String>(), world.shards());
        let what = format!("{what} within {ELECTIONS_MAX} election timeouts{wanted}{there}");
        Some(Violation::new("shards", what))
    }

    /// Sends an actor's next request.
    pub fn on_alarm(&mut self, actor: usize, world: &mut World) {
        if self.waiting.values().any(|(_, other, _)| *other == actor) {
            return;
        }
        let any = self.prng.pick(&world.up()).copied();
        let (node, asked, ask) = match (self.demand, any) {
            (Some(Demand::Nothing), _) => return,
            (Some(_), _) if actor > 0 => return,
            (Some(demand), node) => self.demanded(demand, node.unwrap_or(0)),
            (None, None) => return self.again(actor, world),
            (None, Some(node)) => match self.next(actor, world) {
                Some((asked, ask)) => (node, asked, ask),
                None => return self.again(actor, world),
            },
        };
        match world.ask(node, ask) {
            Some(id) => drop(self.waiting.insert(id, (node, actor, asked))),
            None => self.again(actor, world),
        }
    }

    fn again(&mut self, actor: usize, world: &mut World) {
        let wait = self.prng.span(Duration::ZERO, self.patience / 2);
        world.remind(wait, Alarm::Shards(actor));
    }

    /// What an actor asks next, if anything makes sense yet.
    fn next(&mut self, actor: usize, world: &World) -> Option<(Asked, Request)> {
        if actor + 1 == ACTORS {
            return Some(self.next_move(world));
        }
        self.seen.as_ref()?;
        if self.lease.is_none() && actor == 0 {
            let grant = Command::LeaseGrant(LeaseGrant { id: 0, ttl_s: TTL_S });
            return Some((Asked::Grant, write(grant)));
        }
        if self.prng.chance(1, 3) {
            return Some((self.looked(), look()));
        }
        if actor == COUNTER && self.prng.chance(1, 2) {
            return Some((Asked::Count(self.counted + 1), count(self.counted + 1)));
        }
        self.asked += 1;
        let (key, lease) = (self.asked, self.lease.filter(|_| self.prng.chance(1, 4)));
        if lease.is_some() {
            self.leased.insert(key);
        }
        let put = Put {
            key: format!("{key:08}").into(),
            value: Some(Bytes::from(vec![7; self.prng.below(300) as usize])),
            lease: Some(lease.unwrap_or_default()),
            want_previous: false,
        };
        Some((Asked::Put(key), write(Command::Put(put))))
    }

    /// The keyspace is made; then its shards are moved about.
    fn next_move(&mut self, world: &World) -> (Asked, Request) {
        let change = |change| ask::of_cluster(Body::ChangeKeyspaces(change));
        let nodes = world.size() as u64;
        let Some(seen) = &self.seen else {
            if self.prng.chance(1, 2) {
                // The keyspace may exist already, if a response was lost.
                return (Asked::Shards, ask::of_cluster(Body::Read(StateQuery::Keyspaces)));
            }
            // If members can leave, the remaining nodes must be able to hold all replicas.
            let most = (nodes - u64::from(world.is_fluid())).min(3);
            let new = NewKeyspace {
                name: NAME.into(),
                service: ServiceKind::Etcd,
                shards: self.prng.between(2, 5) as usize,
                replicas: Some(self.prng.between(1, most) as usize),
                partition: Partition::default(),
                protocol: Some(self.protocol),
            };
            return (Asked::Make, change(KeyspaceChange::Create(new)));
        };
        let any = |prng: &mut Prng| world.id(prng.below(nodes) as usize);
        let deed = match self.prng.below(6) {
            0 => return (Asked::Shards, ask::of_cluster(Body::Read(StateQuery::Keyspaces))),
            1 => KeyspaceChange::Drain { node: any(&mut self.prng), on: true },
            2 => KeyspaceChange::Drain { node: any(&mut self.prng), on: false },
            3 if !world.is_fluid() => {
                let replicas = self.prng.between(1, nodes.min(3)) as usize;
                KeyspaceChange::Replicate { keyspace: id(), replicas }
            }
            _ => {
                let group = self.prng.pick(&seen.shards).map(|shard| shard.group);
                let mut all: Vec<NodeId> = (0..world.size()).map(|node| world.id(node)).collect();
                while all.len() > seen.replicas {
                    all.remove(self.prng.below(all.len() as u64) as usize);
                }
                KeyspaceChange::Place { group: group.unwrap_or_default(), nodes: all }
            }
        };
        (Asked::Change, change(deed))
    }

    fn looked(&self) -> Asked {
        Asked::Look { known: self.known.len(), counted: self.counted }
    }

    fn demanded(&mut self, demand: Demand, any: usize) -> (usize, Asked, Request) {
        match demand {
            Demand::Show(node) => (node, self.looked(), look()),
            Demand::Gone => (any, self.looked(), look()),
            Demand::Revoke => {
                let id = self.lease.unwrap_or_default();
                self.revokes += 1;
                (any, Asked::Revoke, write(Command::LeaseRevoke { id }))
            }
            Demand::Rest | Demand::Nothing => {
                (any, Asked::Shards, ask::of_cluster(Body::Read(StateQuery::Keyspaces)))
            }
        }
    }

    /// Handles a response and returns whether it belongs to this workload.
    pub fn on_answer(&mut self, id: RequestId, answer: &Response, world: &mut World) -> bool {
        let Some((node, actor, asked)) = self.waiting.remove(&id) else { return false };
        world.counts.shared += 1;
        if let Some(what) = self.hear(&asked, answer, world) {
            let what = format!("{}, asked for {asked:?}: {what}", name(node));
            world.found.push(Violation::new("shards", what));
        }
        self.again(actor, world);
        true
    }

    /// Handles a node crash: the outcomes of its pending requests stay unknown.
    pub fn on_gone(&mut self, node: usize, world: &mut World) {
        let lost = self.waiting.iter().filter(|(_, (at, ..))| *at == node);
        let lost: Vec<(RequestId, usize)> = lost.map(|(id, (_, actor, _))| (*id, *actor)).collect();
        for (id, actor) in lost {
            self.waiting.remove(&id);
            self.again(actor, world);
        }
    }

    /// Processes a response and describes the violation, if any.
    fn hear(&mut self, asked: &Asked, answer: &Response, world: &mut World) -> Option<String> {
        match (asked, answer) {
            (_, Response::Error(RequestError::NoSuchKeyspace)) => {
                Some("the keyspace is there".into())
            }
            // Any other error is allowed.
            (_, Response::Error(_)) => None,
            (_, Response::Keyspaces(all)) => {
                self.seen = all.iter().find(|it| it.name == NAME).cloned();
                world.counts.reassigned += u64::from(matches!(asked, Asked::Change));
                let rests = |it: &Keyspace| it.shards.iter().all(|shard| !shard.moving);
                if self.demand == Some(Demand::Rest) && self.seen.as_ref().is_some_and(rests) {
                    self.demand = Some(Demand::Nothing);
                }
                None
            }
            (Asked::Make, Response::KeyspaceUnchanged(KeyspaceError::Exists)) => None,
            (Asked::Make | Asked::Change, Response::KeyspaceUnchanged(_)) => None,
            (_, Response::Service(Answer::Kv(Reply { result: Ok(reply), .. }))) => {
                self.hear_reply(asked, reply)
            }
            (
                Asked::Revoke,
                Response::Service(Answer::Kv(Reply {
                    result: Err(KvError::LeaseNotFound), ..
                })),
            ) if self.revokes > 1 => {
                // An earlier attempt succeeded, but its response was lost.
                self.demand = Some(Demand::Gone);
                None
            }
            // It was on its way for so long that its lease is over.
            (
                Asked::Put(_),
                Response::Service(Answer::Kv(Reply {
                    result: Err(KvError::LeaseNotFound), ..
                })),
            ) if self.revokes > 0 => None,
            (_, other) => Some(format!("{other:?}")),
        }
    }

    fn hear_reply(&mut self, asked: &Asked, reply: &OpReply) -> Option<String> {
        match (asked, reply) {
            (Asked::Put(key), OpReply::Put { .. }) => self.known.push(*key),
            (Asked::Count(times), OpReply::Put { .. }) => {
                self.known.extend((*times == 1).then_some(COUNTED));
                self.counted = *times;
            }
            (Asked::Grant, OpReply::LeaseGrant { id, .. }) => self.lease = Some(*id),
            (Asked::Revoke, OpReply::LeaseRevoke) => self.demand = Some(Demand::Gone),
            (Asked::Look { known, counted }, OpReply::Range(found)) => {
                return self.compare((*known, *counted), found);
            }
            (_, other) => return Some(format!("{other:?}")),
        }
        None
    }

    /// Checks that each acknowledged key appears once, and that no unwritten key appears.
    fn compare(&mut self, (known, counted): (usize, u64), found: &RangeReply) -> Option<String> {
        let numbers = ask::numbers(found);
        if numbers.len() != found.kvs.len() || numbers.len() as u64 != found.count {
            return Some(format!("{} keys of {}", numbers.len(), found.count));
        }
        if !numbers.is_sorted_by(|one, next| one < next) {
            return Some(format!("keys twice, or out of order: {numbers:?}"));
        }
        if let Some(made_up) = numbers.last().filter(|last| **last > self.asked) {
            return Some(format!("key {made_up}, and nobody asked for it"));
        }
        let times = found.kvs.first().filter(|_| numbers.first() == Some(&COUNTED));
        let times = times.map_or(0, |kv| kv.version);
        if !(counted..=self.counted + 1).contains(&times) {
            let acknowledged = self.counted;
            return Some(format!("{times} times counted, {acknowledged} times acknowledged"));
        }
        let ends = self.demand == Some(Demand::Gone);
        let there = |key: &&u64| numbers.binary_search(key).is_ok();
        let must = |key: &&u64| !ends || !self.leased.contains(key);
        let lost = self.known.iter().take(known).filter(must).find(|key| !there(key));
        if let Some(lost) = lost {
            return Some(format!("key {lost} was acknowledged and is not there"));
        }
        match self.demand {
            Some(Demand::Show(node)) => self.demand = Some(self.behind(node)),
            Some(Demand::Gone) if !self.leased.iter().any(|key| there(&key)) => {
                self.demand = Some(Demand::Rest);
            }
            _ => {}
        }
        None
    }

    /// What comes after a node that shows everything.
    const fn behind(&self, node: usize) -> Demand {
        match self.lease {
            _ if node + 1 < self.nodes => Demand::Show(node + 1),
            Some(_) => Demand::Revoke,
            None => Demand::Rest,
        }
    }
}

fn id() -> KeyspaceId {
    KeyspaceId::named(NAME)
}

fn write(command: Command) -> Request {
    ask::request(id(), Body::Write(command.into()))
}

/// The counted key is written for the `times`th time.
fn count(times: u64) -> Request {
    let put = Put {
        key: format!("{COUNTED:08}").into(),
        value: Some(Bytes::new()),
        lease: Some(0),
        want_previous: false,
    };
    Request { number: Some((1, times)), ..write(Command::Put(put)) }
}

fn look() -> Request {
    ask::keys_of(id())
}
