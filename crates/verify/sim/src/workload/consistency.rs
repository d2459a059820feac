//! Sessions that write a few keys in a sharded keyspace and read them at every consistency level.
//!
//! Most calls go to a random node and carry the session's token. After the faults end, every node
//! must serve every level again.

use super::pending::{Pending, Sent};
use super::{Driver, Workload, generate};
use crate::check::consistency::{self, Access, KeyState, SessionCall};
use crate::hardware::host::local;
use crate::record::describe;
use crate::record::history::etcd_result;
use crate::record::{Violation, name};
use crate::world::{Message, Observed, World};
use base::consistency::{Choice, Consistency, Level, Positions};
use base::prng::Prng;
use base::{GroupId, Index, KeyspaceId, Time};
use core::fmt;
use core::ops::Range;
use core::time::Duration;
use etcd::{Command, KeyRange, KeyValue, OpResult, Put, Query, RangeQuery};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use model::{BadRequest, RequestError};
use node::event::{Body, Request, Response, Served, StateQuery};
use std::sync::Arc;

const NAME: &str = "levels";
/// The number of sessions. The last three each stick to one node, so that they also read from nodes
/// that are far behind.
const SESSIONS: usize = 9;
const MOVING: usize = 6;
const KEYS: u64 = 6;

/// The time when a scenario's calls start. By then, the shards have elected their first leaders.
const SCENARIO_START: Duration = Duration::from_secs(1);

/// The call timeout in a scenario. It is short because a session that waits at an isolated node
/// cannot make other calls.
const SCENARIO_TIMEOUT: Duration = Duration::from_millis(100);

/// The deadline for the final reads, in election timeouts.
const ELECTIONS_MAX: u32 = 200;

/// The kind of a pending request.
#[derive(Clone, Debug)]
enum Requested {
    /// Creates the keyspace, or lists its shards.
    Keyspace,
    /// The call at this history index, which accesses these keys.
    Call(usize, Range<u64>),
    /// A session read with a forged token from the future.
    Forged,
}

/// The timer for a session's next call.
struct SessionDue(usize);

/// The workload of the `consistency` theme.
#[derive(Debug)]
pub(crate) struct ConsistencyWorkload {
    prng: Prng,
    /// Whether the run is a hand-written scenario. If so, every node holds every shard, and reads
    /// use only the levels in `menu`.
    is_scenario: bool,
    /// The levels to read at: each individual level, and one list of levels.
    menu: Vec<Consistency>,
    /// The shards, once the keyspace exists.
    groups: Vec<GroupId>,
    tokens: [Positions; SESSIONS],
    pending: Pending<Requested>,
    history: Vec<SessionCall>,
    /// The final reads that still have to succeed, each with its node. `None` during the fault
    /// phase.
    last_reads: Option<Vec<(usize, Consistency)>>,
}

impl Workload for ConsistencyWorkload {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(SessionDue(session)) = message.get() {
            self.on_timer(*session, world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, served, .. } => {
                let Some(Sent { node, actor, kind, .. }) = self.pending.take(*id) else { return };
                if !self.on_response(actor, &kind, served.as_ref(), response, world) {
                    let what = format!(
                        "{} returned an unexpected response to {kind}: {}",
                        name(node),
                        describe::response(response)
                    );
                    world.violations.push(Violation::new("consistency", what));
                }
                self.schedule_next(actor, world);
            }
            Observed::Down { node } => {
                for sent in self.pending.take_lost(*node) {
                    self.schedule_next(sent.actor, world);
                }
            }
            _ => {}
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.last_reads = Some(Vec::new());
    }

    fn verify(&mut self, driver: &mut Driver) {
        if self.groups.is_empty() {
            return;
        }
        let at_each = |node| self.menu.iter().map(move |levels| (node, *levels));
        self.last_reads = Some(driver.world.up().into_iter().flat_map(at_each).collect());
        driver.world.set_timer(Duration::ZERO, SessionDue(0));
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        if !driver.run_until(self, end, |it, _| it.last_reads.iter().all(Vec::is_empty)) {
            let reads = self.last_reads.iter().flatten();
            let reads =
                describe::list(reads.map(|(node, level)| format!("{level} at {}", name(*node))));
            let what = format!("these reads did not succeed after the faults ended: {reads}");
            driver.world.violations.push(Violation::new("consistency", what));
        }
    }

    fn check_history(&mut self, driver: &mut Driver) {
        driver.world.violations.extend(consistency::check(&self.history));
    }

    fn report(&mut self, driver: &mut Driver) {
        driver.findings.session_calls = core::mem::take(&mut self.history);
    }
}

impl ConsistencyWorkload {
    pub(crate) fn new(mut prng: Prng, is_scenario: bool, world: &mut World) -> Self {
        let election = world.params.election;
        (0..SESSIONS).for_each(|session| world.set_timer(election, SessionDue(session)));
        let (bound, limit) = if is_scenario {
            (Duration::from_millis(500), Duration::from_millis(50))
        } else {
            (prng.span(election / 20, election * 2), prng.span(election / 50, election))
        };
        let levels = [Level::Linearizable, Level::Session, Level::bounded(bound), Level::Eventual];
        let list = [
            Level::Linearizable.within(limit),
            Level::Session.within(limit / 2),
            Level::Eventual.into(),
        ];
        let menu =
            levels.map(Consistency::only).into_iter().chain(Consistency::list(&list)).collect();
        Self {
            prng,
            is_scenario,
            menu,
            groups: Default::default(),
            tokens: Default::default(),
            pending: Default::default(),
            history: Default::default(),
            last_reads: None,
        }
    }

    fn schedule_next(&mut self, session: usize, world: &mut World) {
        // Sometimes read immediately after a write, which is when replicas are most likely to be
        // behind.
        let longest = world.params.election / if self.prng.chance(1, 2) { 1_000 } else { 3 };
        world.set_timer(self.prng.span(Duration::ZERO, longest), SessionDue(session));
    }

    fn on_timer(&mut self, session: usize, world: &mut World) {
        let is_over = self.last_reads.as_ref().is_some_and(|it| session > 0 || it.is_empty());
        if is_over || self.pending.has(session) {
            return;
        }
        let last_read = self.last_reads.as_ref().and_then(|it| it.last().copied());
        let node = match last_read {
            Some((node, _)) => Some(node),
            None if session >= MOVING => Some(session % world.size()),
            None => self.prng.pick(&world.up()).copied(),
        };
        let Some(node) = node.filter(|_| session == 0 || !self.groups.is_empty()) else {
            return self.schedule_next(session, world);
        };
        let (requested, mut request) = match last_read {
            _ if self.groups.is_empty() => (Requested::Keyspace, self.create(world)),
            Some((_, levels)) => self.read(session, node, levels, 0..KEYS, world),
            None => self.next(session, node, world),
        };
        if self.is_scenario || last_read.is_none() && self.prng.chance(1, 2) {
            let election = world.params.election;
            let timeout = if self.is_scenario {
                SCENARIO_TIMEOUT
            } else {
                self.prng.span(election / 10, election)
            };
            request.deadline = local(world.now(), world.hosts.at(node)) + timeout;
        }
        if !self.pending.send(session, node, requested, request, world) {
            self.schedule_next(session, world);
        }
    }

    fn create(&mut self, world: &World) -> Request {
        // The keyspace may already exist if a response was lost.
        if self.prng.chance(1, 2) {
            return generate::of_cluster(Body::Read(StateQuery::Keyspaces));
        }
        // If members can leave, the remaining nodes must be able to hold all replicas.
        let most = (world.size() as u64 - u64::from(world.params.changes_members())).min(3);
        let fewer = !self.is_scenario && self.prng.chance(1, 4);
        generate::of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Create(NewKeyspace {
            name: NAME.into(),
            service: ServiceKind::Etcd,
            shards: self.prng.between(1, 3) as usize,
            replicas: Some(if fewer { self.prng.between(1, most) } else { most } as usize),
            partition: Partition::default(),
            protocol: Some(world.params.protocol),
        })))
    }

    fn next(&mut self, session: usize, node: usize, world: &mut World) -> (Requested, Request) {
        let key = self.prng.below(KEYS);
        let keys = if self.prng.chance(1, 2) { 0..KEYS } else { key..key + 1 };
        match self.prng.below(40) {
            0 => {
                let mut future = Positions::default();
                self.groups.iter().for_each(|group| future.advance(*group, Index(1 << 40)));
                let read = range(&keys).with(Consistency::SESSION);
                (Requested::Forged, Request { session: Some(Arc::new(future)), ..read })
            }
            1..=10 => {
                let place = self.record(session, node, Access::Write(key), world);
                let name = key.to_string().into();
                let value = Some(place.to_string().into());
                let put = Put { key: name, value, lease: Some(0), want_previous: true };
                (
                    Requested::Call(place, key..key + 1),
                    request(Body::Write(Command::Put(put).into())),
                )
            }
            11..=20 if !self.is_scenario => {
                let levels = self.any_list(world.params.election);
                self.read(session, node, levels, keys, world)
            }
            _ => {
                let levels = self.prng.pick(&self.menu).copied().unwrap_or_default();
                self.read(session, node, levels, keys, world)
            }
        }
    }

    /// Returns a random list of consistency levels, with random staleness bounds and time limits.
    fn any_list(&mut self, election: Duration) -> Consistency {
        let bounded = Level::bounded(self.prng.span(Duration::ZERO, election));
        let mut levels = [Level::Linearizable, Level::Session, bounded, Level::Eventual];
        levels.swap(1, self.prng.between(1, 2) as usize);
        let mut choose = |level: Level| {
            let limit = self.prng.span(Duration::ZERO, election / 4);
            self.prng.chance(1, 2).then(|| level.within(limit))
        };
        let choices: Vec<Choice> = levels.into_iter().filter_map(&mut choose).collect();
        Consistency::list(&choices).unwrap_or(Consistency::SESSION)
    }

    fn read(
        &mut self,
        session: usize,
        node: usize,
        requested: Consistency,
        keys: Range<u64>,
        world: &mut World,
    ) -> (Requested, Request) {
        let place = self.record(session, node, Access::Read { requested, served: None }, world);
        let token = self.tokens.get(session).filter(|_| !self.prng.chance(1, 30));
        let token = token.cloned().unwrap_or(Positions::OVERFLOWED);
        let read = Request { session: Some(Arc::new(token)), ..range(&keys).with(requested) };
        (Requested::Call(place, keys), read)
    }

    /// Adds a call to the history, and returns its index.
    fn record(&mut self, session: usize, node: usize, access: Access, world: &mut World) -> usize {
        let began = world.at();
        let seen = Vec::new();
        self.history.push(SessionCall { session, node, began, ended: None, access, seen });
        self.history.len() - 1
    }

    /// Records a response. Returns false if the response is not valid for the request.
    fn on_response(
        &mut self,
        session: usize,
        requested: &Requested,
        served: Option<&Served>,
        response: &Response,
        world: &mut World,
    ) -> bool {
        let is_transient = matches!(
            response,
            Response::Error(RequestError::Unavailable(_) | RequestError::Unknown(_))
        );
        let (place, keys) = match requested {
            Requested::Call(place, keys) => (*place, keys.clone()),
            Requested::Forged => {
                return is_transient
                    || *response == Response::Error(BadRequest::SessionFromFuture.into());
            }
            Requested::Keyspace => {
                if let Response::Keyspaces(all) = response {
                    let shards = all.iter().filter(|it| it.name == NAME).flat_map(|it| &it.shards);
                    self.groups = shards.map(|shard| shard.group).collect();
                }
                if self.is_scenario && world.now() < Time::ZERO + SCENARIO_START {
                    self.groups.clear();
                }
                return true;
            }
        };
        let Some(call) = self.history.get_mut(place) else { return false };
        call.ended = Some(world.at());
        let (Some(position), etcd_result!(Ok(result))) = (served, response) else {
            return is_transient;
        };
        self.tokens.get_mut(session).into_iter().for_each(|token| position.advance(token));
        match (&mut call.access, result) {
            (Access::Write(key), OpResult::Put { previous }) => {
                let version = previous.as_ref().map_or(1, |it| it.version + 1);
                call.seen.push(KeyState { key: *key, version, writer: Some(place) });
                true
            }
            (Access::Read { requested, served }, OpResult::Range(found)) => {
                call.seen = keys.map(|key| key_state(key, &found.kvs)).collect();
                *served =
                    requested.best(position.freshness).map(|it| (it, position.freshness.age_ms));
                world.counts.weak_reads += u64::from(!position.freshness.linearizable);
                if let Some(last_reads) = &mut self.last_reads {
                    last_reads.pop_if(|last| *last == (call.node, *requested));
                }
                served.is_some()
            }
            _ => false,
        }
    }
}

fn request(body: Body) -> Request {
    generate::request(KeyspaceId::named(NAME), body)
}

/// Builds a read of one key or of all keys.
fn range(keys: &Range<u64>) -> Request {
    let range = if keys.end - keys.start == 1 {
        KeyRange::One(keys.start.to_string().into())
    } else {
        generate::everything()
    };
    request(Body::Read(Query::Range(RangeQuery::of(range)).into()))
}

fn key_state(key: u64, found: &[KeyValue]) -> KeyState {
    let found = found.iter().find(|it| it.key == key.to_string());
    let writer = found.and_then(|it| core::str::from_utf8(&it.value).ok()?.parse().ok());
    KeyState { key, version: found.map_or(0, |it| it.version), writer }
}

impl fmt::Display for Requested {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Keyspace => "a keyspace request",
            Self::Call(..) => "a session call",
            Self::Forged => "a read with a forged session token",
        })
    }
}
