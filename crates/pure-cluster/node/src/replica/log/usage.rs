//! Measures the memory that a replica uses, for the node's [account](crate::state::memory).

use crate::replica::Replica;
use crate::state::memory::{MemoryAccount, Usage};

impl Replica {
    /// Charges the account for what this replica uses now.
    pub(crate) fn update_charge(&mut self, memory: &mut MemoryAccount) {
        let usage = self.usage();
        memory.update(&mut self.log.charge, usage);
    }

    fn usage(&self) -> Usage {
        let Self { log, state, writes, checkpoints, .. } = self;
        let uncommitted = log.protocol().uncommitted_bytes() as u64;
        let unapplied = log.unapplied.bytes();
        // The entries of a group that cannot make progress must not hold back the other shards of
        // its keyspace. Nothing is added to them in the meantime.
        let in_flight = match log.leader() {
            Some(_) if log.leads() => uncommitted.max(log.unsynced_bytes()) + unapplied,
            Some(_) if self.is_caught_up() => {
                uncommitted + unapplied + writes.pending.forwarded_bytes()
            }
            Some(_) => writes.pending.forwarded_bytes(),
            None => 0,
        };
        Usage {
            stored: state.machine.size().small,
            in_flight,
            queued: log.unsynced_bytes().max(unapplied),
            unsaved: self.unsaved_bytes(),
            fetching: checkpoints.fetch.as_ref().map_or(0, |it| it.buffer_bytes()),
        }
    }

    /// Estimates the size of the large values that are in memory because no checkpoint has stored
    /// them yet.
    pub(crate) fn unsaved_bytes(&self) -> u64 {
        self.machine().large_values().bytes.min(self.checkpoints.stored.unsaved_value_bytes())
    }
}
