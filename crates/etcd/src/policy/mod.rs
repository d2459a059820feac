//! What a node does for an etcd keyspace by itself: it enforces the quota and compacts old history.
//! It uses `apply`, `store` and `request`.

mod compactor;

use crate::apply::state::Data;
use crate::request::quota::cost;
use crate::request::{AlarmChange, Command, Compact};
use crate::store::pair::Pair;
use base::{NodeId, Revision, Time};
use compactor::Compactor;
use core::time::Duration;
use model::{Alarm, AlarmKind, Limits};

type Machine = model::machine::Machine<Data>;

/// The unreplicated state of an etcd keyspace on one node.
#[derive(Debug)]
pub struct Policy {
    quota: Option<u64>,
    compactor: Compactor,
    /// The quota is used up: an alarm is to be raised.
    alarm: bool,
}

impl model::machine::Policy<Data> for Policy {
    fn new(limits: Limits) -> Self {
        let compactor = Compactor::new(limits.keep_history).or_revisions(limits.keep_revisions);
        Self { quota: limits.quota, compactor, alarm: false }
    }

    /// If the command does not fit, an alarm is raised with the next housekeeping.
    fn has_space(&mut self, machine: &Machine, command: &Command) -> bool {
        let (mut cost, Some(quota)) = (cost(command), self.quota) else { return true };
        // A put that keeps its value stores that value again.
        let kept = |key| machine.store.get(key, machine.store.revision()).map_or(0, Pair::bytes);
        command.each_put(&mut |put| cost += if put.value.is_none() { kept(&put.key) } else { 0 });
        let fits = cost == 0 || bytes_held(machine).saturating_add(cost) <= quota;
        self.alarm |= !fits;
        fits
    }

    /// A `NoSpace` alarm or, on the leader, a compaction.
    fn housekeeping(
        &mut self,
        machine: &Machine,
        me: NodeId,
        leads: bool,
        now: Time,
    ) -> Option<Command> {
        self.alarm_to_raise(machine, me).or_else(|| self.old_history(machine, leads, now))
    }

    fn interval(&self) -> Duration {
        self.compactor.tick_interval()
    }

    fn is_idle(&self) -> bool {
        !self.alarm
    }
}

impl Policy {
    /// A `NoSpace` alarm, if this node hit the quota and has not raised one yet.
    fn alarm_to_raise(&mut self, machine: &Machine, me: NodeId) -> Option<Command> {
        if !core::mem::take(&mut self.alarm) {
            return None;
        }
        let alarm = Alarm { member: me.0, kind: AlarmKind::NoSpace };
        let change = AlarmChange { alarm, raise: true };
        let raised = machine.alarms.list().contains(&alarm);
        (!raised).then_some(Command::Alarm(change))
    }

    /// A compaction, if history is old or takes too much space.
    fn old_history(&mut self, machine: &Machine, leads: bool, now: Time) -> Option<Command> {
        let old = self.compactor.tick(now, machine.store.revision());
        let revision = old.max(self.history_over_quota(machine, leads));
        let advances = machine.store.compacted().max(Some(Revision::ZERO)) < revision;
        let compact = Compact { revision: revision?, physical: false };
        (advances && leads).then_some(Command::Compact(compact))
    }

    /// The revision to compact because history is too large. Waits until the previous compaction is swept, because
    /// garbage would otherwise fill memory.
    fn history_over_quota(&self, machine: &Machine, leads: bool) -> Option<Revision> {
        let (held, history) = (bytes_held(machine), machine.store.bytes_of_history());
        let too_large =
            self.compactor.is_too_large(self.quota?, held, history) && machine.store.is_swept();
        (too_large && leads).then(|| {
            base::sometimes!(HistoryCompactedForSpace);
            machine.store.middle()
        })
    }
}

/// What counts towards the quota.
fn bytes_held(machine: &Machine) -> u64 {
    machine.bytes_held() + machine.cached_bytes()
}
