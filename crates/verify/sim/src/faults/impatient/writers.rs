//! One client for each store, which writes numbered keys and notices when the writes stop.

use super::stores::{Store, is_acknowledgement};
use crate::world::World;
use base::{RequestId, Time};
use bytes::Bytes;
use node::event::Response;

/// After so many election timeouts a client tries again, at any node.
const ATTEMPT_ELECTIONS: u32 = 2;

/// So many keys in a row reach all shards in most cases.
const SHARDED_WRITES: u64 = 6;

/// A client that repeats each write until it is acknowledged, so one lost shard stops it.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) store: Store,
    /// All keys below this one are acknowledged.
    pub(super) next_key: u64,
    /// Since when it has had a right to an acknowledgement.
    pub(super) waiting_since: Time,
    /// The operator waits for the keys below this one.
    awaited: u64,
    /// The attempts to write `next_key`. A late response counts too.
    attempts: Vec<RequestId>,
    next_attempt: Time,
}

impl Writer {
    pub(super) const fn new(store: Store, next_key: u64, now: Time) -> Self {
        Self {
            store,
            next_key,
            waiting_since: now,
            awaited: 0,
            attempts: Vec::new(),
            next_attempt: now,
        }
    }

    /// Begins to show that the store takes writes from `now` on. Earlier attempts prove nothing.
    pub(super) fn begin_proof(&mut self, now: Time) {
        self.awaited =
            self.next_key + if self.store == Store::Sharded { SHARDED_WRITES } else { 1 };
        self.attempts.clear();
        self.next_attempt = now;
    }

    pub(super) const fn is_awaited(&self) -> bool {
        self.next_key < self.awaited
    }

    /// Sends a write to this node, if one is due.
    pub(super) fn on_tick(&mut self, node: usize, world: &mut World) {
        if self.next_attempt <= world.now() {
            let request =
                self.store.write(world.hosts.at(node).id, self.next_key, Bytes::from_static(b"v"));
            self.attempts.extend(world.request(node, request));
            self.next_attempt = world.now() + world.params.election * ATTEMPT_ELECTIONS;
        }
    }

    pub(super) fn on_response(&mut self, id: RequestId, response: &Response, world: &mut World) {
        if !self.attempts.contains(&id) {
            return;
        }
        let now = world.now();
        if !is_acknowledgement(response) {
            self.next_attempt = now + world.params.heartbeat;
            return;
        }
        world.counts.ok += 1;
        world.counts.unknown += self.attempts.len() as u64 - 1;
        self.attempts.clear();
        self.next_key += 1;
        self.waiting_since = now;
        self.next_attempt = if self.is_awaited() { now } else { now + world.params.election };
    }
}
