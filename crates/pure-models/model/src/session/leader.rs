//! Runs the leader's session timers and proposes the log entries that they require.
//!
//! A renewal normally changes only the leader's memory, so the next leader cannot know which sessions were renewed. It
//! must not expire one early. It also must not restart every TTL after each election, or a dead holder's lock would
//! never expire under frequent leader changes. A leader that inherits sessions therefore first logs an entry that fixes
//! when their TTLs start. It also logs its first renewal of each, but no later ones
//! (docs/decisions/0033-lease-time.md).

use super::table::Sessions;
use super::time::{SessionQuery, SessionStatus};
use super::timers::Timers;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::Time;
use base::limits::SESSIONS_PER_ENTRY_MAX;
use base::time::earliest;
use core::time::Duration;

/// Log time may lag by `1 / LOG_TIME_LAG_DIVISOR` of a leader's tenure. That time is lost if the leader fails.
const LOG_TIME_LAG_DIVISOR: u32 = 16;

/// The leader's result for a session query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionOutcome {
    /// The response.
    Status(SessionStatus),
    /// The expiry is proposed but not committed. Retry later.
    Ending,
    /// The query must wait for another log entry.
    NeedsEntry,
}

/// A log entry that the leader needs. The data model turns it into one of its commands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SessionChange {
    /// End each session for which [`Sessions::is_over`] holds.
    Expire {
        /// The sessions whose time has run out on the leader.
        ids: Vec<i64>,
    },
    /// Record renewals for the next leader.
    Renew {
        /// Call [`Sessions::fix`] first.
        new_leader: bool,
        /// Call [`Sessions::renew`] for each.
        ids: Vec<i64>,
    },
}

/// The timers of one leader's tenure.
#[derive(Debug)]
struct Tenure {
    timers: Timers,
    /// When the timers started, and when the last entry recorded the time for the next leader.
    since: Time,
    stamped: Time,
}

/// An in-flight session proposal.
#[derive(Debug)]
enum Proposal<W> {
    /// Expires these sessions.
    End(Vec<i64>),
    /// Logs renewals. The queries can be answered once it is applied.
    Renew(Vec<(W, SessionQuery)>),
}

/// Manages the renewal and expiry of one keyspace's sessions on a node. `W` identifies a waiting request.
#[derive(Debug)]
pub struct SessionLeader<W> {
    /// Set only while this node leads and the log has fixed the start times of inherited sessions.
    tenure: Option<Tenure>,
    proposed: BTreeMap<u64, Proposal<W>>,
    proposals: u64,
    /// Queries that wait for an entry that has not been proposed yet.
    unlogged: Vec<(W, SessionQuery)>,
    /// When the next entry may be proposed.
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
    /// Stops the timers because this node is not the leader. Returns the waiting queries.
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

    /// Proposes nothing for this long, unless the last pause has ended less than twice as long ago.
    pub fn pause(&mut self, now: Time, length: Duration) {
        if self.retry_at + length * 2 <= now {
            self.retry_at = now + length;
        }
    }

    /// Whether the timers run.
    pub const fn is_timing(&self) -> bool {
        self.tenure.is_some()
    }

    /// Updates the timers of the sessions that the last applied entry touched.
    pub fn on_applied(&mut self, table: &Sessions, log_time: u64, now: Time) {
        let Some(Tenure { timers, stamped, .. }) = &mut self.tenure else { return };
        *stamped = now;
        for id in table.touched() {
            match table.time(*id) {
                Some(session) if session.ttl_ms > 0 => timers.start_timer(session, log_time, now),
                // A remote session is timed by the shard that owns it.
                _ => base::mutant!(RenewedAfterRevoke, timers.revoked(*id), ()),
            }
        }
    }

    /// Answers a query. Leadership must have been confirmed by a round that started after the query arrived.
    pub fn answer(&mut self, request: SessionQuery, table: &Sessions, now: Time) -> SessionOutcome {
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

    /// The next change to propose, with its proposal number. Log time may always be behind by `lag`.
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
        let mut timers = Timers::default();
        table.owned().for_each(|session| timers.start_timer(session, log_time, now));
        self.tenure = Some(Tenure { timers, since: now, stamped: now });
    }

    /// Handles an applied proposal. Returns the queries that can now be answered.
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

    /// Handles a proposal that will never be committed. It is retried at `again`.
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

    /// When the next proposal is due.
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
    /// When an entry must advance log time. The next leader needs that only if there are fixed sessions.
    fn stamp_due(&self, table: &Sessions, lag: Duration) -> Option<Time> {
        let lag = lag.max(self.stamped.since(self.since) / LOG_TIME_LAG_DIVISOR);
        (table.fixed() > 0).then(|| self.stamped + lag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Duration = Duration::from_secs(1);

    /// Its timer stayed until its time would have been over: an hour, where nobody renews.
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

    /// An entry that waited long for its commit restarts the session at an old log time, so the expiry behind it still
    /// ends the session.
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
            assert_eq!(leader.answer(renewal, &table, now), SessionOutcome::Ending);

            // This expiry spares it, as one with an earlier log time does.
            leader.on_committed(expiry, &table, 50, now);
            let status = SessionStatus { ttl_ms: 100, remaining_ms: 100 };
            assert_eq!(leader.answer(renewal, &table, now), SessionOutcome::Status(status));
            assert_eq!(leader.deadline(&table, LAG), Some(now + Duration::from_millis(100)));
        }
    }
}
