//! One client per store, which writes consecutive keys and detects when writes stop succeeding.

use super::stores::{Store, is_acknowledgement};
use crate::world::World;
use base::{RequestId, Time};
use bytes::Bytes;
use node::event::Response;

/// The number of election timeouts after which a client retries at a random node.
const ATTEMPT_ELECTIONS: u32 = 2;

/// The number of consecutive keys that is usually enough to reach every shard.
const SHARDED_WRITES: u64 = 6;

/// A client that retries each write until it is acknowledged, so a single unavailable shard blocks
/// it.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) store: Store,
    /// The next key to write. All lower keys have been acknowledged.
    pub(super) next_key: u64,
    /// The time since which the current write has been expected to succeed.
    pub(super) waiting_since: Time,
    /// The operator is waiting for all keys below this one.
    awaited: u64,
    /// The pending attempts to write `next_key`. A late response to any of them counts.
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

    /// Starts a check that the store accepts writes from `now` onward. Responses to earlier
    /// attempts are ignored.
    pub(super) fn begin_proof(&mut self, now: Time) {
        self.awaited =
            self.next_key + if self.store == Store::Sharded { SHARDED_WRITES } else { 1 };
        self.attempts.clear();
        self.next_attempt = now;
    }

    pub(super) const fn is_awaited(&self) -> bool {
        self.next_key < self.awaited
    }

    /// Sends a write to `node` if one is due.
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
