//! The node-local tasks of an etcd keyspace: lease timers, auto-compaction and quota enforcement.

use super::compactor::Compactor;
use super::leases::{LeaseManager, LeaseOutcome};
use crate::request::{Answer, Envelope, LeaseQuery, Query};
use crate::volatile::{LeaderAnswer, Limits};
use alloc::vec::Vec;
use base::{NodeId, Revision, Time};
use bytes::Bytes;
use core::time::Duration;
use kv::command::{Alarm, AlarmChange, AlarmKind, Command, Compact};
use kv::machine::Machine;

/// The unreplicated state of an etcd keyspace on one node.
#[derive(Debug)]
pub struct EtcdVolatile<W> {
    quota: Option<u64>,
    leases: LeaseManager<W>,
    compactor: Compactor,
    /// The quota is used up: an alarm is to be raised.
    alarm: bool,
}

impl<W> EtcdVolatile<W> {
    pub(crate) fn new(limits: Limits) -> Self {
        let (leases, compactor) = (LeaseManager::new(), Compactor::new(limits.keep_history));
        Self { quota: limits.quota, leases, compactor, alarm: false }
    }

    /// Whether the quota has space for a command; if not, an alarm is raised with the next housekeeping.
    pub(crate) fn has_space(&mut self, machine: &Machine, command: &Command) -> bool {
        let (cost, Some(quota)) = (kv::quota::cost(command), self.quota) else { return true };
        let fits = cost == 0 || machine.bytes_held().saturating_add(cost) <= quota;
        self.alarm |= !fits;
        fits
    }

    /// Whether no work is pending or will become due over time.
    pub(crate) fn is_idle(&self, machine: &Machine) -> bool {
        !self.alarm && machine.leases().next().is_none()
    }

    pub(crate) fn housekeeping_interval(&self) -> Duration {
        self.compactor.tick_interval()
    }

    /// The next housekeeping proposal: a `NoSpace` alarm or, on the leader, a compaction.
    pub(crate) fn housekeeping(
        &mut self,
        machine: &Machine,
        me: NodeId,
        leads: bool,
        clock: Time,
    ) -> Option<Bytes> {
        self.alarm_to_raise(machine, me).or_else(|| self.old_history(machine, leads, clock))
    }

    /// A `NoSpace` alarm, if this node hit the quota and has not raised one yet.
    fn alarm_to_raise(&mut self, machine: &Machine, me: NodeId) -> Option<Bytes> {
        if !core::mem::take(&mut self.alarm) {
            return None;
        }
        let alarm = Alarm { member: me.0, kind: AlarmKind::NoSpace };
        let change = AlarmChange { alarm, raise: true };
        let raised = machine.alarms().contains(&alarm);
        (!raised).then(|| encode(machine, &Command::Alarm(change)))
    }

    /// A compaction, if history is old or takes too much space.
    fn old_history(&mut self, machine: &Machine, leads: bool, clock: Time) -> Option<Bytes> {
        let old = self.compactor.tick(clock, machine.revision());
        let revision = old.max(self.history_over_quota(machine, leads));
        let advances = machine.compacted().max(Some(Revision::ZERO)) < revision;
        let compact = Compact { revision: revision?, physical: false };
        (advances && leads).then(|| encode(machine, &Command::Compact(compact)))
    }

    /// The revision to compact because history is too large. Waits until the previous compaction is swept, because
    /// garbage would otherwise fill memory.
    fn history_over_quota(&self, machine: &Machine, leads: bool) -> Option<Revision> {
        let (held, history) = (machine.bytes_held(), machine.bytes_of_history());
        let too_large =
            self.compactor.is_too_large(self.quota?, held, history) && machine.is_swept();
        (too_large && leads).then(|| {
            base::sometimes!(HistoryCompactedForSpace);
            machine.middle()
        })
    }

    pub(crate) fn on_applied(&mut self, machine: &Machine, now: Time) {
        self.leases.on_applied(machine, now);
    }

    pub(crate) fn answer(
        &mut self,
        machine: &Machine,
        waiter: W,
        request: LeaseQuery,
        now: Time,
    ) -> LeaderAnswer<W> {
        match self.leases.answer(request, machine, now) {
            LeaseOutcome::Status(status) => {
                LeaderAnswer::Answer(waiter, Answer::Lease { status, keys: Vec::new() })
            }
            LeaseOutcome::Ending => LeaderAnswer::Later(waiter),
            LeaseOutcome::NeedsEntry => {
                self.leases.wait(waiter, request);
                LeaderAnswer::Waits
            }
        }
    }

    pub(crate) fn stop_leading(&mut self) -> Vec<(W, Query)> {
        queries(self.leases.stop())
    }

    pub(crate) fn propose(
        &mut self,
        machine: &Machine,
        lag: Duration,
        now: Time,
    ) -> Option<(u64, Bytes)> {
        let (number, command) = self.leases.next(machine, lag, now)?;
        Some((number, encode(machine, &command)))
    }

    pub(crate) fn on_committed(
        &mut self,
        machine: &Machine,
        number: u64,
        now: Time,
    ) -> Vec<(W, Query)> {
        queries(self.leases.on_committed(number, machine, now))
    }

    pub(crate) fn on_dropped(&mut self, number: u64, again: Time) {
        self.leases.on_dropped(number, again);
    }

    pub(crate) fn forget(&mut self, gone: impl Fn(&W) -> bool) {
        self.leases.forget(gone);
    }

    pub(crate) fn deadline(&self, machine: &Machine, lag: Duration) -> Option<Time> {
        self.leases.deadline(Some(machine), lag)
    }
}

fn queries<W>(requests: Vec<(W, LeaseQuery)>) -> Vec<(W, Query)> {
    requests.into_iter().map(|(waiter, request)| (waiter, Query::Lease(request))).collect()
}

fn encode(machine: &Machine, command: &Command) -> Bytes {
    let (keyspace, auth_revision) = (machine.keyspace(), Envelope::OF_NODE);
    let envelope = Envelope { keyspace, auth_revision, ..Envelope::default() };
    kv::encode::encode(&envelope, command)
}
