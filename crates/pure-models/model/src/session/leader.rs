//! Runs the session timers on the leader, and proposes the log entries that they require.
//!
//! Renewals are normally only recorded in the leader's memory, so a new leader cannot know which
//! sessions were renewed. It must not expire a session early. But it cannot simply restart every
//! TTL after each election either, or a dead client's lock would never expire under frequent leader
//! changes.
//!
//! A leader that inherits sessions therefore starts by logging an entry that fixes the start time
//! of their TTLs. It also logs the first renewal of each inherited session, but not later renewals
//! (docs/design/requests.md).

use super::table::Sessions;
use super::time::{SessionQuery, SessionStatus};
use super::timers::Timers;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::Time;
use base::limits::SESSIONS_PER_ENTRY_MAX;
use base::time::earliest;
use core::time::Duration;

/// Log time may lag behind by up to `1 / LOG_TIME_LAG_DIVISOR` of the leader's time in office. If
/// the leader fails, that time does not count towards session expiry.
const LOG_TIME_LAG_DIVISOR: u32 = 16;

/// The result of a session query on the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionOutcome {
    /// The query completed with the given status.
    Status(SessionStatus),
    /// The session's expiry has been proposed but not committed. The query should be retried later.
    Ending,
    /// The query has to wait for another log entry to be applied.
    NeedsEntry,
}

/// A change that the leader needs to write to the log. The data model converts it into one of its
/// own commands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SessionChange {
    /// Ends each listed session for which [`Sessions::is_over`] returns true.
    Expire {
        /// The sessions that have timed out on the leader.
        ids: Vec<i64>,
    },
    /// Records renewals for the benefit of the next leader.
    Renew {
        /// Whether to call [`Sessions::fix`] first.
        new_leader: bool,
        /// The sessions to pass to [`Sessions::renew`].
        ids: Vec<i64>,
    },
}

/// The timer state for one term of leadership.
#[derive(Debug)]
struct Tenure {
    timers: Timers,
    /// The time at which the timers were started. `stamped` is the last time an entry advanced the
    /// log time.
    since: Time,
    stamped: Time,
}

/// An in-flight session proposal.
#[derive(Debug)]
enum Proposal<W> {
    /// Expires the given sessions.
    End(Vec<i64>),
    /// Logs renewals. The waiting queries can be served once the entry is applied.
    Renew(Vec<(W, SessionQuery)>),
}

/// Manages the renewal and expiry of one keyspace's sessions on a node. `W` identifies a waiting
/// request.
#[derive(Debug)]
pub struct SessionLeader<W> {
    /// Only set while this node is the leader and the start times of inherited sessions have been
    /// fixed in the log.
    tenure: Option<Tenure>,
    proposed: BTreeMap<u64, Proposal<W>>,
    proposals: u64,
    /// Queries waiting for an entry that has not been proposed yet.
    unlogged: Vec<(W, SessionQuery)>,
    /// The earliest time at which the next entry may be proposed.
    retry_at: Time,
}

impl<W> Default for SessionLeader<W> {
    fn default() -> Self {
        Self {
            tenure: None,
            proposed: BTreeMap::new(),
            proposals: 0,
            unlogged: Vec::new(),
            retry_at: Time::ZERO,
        }
    }
}

impl<W> SessionLeader<W> {
    /// Stops the timers because this node is no longer the leader. Returns the waiting queries.
    pub fn stop(&mut self) -> Vec<(W, SessionQuery)> {
        self.tenure = None;
        let mut requests = core::mem::take(&mut self.unlogged);
        for proposal in core::mem::take(&mut self.proposed).into_values() {
            if let Proposal::Renew(waiting) = proposal {
                requests.extend(waiting);
            }
        }
        requests
    }

    /// Pauses proposals for `length`. Does nothing if the previous pause ended less than
    /// `2 * length` ago.
    pub fn pause(&mut self, now: Time, length: Duration) {
        if self.retry_at + length * 2 <= now {
            self.retry_at = now + length;
        }
    }

    /// Returns true if the timers are running.
    pub const fn is_timing(&self) -> bool {
        self.tenure.is_some()
    }

    /// Updates the timers of the sessions affected by the last applied entry.
    pub fn on_applied(&mut self, table: &Sessions, log_time: u64, now: Time) {
        let Some(Tenure { timers, stamped, .. }) = &mut self.tenure else { return };
        *stamped = now;
        for id in table.touched() {
            match table.time(*id) {
                Some(session) if session.ttl_ms > 0 => timers.start_timer(session, log_time, now),
                // The session has ended, or is a remote session that is timed by the shard that
                // owns it.
                _ => base::mutant!(RenewedAfterRevoke, timers.revoked(*id), ()),
            }
        }
    }

    /// Serves a session query. The caller must have confirmed its leadership with a round that
    /// started after the query arrived.
    pub fn respond(
        &mut self,
        request: SessionQuery,
        table: &Sessions,
        now: Time,
    ) -> SessionOutcome {
        let Some(Tenure { timers, .. }) = &mut self.tenure else {
            return SessionOutcome::NeedsEntry;
        };
        let Some(remaining) = timers.remaining(request.id, now) else {
            return SessionOutcome::Status(SessionStatus { ttl_ms: 0, remaining_ms: 0 });
        };
        let session = table.time(request.id);
        let status = |remaining: Duration| {
            let ttl_ms = session.map_or(0, |session| session.ttl_ms);
            let remaining_ms = u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX);
            SessionOutcome::Status(SessionStatus { ttl_ms, remaining_ms })
        };
        if !request.renew {
            return status(remaining);
        }
        if session.is_some_and(|session| session.fixed) {
            return SessionOutcome::NeedsEntry;
        }
        if timers.renewed(request.id, now).is_none() {
            base::sometimes!(LeaseEnding);
            return SessionOutcome::Ending;
        }
        status(timers.remaining(request.id, now).unwrap_or_default())
    }

    /// Queues a query until the entry that it needs is applied.
    pub fn wait(&mut self, waiter: W, request: SessionQuery) {
        self.unlogged.push((waiter, request));
    }

    /// Returns the next change to propose, along with its proposal number. Log time is always
    /// allowed to fall behind by at least `lag`.
    pub fn next(
        &mut self,
        table: &Sessions,
        log_time: u64,
        lag: Duration,
        now: Time,
    ) -> Option<(u64, SessionChange)> {
        if now < self.retry_at {
            return None;
        }
        let Some(tenure) = &mut self.tenure else {
            if !self.proposed.is_empty() {
                return None;
            }
            if table.owned().any(|session| !session.fixed) {
                return Some(self.renew(true));
            }
            self.begin(table, log_time, now);
            return None;
        };
        if !self.unlogged.is_empty() {
            return Some(self.renew(false));
        }
        let ids = tenure.timers.due(now, SESSIONS_PER_ENTRY_MAX);
        if !ids.is_empty() {
            let proposal = Proposal::End(ids.clone());
            return Some((self.propose(proposal), SessionChange::Expire { ids }));
        }
        if tenure.stamp_due(table, lag).is_some_and(|due| due <= now) {
            tenure.stamped = now;
            return Some(self.renew(false));
        }
        None
    }

    /// Builds the renewal entry for the oldest queued queries.
    fn renew(&mut self, new_leader: bool) -> (u64, SessionChange) {
        let rest = self.unlogged.split_off(self.unlogged.len().min(SESSIONS_PER_ENTRY_MAX));
        let requests = core::mem::replace(&mut self.unlogged, rest);
        let ids: BTreeSet<i64> = requests
            .iter()
            .filter(|(_, request)| request.renew)
            .map(|(_, request)| request.id)
            .collect();
        let command = SessionChange::Renew { new_leader, ids: ids.into_iter().collect() };
        (self.propose(Proposal::Renew(requests)), command)
    }

    fn propose(&mut self, proposal: Proposal<W>) -> u64 {
        self.proposals += 1;
        self.proposed.insert(self.proposals, proposal);
        self.proposals
    }

    fn begin(&mut self, table: &Sessions, log_time: u64, now: Time) {
        let timers = Timers::start_all(table.owned(), log_time, now);
        self.tenure = Some(Tenure { timers, since: now, stamped: now });
    }

    /// Handles an applied proposal. Returns the queries that can now be served.
    pub fn on_committed(
        &mut self,
        number: u64,
        table: &Sessions,
        log_time: u64,
        now: Time,
    ) -> Vec<(W, SessionQuery)> {
        let requests = match self.proposed.remove(&number) {
            Some(Proposal::Renew(requests)) => requests,
            Some(Proposal::End(ids)) => {
                self.tenure.iter_mut().for_each(|tenure| tenure.timers.on_expiry_done(&ids));
                return Vec::new();
            }
            None => return Vec::new(),
        };
        if self.tenure.is_none() {
            self.begin(table, log_time, now);
        }
        requests
    }

    /// Handles a proposal that will never be committed, and schedules a retry at `again`.
    pub fn on_dropped(&mut self, number: u64, again: Time) {
        match self.proposed.remove(&number) {
            Some(Proposal::End(ids)) => {
                self.tenure.iter_mut().for_each(|tenure| tenure.timers.on_expiry_done(&ids));
            }
            Some(Proposal::Renew(requests)) => self.unlogged.extend(requests),
            None => return,
        }
        self.retry_at = again;
    }

    /// Drops the queries whose waiters are gone.
    pub fn forget(&mut self, gone: impl Fn(&W) -> bool) {
        self.unlogged.retain(|(waiter, _)| !gone(waiter));
        for proposal in self.proposed.values_mut() {
            if let Proposal::Renew(requests) = proposal {
                requests.retain(|(waiter, _)| !gone(waiter));
            }
        }
    }

    /// Returns the time at which the next proposal is due.
    pub fn deadline(&self, table: &Sessions, lag: Duration) -> Option<Time> {
        let due = self.tenure.as_ref().and_then(|tenure| {
            let waits = (!self.unlogged.is_empty()).then_some(Time::ZERO);
            let due = earliest(tenure.timers.deadline(), tenure.stamp_due(table, lag));
            earliest(due, waits)
        });
        due.map(|due| due.max(self.retry_at))
    }
}

impl Tenure {
    /// Returns the time at which an entry is needed to advance the log time. The next leader only
    /// depends on log time if there are fixed sessions.
    fn stamp_due(&self, table: &Sessions, lag: Duration) -> Option<Time> {
        let lag = lag.max(self.stamped.since(self.since) / LOG_TIME_LAG_DIVISOR);
        (table.fixed() > 0).then(|| self.stamped + lag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Duration = Duration::from_secs(1);

    /// Regression test: a revoked session's timer was kept until its TTL would have elapsed, which
    /// can take an hour.
    #[test]
    fn revoking_a_session_removes_its_timer_at_once() {
        let mut table = Sessions::default();
        let mut leader = SessionLeader::<()>::default();
        assert_eq!(leader.next(&table, 0, LAG, Time::ZERO), None);
        let mut deadline_after = |table: &Sessions| {
            leader.on_applied(table, 0, Time::ZERO);
            leader.deadline(table, LAG)
        };
        table.grant(7, 3_600_250, 0);
        assert_eq!(deadline_after(&table), Some(Time::ZERO + Duration::from_millis(3_600_250)));
        table.begin_entry();
        table.end(7);
        assert_eq!(deadline_after(&table), None);
    }

    /// An entry that takes a long time to commit restarts the session at an old log time, so an
    /// expiry that follows it in the log can still end the session.
    #[test]
    fn a_session_is_not_renewed_until_its_proposed_expiry_is_applied() {
        let earlier_entries: [fn(&mut Sessions); 2] = [
            |table| table.renew(7, 10),
            |table| {
                table.end(7);
                table.grant(7, 100, 10);
            },
        ];
        for apply in earlier_entries {
            let mut table = Sessions::default();
            let mut leader = SessionLeader::<()>::default();
            assert_eq!(leader.next(&table, 0, LAG, Time::ZERO), None);
            table.grant(7, 100, 0);
            leader.on_applied(&table, 0, Time::ZERO);
            let now = Time::ZERO + Duration::from_millis(200);
            let (expiry, _) = leader.next(&table, 0, LAG, now).expect("an expiry");

            table.begin_entry();
            apply(&mut table);
            leader.on_applied(&table, 10, now);
            assert!(table.is_over(7, 200));
            let renewal = SessionQuery { id: 7, renew: true };
            assert_eq!(leader.respond(renewal, &table, now), SessionOutcome::Ending);

            // Simulate an expiry with an earlier log time, which does not end the session.
            leader.on_committed(expiry, &table, 50, now);
            let status = SessionStatus { ttl_ms: 100, remaining_ms: 100 };
            assert_eq!(leader.respond(renewal, &table, now), SessionOutcome::Status(status));
            assert_eq!(leader.deadline(&table, LAG), Some(now + Duration::from_millis(100)));
        }
    }
}
