//! Background maintenance for an etcd keyspace, which consists of compacting old history. It uses
//! `apply` and `request`.

mod compactor;

use crate::apply::state::Data;
use crate::request::{Command, Compact};
use base::{Revision, Time};
use compactor::Compactor;
use core::time::Duration;
use model::Limits;
use model::quota::{Shortage, Space, is_history_too_large, is_history_worth_freeing};

type Machine = model::machine::Machine<Data>;

/// The node-local maintenance state of an etcd keyspace. It is not replicated.
#[derive(Debug)]
pub struct Policy {
    compactor: Compactor,
}

impl model::machine::Policy<Data> for Policy {
    fn new(limits: Limits) -> Self {
        Self { compactor: Compactor::new(limits.keep_history).or_revisions(limits.keep_revisions) }
    }

    /// On the leader, returns a compaction if the history is too old or takes up too much space.
    fn housekeeping(
        &mut self,
        machine: &Machine,
        space: &Space,
        leads: bool,
        now: Time,
    ) -> Option<Command> {
        // `recover keys` reads a restored copy at the revision of the restore. The copy's leases
        // expire soon afterwards, and those deletions alone must not cause that revision to be
        // compacted.
        let old = self.compactor.tick(now, machine.store.revision());
        let old = old.filter(|_| leads && !machine.store.is_unwritten_since_restore());
        let revision = old.max(leads.then(|| self.history_over_quota(machine, space)).flatten());
        let advances = machine.store.compacted().max(Some(Revision::ZERO)) < revision;
        let compact = Compact { revision: revision?, physical: false };
        (advances && leads).then_some(Command::Compact(compact))
    }

    fn interval(&self) -> Duration {
        self.compactor.tick_interval()
    }
}

impl Policy {
    /// Returns the revision to compact at if the history is too large. Waits until the previous
    /// compaction has been swept, to keep garbage from filling up memory.
    fn history_over_quota(&self, machine: &Machine, space: &Space) -> Option<Revision> {
        // Clients cannot compact a sharded keyspace, so it is always compacted automatically.
        let is_automatic = self.compactor.has_period() || space.is_sharded;
        if !is_automatic || !machine.store.is_swept() {
            return None;
        }
        let history = machine.store.bytes_of_history();
        let held = machine.bytes_held();
        if space.is_disk_full && is_history_worth_freeing(held, history) {
            return Some(machine.store.revision());
        }
        let is_in_the_way = match machine.shortage() {
            Some(Shortage::Quota { needed, .. }) => {
                held + needed > space.quota && held - history + needed <= space.quota
            }
            Some(Shortage::Memory(_)) | None => false,
        };
        let in_memory = history - machine.store.large_values().history;
        let crowds_memory = space.history_max.is_some_and(|most| in_memory > most);
        (is_in_the_way || crowds_memory || is_history_too_large(space.quota, held, history)).then(
            || {
                base::sometimes!(HistoryCompactedForSpace);
                machine.store.middle()
            },
        )
    }
}
