//! Writes and deletes keys one at a time, records the log position of each change, and checks the
//! keys after a recovery.

use crate::faults::impatient::stores::{Store, is_acknowledgement, keys_in};
use crate::hardware::disk::{Crash, Moment};
use crate::params::{Disaster, RecoveryParams};
use crate::record::describe;
use crate::record::{Violation, name};
use crate::workload::generate;
use crate::world::{Observed, World};
use base::prng::Prng;
use base::{GroupId, Index, NodeId, RequestId, Time};
use etcd::{Command, DeleteRange, KeyRange};
use metadata::keyspace::{NewKeyspace, Partition, ServiceKind};
use node::event::{Body, Request, Response, Served};
use std::collections::BTreeMap;

/// The number of election timeouts within which every step must succeed.
pub(super) const ELECTIONS_MAX: u32 = 120;

/// The result of a script step. The first violation ends the script.
pub(super) type Outcome<T = ()> = Result<T, Violation>;

/// A log index for each group.
pub(super) type Positions = BTreeMap<GroupId, Index>;

/// A key with an acknowledged put. It is written once and deleted at most once.
#[derive(Debug)]
struct Key {
    number: u64,
    store: Store,
    group: GroupId,
    written: Index,
    deletion: Deletion,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Deletion {
    NotRequested,
    Unknown,
    At(Index),
}

/// The state of the script.
pub(super) struct Client {
    pub(super) params: RecoveryParams,
    pub(super) prng: Prng,
    /// The steps so far, one per line.
    pub(super) transcript: String,
    keys: Vec<Key>,
    last_key: u64,
}

impl Client {
    pub(super) const fn new(params: RecoveryParams, prng: Prng) -> Self {
        Self { params, prng, transcript: String::new(), keys: Vec::new(), last_key: 0 }
    }

    pub(super) fn log(&mut self, world: &World, what: &str) {
        self.transcript += &format!("\n  {} {what}", world.now());
    }

    pub(super) fn keyspace(
        &self,
        store: Store,
        service: ServiceKind,
        shards: usize,
    ) -> NewKeyspace {
        NewKeyspace {
            name: store.name().into(),
            service,
            shards,
            replicas: Some(self.params.replicas),
            partition: Partition::default(),
            protocol: None,
        }
    }

    pub(super) fn stop(&mut self, world: &mut World, node: usize) {
        self.log(world, &format!("stop {}", name(node)));
        let crash = if self.prng.chance(1, 2) { Crash::Kill } else { Crash::Power };
        world.faults().crash(node, crash, Moment::Now);
    }

    pub(super) fn start(&mut self, world: &mut World, node: usize) {
        self.log(world, &format!("start {}", name(node)));
        world.counts.restarts += 1;
        world.start(node, None);
    }

    /// Runs the world for a number of election timeouts.
    pub(super) fn wait(&self, world: &mut World, elections: u32) -> Outcome {
        self.wait_for(world, world.params.election * elections)
    }

    pub(super) fn wait_for(&self, world: &mut World, span: core::time::Duration) -> Outcome {
        run_until(world, world.now() + span, None).map(drop)
    }

    /// Returns positions that cover every acknowledged write.
    pub(super) fn last_writes(&self) -> Positions {
        self.keys.iter().map(|it| (it.group, Index(u64::MAX))).collect()
    }

    /// Retries a request at random nodes until `is_final` accepts the response.
    pub(super) fn repeat(
        &mut self,
        world: &mut World,
        request: &Request,
        is_final: impl Fn(&Response) -> bool,
    ) -> Outcome<Response> {
        let end = world.now() + world.params.election * ELECTIONS_MAX;
        loop {
            let node = self.any_node(world);
            match call(world, node, request.clone())? {
                Some((response, _)) if is_final(&response) => return Ok(response),
                last if world.now() > end => {
                    let last = describe::optional(last.map(|(it, _)| describe::response(&it)));
                    let body = describe::traffic::request(request);
                    let what = format!(
                        "a request did not succeed in time; last response from {}: {last}\n    \
                         request: {body}",
                        name(node)
                    );
                    return Err(Violation::new("recovery/serves", what));
                }
                _ => self.wait(world, 1)?,
            }
        }
    }

    fn any_node(&mut self, world: &World) -> usize {
        self.prng.pick(&world.up()).copied().unwrap_or_default()
    }

    fn stores(&self) -> &'static [Store] {
        if self.params.disaster == Disaster::DamagedShard {
            &[Store::Sharded]
        } else {
            &[Store::Default, Store::Sharded, Store::Consul]
        }
    }

    fn next_put(&mut self, store: Store) -> Request {
        self.last_key += 1;
        let value = self.last_key.to_le_bytes().repeat(self.prng.between(1, 60) as usize);
        store.write(NodeId::ZERO, self.last_key, value.into())
    }

    pub(super) fn put_without_waiting(&mut self, world: &mut World, node: usize) {
        world.request(node, self.next_put(Store::Default));
    }

    /// Sends one phase of puts and deletions. They are never retried, so the log has at most one
    /// put and one deletion per key.
    pub(super) fn write_some(&mut self, world: &mut World) -> Outcome {
        for _ in 0..self.params.writes {
            let stores = self.stores();
            let store = self.prng.pick(stores).copied().unwrap_or(Store::Default);
            if store != Store::Consul && self.prng.chance(1, 3) {
                self.delete_one(world, store)?;
                continue;
            }
            let put = self.next_put(store);
            if let Some(Served { group, index, .. }) = self.write(world, put)? {
                let number = self.last_key;
                let deletion = Deletion::NotRequested;
                self.keys.push(Key { number, store, group, written: index, deletion });
            }
        }
        Ok(())
    }

    /// Deletes the oldest key. It is the most likely to be in a checkpoint, from which a faulty
    /// recovery could resurrect it.
    fn delete_one(&mut self, world: &mut World, store: Store) -> Outcome {
        let is_present = |it: &Key| it.store == store && it.deletion == Deletion::NotRequested;
        let Some(at) = self.keys.iter().position(is_present) else { return Ok(()) };
        let mut key = self.keys.remove(at);
        let range = KeyRange::One(key.number.to_string().into());
        let delete = Command::DeleteRange(DeleteRange { range, want_previous: false });
        let request = generate::request(store.keyspace(), Body::Write(delete.into()));
        let served = self.write(world, request)?;
        key.deletion = served.map_or(Deletion::Unknown, |it| Deletion::At(it.index));
        self.keys.push(key);
        Ok(())
    }

    /// Sends a write, and returns its log position if it was acknowledged.
    fn write(&mut self, world: &mut World, request: Request) -> Outcome<Option<Served>> {
        let node = self.any_node(world);
        match call(world, node, request)? {
            Some((response, served)) if is_acknowledgement(&response) => Ok(served),
            _ => self.wait(world, 1).map(|()| None),
        }
    }

    /// Checks that the keys in `store` reflect every write up to each group's `readable` position,
    /// and are the result of a prefix of that group's log. Then checks that the keyspace accepts a
    /// write.
    pub(super) fn check(
        &mut self,
        world: &mut World,
        store: Store,
        readable: &Positions,
    ) -> Outcome {
        let Some(read) = store.read() else { return Ok(()) };
        let response = self.repeat(world, &read, is_acknowledgement)?;
        let found = keys_in(&response).unwrap_or_default();
        // Find the last visible write and the first missing write in each group.
        let mut visible = readable.clone();
        let mut missing: BTreeMap<GroupId, (Index, String)> = BTreeMap::new();
        for key in self.keys.iter().filter(|it| it.store == store) {
            let number = key.number;
            let (shown, lost) = match (found.contains(&number), key.deletion) {
                (true, Deletion::At(index)) => (key.written, Some((index, "deletion"))),
                (true, _) => (key.written, None),
                (false, Deletion::NotRequested) => (Index::ZERO, Some((key.written, "put"))),
                (false, _) => (Index::ZERO, None),
            };
            let last = visible.entry(key.group).or_default();
            *last = shown.max(*last);
            if let Some((index, what)) = lost
                && missing.get(&key.group).is_none_or(|(first, _)| index < *first)
            {
                missing.insert(key.group, (index, format!("the {what} of key {number}")));
            }
        }
        for (group, (index, what)) in missing {
            let last = visible.get(&group).copied().unwrap_or_default();
            if index <= last {
                let what = format!(
                    "{what} (entry {index} of {group}) was lost, although the log was readable \
                     or was recovered up to entry {last}"
                );
                return Err(Violation::new("recovery/lost", what));
            }
        }
        let put = self.next_put(store);
        self.repeat(world, &put, is_acknowledgement).map(drop)
    }
}

/// Sends a request once. Returns `None` if no response arrives.
pub(super) fn call(
    world: &mut World,
    node: usize,
    request: Request,
) -> Outcome<Option<(Response, Option<Served>)>> {
    let id = world.request(node, request);
    let end = world.now() + world.params.request_timeout * 2;
    let response = run_until(world, end, id)?;
    match response {
        None => world.counts.unknown += 1,
        Some((Response::Error(_), _)) => world.counts.failed += 1,
        Some(_) => world.counts.ok += 1,
    }
    Ok(response)
}

/// Steps the world until `end`, or until the response to `awaited` arrives.
fn run_until(
    world: &mut World,
    end: Time,
    awaited: Option<RequestId>,
) -> Outcome<Option<(Response, Option<Served>)>> {
    while world.violations.is_empty() && world.step(end) {
        for observed in core::mem::take(&mut world.observed) {
            if let Observed::Response { id, response, served, .. } = observed
                && Some(id) == awaited
            {
                return Ok(Some((response, served)));
            }
        }
    }
    if world.violations.is_empty() { Ok(None) } else { Err(world.violations.remove(0)) }
}

/// Lists the position of each group, for the transcript.
pub(super) fn describe_positions(positions: &Positions) -> String {
    describe::list(positions.iter().map(|(group, index)| format!("{index} in {group}")))
}
