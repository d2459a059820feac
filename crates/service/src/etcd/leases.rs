//! Runs the leader's lease timers and proposes the log entries that they require.
//!
//! A renewal normally changes only the leader's memory, so the next leader cannot know which leases were renewed. It
//! must not expire one early. It also must not restart every TTL after each election, or a dead holder's lock would
//! never expire under frequent leader changes. A leader that inherits leases therefore first logs an entry that fixes
//! when their TTLs start. It also logs its first renewal of each, but no later ones
//! (docs/decisions/0033-lease-time.md).

use crate::request::LeaseQuery;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::Time;
use base::limits::LEASES_PER_EXPIRE_MAX;
use base::time::earliest;
use core::time::Duration;
use kv::command::{Command, LeaseStatus};
use kv::expiry::Expiry;
use kv::machine::Machine;

/// The log clock may lag by `1 / CLOCK_LAG_DIVISOR` of a leader's tenure. That time is lost if the leader fails.
const CLOCK_LAG_DIVISOR: u32 = 16;

/// The leader's result for a lease query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseOutcome {
    Status(LeaseStatus),
    /// The expiry is proposed but not committed. Retry later.
    Ending,
    /// The query must wait for another log entry.
    NeedsEntry,
}

/// The timers of one leader's tenure.
#[derive(Debug)]
struct LeaseTimers {
    expiry: Expiry,
    /// When the timers started, and when the last entry recorded the clock for the next leader.
    since: Time,
    stamped: Time,
}

/// An in-flight lease proposal.
#[derive(Debug)]
enum Proposal<W> {
    /// Expires these leases.
    End(Vec<i64>),
    /// Logs renewals. The queries can be answered once it is applied.
    Renew(Vec<(W, LeaseQuery)>),
}

/// Manages the renewal and expiry of one keyspace's leases on a node. `W` identifies a waiting request.
#[derive(Debug)]
pub(crate) struct LeaseManager<W> {
    /// Set only while this node leads and the log has fixed the start times of inherited leases.
    timers: Option<LeaseTimers>,
    proposed: BTreeMap<u64, Proposal<W>>,
    proposals: u64,
    /// Queries that wait for an entry that has not been proposed yet.
    unlogged: Vec<(W, LeaseQuery)>,
    /// When the next entry may be proposed.
    retry_at: Time,
}

impl<W> LeaseManager<W> {
    pub(crate) const fn new() -> Self {
        Self {
            timers: None,
            proposed: BTreeMap::new(),
            proposals: 0,
            unlogged: Vec::new(),
            retry_at: Time::ZERO,
        }
    }

    /// Stops the timers because this node is not the leader. Returns the waiting queries.
    pub(crate) fn stop(&mut self) -> Vec<(W, LeaseQuery)> {
        self.timers = None;
        let mut requests = core::mem::take(&mut self.unlogged);
        for proposal in core::mem::take(&mut self.proposed).into_values() {
            if let Proposal::Renew(waiting) = proposal {
                requests.extend(waiting);
            }
        }
        requests
    }

    /// Updates the timers of the leases that the last applied entry touched.
    pub(crate) fn on_applied(&mut self, machine: &Machine, now: Time) {
        let Some(LeaseTimers { expiry, stamped, .. }) = &mut self.timers else { return };
        *stamped = now;
        for id in machine.touched_leases() {
            match machine.lease_time(*id) {
                Some(lease) if lease.ttl_s > 0 => expiry.start_timer(lease, machine.clock(), now),
                // A remote lease is timed by the shard that owns it.
                _ => base::mutant!(RenewedAfterRevoke, expiry.revoked(*id), ()),
            }
        }
    }

    /// Answers a query. Leadership must have been confirmed by a round that started after the query arrived.
    pub(crate) fn answer(
        &mut self,
        request: LeaseQuery,
        machine: &Machine,
        now: Time,
    ) -> LeaseOutcome {
        let Some(LeaseTimers { expiry, .. }) = &mut self.timers else {
            return LeaseOutcome::NeedsEntry;
        };
        let Some(remaining) = expiry.remaining(request.id, now) else {
            return LeaseOutcome::Status(LeaseStatus { ttl_s: 0, remaining_ms: 0 });
        };
        let lease = machine.lease_time(request.id);
        let status = |ttl_s, remaining: Duration| {
            let remaining_ms = u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX);
            LeaseOutcome::Status(LeaseStatus { ttl_s, remaining_ms })
        };
        if !request.renew {
            return status(lease.map_or(0, |lease| lease.ttl_s), remaining);
        }
        if lease.is_some_and(|lease| lease.fixed) {
            return LeaseOutcome::NeedsEntry;
        }
        let Some(ttl_s) = expiry.renewed(request.id, now) else {
            base::sometimes!(LeaseEnding);
            return LeaseOutcome::Ending;
        };
        status(ttl_s, expiry.remaining(request.id, now).unwrap_or_default())
    }

    /// Queues a query until the entry that it needs is applied.
    pub(crate) fn wait(&mut self, waiter: W, request: LeaseQuery) {
        self.unlogged.push((waiter, request));
    }

    /// The next command to propose, with its proposal number. The log clock may always be behind by `lag`.
    pub(crate) fn next(
        &mut self,
        machine: &Machine,
        lag: Duration,
        now: Time,
    ) -> Option<(u64, Command)> {
        if now < self.retry_at {
            return None;
        }
        let Some(timers) = &mut self.timers else {
            if !self.proposed.is_empty() {
                return None;
            }
            if machine.leases().any(|lease| !lease.fixed) {
                return Some(self.renew(true));
            }
            self.begin(machine, now);
            return None;
        };
        if !self.unlogged.is_empty() {
            return Some(self.renew(false));
        }
        let ids = timers.expiry.due(now, LEASES_PER_EXPIRE_MAX);
        if !ids.is_empty() {
            let proposal = Proposal::End(ids.clone());
            return Some((self.propose(proposal), Command::LeaseExpire { ids }));
        }
        if timers.stamp_due(machine, lag).is_some_and(|due| due <= now) {
            timers.stamped = now;
            return Some(self.renew(false));
        }
        None
    }

    /// Builds the renewal entry for the oldest queued queries.
    fn renew(&mut self, new_leader: bool) -> (u64, Command) {
        let rest = self.unlogged.split_off(self.unlogged.len().min(LEASES_PER_EXPIRE_MAX));
        let requests = core::mem::replace(&mut self.unlogged, rest);
        let ids: BTreeSet<i64> = requests
            .iter()
            .filter(|(_, request)| request.renew)
            .map(|(_, request)| request.id)
            .collect();
        let command = Command::LeaseRenew { new_leader, ids: ids.into_iter().collect() };
        (self.propose(Proposal::Renew(requests)), command)
    }

    fn propose(&mut self, proposal: Proposal<W>) -> u64 {
        self.proposals += 1;
        self.proposed.insert(self.proposals, proposal);
        self.proposals
    }

    fn begin(&mut self, machine: &Machine, now: Time) {
        let mut expiry = Expiry::new();
        machine.leases().for_each(|lease| expiry.start_timer(lease, machine.clock(), now));
        self.timers = Some(LeaseTimers { expiry, since: now, stamped: now });
    }

    /// Handles an applied proposal. Returns the queries that can now be answered.
    pub(crate) fn on_committed(
        &mut self,
        number: u64,
        machine: &Machine,
        now: Time,
    ) -> Vec<(W, LeaseQuery)> {
        let Some(Proposal::Renew(requests)) = self.proposed.remove(&number) else {
            return Vec::new();
        };
        if self.timers.is_none() {
            self.begin(machine, now);
        }
        requests
    }

    /// Handles a proposal that will never be committed. It is retried at `again`.
    pub(crate) fn on_dropped(&mut self, number: u64, again: Time) {
        match self.proposed.remove(&number) {
            Some(Proposal::End(ids)) => {
                self.timers.iter_mut().for_each(|timers| timers.expiry.withdrawn(&ids));
            }
            Some(Proposal::Renew(requests)) => self.unlogged.extend(requests),
            None => return,
        }
        self.retry_at = again;
    }

    /// Drops the queries whose waiters are gone.
    pub(crate) fn forget(&mut self, gone: impl Fn(&W) -> bool) {
        self.unlogged.retain(|(waiter, _)| !gone(waiter));
        for proposal in self.proposed.values_mut() {
            if let Proposal::Renew(requests) = proposal {
                requests.retain(|(waiter, _)| !gone(waiter));
            }
        }
    }

    /// When the next proposal is due.
    pub(crate) fn deadline(&self, machine: Option<&Machine>, lag: Duration) -> Option<Time> {
        let due = self.timers.as_ref().zip(machine).and_then(|(timers, machine)| {
            let waits = (!self.unlogged.is_empty()).then_some(Time::ZERO);
            let due = earliest(timers.expiry.deadline(), timers.stamp_due(machine, lag));
            earliest(due, waits)
        });
        due.map(|due| due.max(self.retry_at))
    }
}

impl LeaseTimers {
    /// When an entry must advance the log clock. The next leader needs that only if there are fixed leases.
    fn stamp_due(&self, machine: &Machine, lag: Duration) -> Option<Time> {
        let lag = lag.max(self.stamped.since(self.since) / CLOCK_LAG_DIVISOR);
        (machine.fixed_leases() > 0).then(|| self.stamped + lag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::KeyspaceId;
    use kv::command::{Envelope, LeaseGrant};

    const LAG: Duration = Duration::from_secs(1);

    /// It stayed until its time would have been over: an hour, where nobody renews.
    #[test]
    fn a_revoked_lease_is_forgotten_at_once() {
        let keyspace = KeyspaceId(1);
        let (mut machine, mut leases) = (Machine::new(keyspace), LeaseManager::<()>::new());
        assert_eq!(leases.next(&machine, LAG, Time::ZERO), None);
        let mut counted = |command: &Command| {
            let envelope = Envelope { keyspace, ..Envelope::default() };
            let index = machine.applied().next();
            let reply = machine.apply(index, 0, &kv::encode::encode(&envelope, command));
            assert!(reply.is_ok_and(|reply| reply.result.is_ok()));
            leases.on_applied(&machine, Time::ZERO);
            leases.deadline(Some(&machine), LAG)
        };
        let grant = Command::LeaseGrant(LeaseGrant { id: 7, ttl_s: 3_600 });
        assert_eq!(counted(&grant), Some(Time::ZERO + Duration::from_secs(3_600)));
        assert_eq!(counted(&Command::LeaseRevoke { id: 7 }), None);
    }
}
