//! Holds back a replica's client writes while its keyspace has too much in flight.
//!
//! A write that waits here uses no more memory than its request already did. Once it is proposed, it
//! is also copied into a frame for each follower, and takes up memory on each of them. The writes
//! wait in a queue, so that small ones cannot starve a large one.

use super::pending::{WriteOrigin, WriteOutcome};
use crate::replica::Replica;
use crate::replica::turn::TurnContext;
use base::RequestId;
use bytes::Bytes;
use consensus::entry::ENTRY_COST;
use model::Unavailable;

impl Replica {
    /// Submits a command to the group's leader, and later reports the outcome to `owner`. Only a
    /// client's write to a shard has to wait for memory.
    pub(crate) fn write(&mut self, turn: &mut TurnContext<'_>, owner: WriteOrigin, body: Bytes) {
        if let WriteOrigin::Client(id) = owner
            && self.state.machine.metadata().is_none()
            && self.log.leader().is_some()
        {
            if self.awaits_checkpoint(turn, id) {
                return self.writes.pending.park(owner, body);
            }
            if !self.writes.throttled.is_empty() || !self.maybe_charge(turn, id, body.len()) {
                base::sometimes!(WriteThrottled);
                turn.memory.throttled.insert(self.log.sender.group);
                return self.writes.throttled.push_back((id, body));
            }
        }
        self.submit(turn, owner, body);
    }

    /// Submits the waiting writes for which there is memory now.
    pub(crate) fn resume_writes(&mut self, turn: &mut TurnContext<'_>) {
        while let Some((id, body)) = self.writes.throttled.pop_front() {
            let owner = WriteOrigin::Client(id);
            let is_full = self.state.space.is_some_and(|it| it.out_of_memory.is_some());
            if !turn.requests.has(id) || is_full && turn.requests.growth_of(id) > 0 {
                // Either the client has gone, or the memory has filled up since the write was
                // admitted. A retry gets the alarm.
                let result = Err(Unavailable::TooManyRequests.into());
                self.writes.outcomes.push(WriteOutcome { owner, result });
            } else if self.log.leader().is_none() || self.awaits_checkpoint(turn, id) {
                self.writes.pending.park(owner, body);
                self.log.dirty = true;
            } else if self.maybe_charge(turn, id, body.len()) {
                self.submit(turn, owner, body);
            } else {
                self.writes.throttled.push_front((id, body));
                turn.memory.throttled.insert(self.log.sender.group);
                break;
            }
        }
        if self.writes.throttled.is_empty() {
            self.writes.throttled.shrink_to_fit();
        }
        self.advance(turn);
    }

    /// Returns true if client writes are waiting for memory or for a checkpoint.
    pub(crate) fn is_throttling(&self, turn: &TurnContext<'_>) -> bool {
        self.log.leader().is_some()
            && (!self.writes.throttled.is_empty() || self.has_too_many_unsaved(turn))
    }

    fn has_too_many_unsaved(&self, turn: &TurnContext<'_>) -> bool {
        self.checkpoints.is_far_behind(&self.state.machine)
            || turn.memory.has_too_many_unsaved(&self.log.charge)
    }

    /// Returns true if a write has to wait until a checkpoint has stored earlier large values.
    fn awaits_checkpoint(&self, turn: &TurnContext<'_>, id: RequestId) -> bool {
        // Use the growth rather than the body size: a put that keeps the existing value has a small
        // body, but copies the value.
        self.has_too_many_unsaved(turn)
            && turn.requests.growth_of(id) >= self.state.limits.large_value_bytes as u64
    }

    fn maybe_charge(&mut self, turn: &mut TurnContext<'_>, id: RequestId, bytes: usize) -> bool {
        let growth = turn.requests.growth_of(id);
        let bytes = growth.max((ENTRY_COST + bytes) as u64);
        let fits = turn.memory.maybe_start_write(&mut self.log.charge, bytes, growth > 0)
            || !self.writes.pending.any_sent()
                && turn.memory.maybe_start_lone_write(&mut self.log.charge, bytes);
        if !fits {
            self.log.on_queue_full(turn);
        }
        fits
    }

    fn submit(&mut self, turn: &mut TurnContext<'_>, owner: WriteOrigin, body: Bytes) {
        self.writes.write(turn, &mut self.log, &self.state.machine, owner, body);
        self.advance(turn);
    }
}
