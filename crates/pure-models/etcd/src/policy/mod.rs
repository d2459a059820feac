//! What a node does for an etcd keyspace by itself: it compacts old history.
//! It uses `apply` and `request`.

mod compactor;

use crate::apply::state::Data;
use crate::request::{Command, Compact};
use base::{Revision, Time};
use compactor::Compactor;
use core::time::Duration;
use model::Limits;
use model::quota::{Shortage, Space, is_history_too_large, is_history_worth_freeing};

type Machine = model::machine::Machine<Data>;

/// The unreplicated state of an etcd keyspace on one node.
#[derive(Debug)]
pub struct Policy {
    compactor: Compactor,
}

impl model::machine::Policy<Data> for Policy {
    fn new(limits: Limits) -> Self {
        Self { compactor: Compactor::new(limits.keep_history).or_revisions(limits.keep_revisions) }
    }

    /// On the leader, a compaction if history is old or takes too much space.
    fn housekeeping(
        &mut self,
        machine: &Machine,
        space: &Space,
        leads: bool,
        now: Time,
    ) -> Option<Command> {
        // `recover keys` reads a restored copy as it was at the restore. The copy's leases soon expire, and that alone must not
        // cause the restored state to be compacted away.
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
    /// The revision to compact because history is too large. Waits until the previous compaction is swept, because
    /// garbage would otherwise fill memory.
    fn history_over_quota(&self, machine: &Machine, space: &Space) -> Option<Revision> {
        // No client can compact a keyspace with several shards.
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
