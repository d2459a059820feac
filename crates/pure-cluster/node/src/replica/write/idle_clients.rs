//! Decides which clients a leader evicts from its shard's deduplication table when memory is scarce.
//!
//! Each shard remembers the last idempotent write of up to 10,000 clients, and clients cannot delete
//! those records. With many shards, short-lived clients would eventually fill a node's memory. Only
//! idle clients are evicted, because they have no write to retry. Their next write is rejected
//! without any effect, and they start over with a new ID.

use any_model::State;
use base::{Index, Time};
use bytes::Bytes;
use core::time::Duration;
use model::machine::rebuild::ShardPhase;

/// The time for which a client must have been idle. This is much longer than a request timeout.
const IDLE_TIME_MIN: Duration = Duration::from_secs(30);

/// Relates log indexes to node time, since the table only records the index of each write.
#[derive(Debug, Default)]
pub(crate) struct IdleClients {
    /// True if a node that holds this shard needs the memory.
    pub(crate) is_eviction_wanted: bool,
    /// An index that was applied at least [`IDLE_TIME_MIN`] ago.
    idle: Option<Index>,
    /// The applied index at a later time. It replaces `idle` once it is old enough.
    next: Option<(Time, Index)>,
}

impl IdleClients {
    /// Returns the entry that evicts the idle clients, if that is wanted and there are any.
    pub(crate) fn eviction(&mut self, now: Time, state: &State) -> Option<Bytes> {
        if state.rebuild_state().phase != ShardPhase::Open {
            // The writes that a new shard inherits have no index, so their age starts when it opens.
            (self.idle, self.next) = (None, None);
        } else if self.next.is_none_or(|(since, _)| now.since(since) >= IDLE_TIME_MIN) {
            self.idle = self.next.replace((now, state.applied())).map(|(_, index)| index);
        }
        state.eviction_of_clients(self.idle.filter(|_| self.is_eviction_wanted)?)
    }
}
