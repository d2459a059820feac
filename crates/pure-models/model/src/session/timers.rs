//! Tracks session deadlines on the leader, using the leader's clock.
//!
//! The log records that a session exists, along with a lower bound on its remaining TTL. Later
//! renewals are only known to the leader. This module never changes the replicated state: the
//! leader proposes an expiry, and the session ends when that entry is applied. A new leader
//! initializes its timers from the log, and only restores the full TTL of sessions that an earlier
//! leader may have renewed. As a result, a session may expire late, but never early.

use super::time::SessionTime;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::Time;
use base::limits::SESSIONS_PER_ENTRY_MAX;
use core::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Timer {
    ttl: Duration,
    deadline: Time,
}

/// The deadlines of a keyspace's sessions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Timers {
    sessions: BTreeMap<i64, Timer>,
    /// The sessions that are not `ending`, earliest deadline first.
    queue: BTreeSet<(Time, i64)>,
    /// The sessions with a proposed expiry, which cannot be renewed. Even if an earlier entry
    /// restarts such a session or grants its ID again, the expiry may still end it.
    ending: BTreeSet<i64>,
}

impl Timer {
    /// `log_time` is a lower bound for the log time at `now`.
    fn new(session: SessionTime, log_time: u64, now: Time) -> Self {
        let left = Duration::from_millis(session.end().saturating_sub(log_time));
        Self { ttl: Duration::from_millis(session.ttl_ms), deadline: now + left }
    }
}

impl Timers {
    /// Starts the timers of all sessions. It builds the maps in bulk, because writes wait for this
    /// after an election or a rebuild.
    pub(super) fn start_all(
        sessions: impl Iterator<Item = SessionTime>,
        log_time: u64,
        now: Time,
    ) -> Self {
        let sessions: BTreeMap<i64, Timer> =
            sessions.map(|it| (it.id, Timer::new(it, log_time, now))).collect();
        let queue = sessions.iter().map(|(id, timer)| (timer.deadline, *id)).collect();
        Self { sessions, queue, ending: BTreeSet::new() }
    }

    /// Starts or restarts a session's timer from its logged time. `log_time` is a lower bound for
    /// the log time at `now`.
    pub(super) fn start_timer(&mut self, session: SessionTime, log_time: u64, now: Time) {
        self.revoked(session.id);
        let timer = Timer::new(session, log_time, now);
        if !self.ending.contains(&session.id) {
            self.queue.insert((timer.deadline, session.id));
        }
        self.sessions.insert(session.id, timer);
    }

    /// Stops tracking a session that was revoked or has expired.
    pub(super) fn revoked(&mut self, id: i64) {
        if let Some(timer) = self.sessions.remove(&id) {
            self.queue.remove(&(timer.deadline, id));
        }
    }

    /// Restarts a session's TTL at `now` and returns the TTL. Returns `None` if the session does
    /// not exist or its expiry has been proposed. The renewal must not be acknowledged until the
    /// node has confirmed that it is still the leader.
    pub(super) fn renewed(&mut self, id: i64, now: Time) -> Option<Duration> {
        let timer = self
            .sessions
            .get_mut(&id)
            .filter(|_| base::mutant!(RenewedWhileExpiring, !self.ending.contains(&id), true))?;
        self.queue.remove(&(timer.deadline, id));
        base::sometimes!(LeaseRenewed);
        // A delayed renewal must not move the deadline backwards.
        timer.deadline = timer.deadline.max(now + timer.ttl);
        self.queue.insert((timer.deadline, id));
        Some(timer.ttl)
    }

    /// Returns up to `max` expired sessions, most overdue first, but no more than fit in one entry.
    /// The caller must propose their expiry immediately and call [`Timers::on_expiry_done`]
    /// afterwards. They are not returned again until then.
    pub(super) fn due(&mut self, now: Time, max: usize) -> Vec<i64> {
        let mut ids = Vec::new();
        while ids.len() < max.min(SESSIONS_PER_ENTRY_MAX)
            && let Some(next) = self.queue.first().copied().filter(|(deadline, _)| *deadline <= now)
        {
            self.queue.remove(&next);
            base::invariant!(
                I64,
                self.sessions.get(&next.1).is_some_and(|it| it.deadline == next.0)
            );
            self.ending.insert(next.1);
            ids.push(next.1);
        }
        ids
    }

    /// Requeues the sessions that still exist after their expiry was applied or dropped.
    pub(super) fn on_expiry_done(&mut self, ids: &[i64]) {
        for id in ids {
            self.ending.remove(id);
            if let Some(timer) = self.sessions.get(id) {
                self.queue.insert((timer.deadline, *id));
            }
        }
    }

    /// Returns the earliest session deadline.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.queue.first().map(|(deadline, _)| *deadline)
    }

    /// Returns a session's remaining TTL.
    pub(super) fn remaining(&self, id: i64, now: Time) -> Option<Duration> {
        self.sessions.get(&id).map(|timer| timer.deadline.since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Time {
        Time(seconds * 1_000_000_000)
    }

    /// The log time at which all sessions in these tests are granted.
    const GRANTED: u64 = 7_000;

    fn grant(timers: &mut Timers, id: i64, ttl_s: u64, now: Time) {
        let ttl_ms = ttl_s * 1_000;
        timers.start_timer(SessionTime { id, ttl_ms, since: GRANTED, fixed: false }, GRANTED, now);
    }

    fn sample() -> Timers {
        let mut timers = Timers::default();
        for (id, ttl_s) in [(1, 10), (2, 5), (3, 20)] {
            grant(&mut timers, id, ttl_s, at(100));
        }
        timers
    }

    #[test]
    fn sessions_are_due_once_in_deadline_order_and_never_early() {
        let mut timers = sample();
        assert_eq!(timers.deadline(), Some(at(105)));
        assert_eq!(timers.due(Time(at(105).0 - 1), 10), []);
        assert_eq!(timers.due(at(110), 10), [2, 1], "the most overdue session comes first");
        assert_eq!(timers.due(at(110), 10), [], "each session is only returned once");
        assert_eq!(timers.deadline(), Some(at(120)));
        assert_eq!(timers.remaining(3, at(110)), Some(Duration::from_secs(10)));
        assert_eq!(timers.remaining(1, at(111)), Some(Duration::ZERO));
    }

    #[test]
    fn a_renewal_restores_the_full_ttl_and_never_shortens_it() {
        let mut timers = sample();
        assert_eq!(timers.renewed(2, at(103)), Some(Duration::from_secs(5)));
        assert_eq!(timers.renewed(2, at(101)), Some(Duration::from_secs(5)));
        assert_eq!(timers.remaining(2, at(103)), Some(Duration::from_secs(5)));
        assert_eq!(timers.due(at(107), 10), []);
        assert_eq!(timers.renewed(9, at(107)), None);
    }

    /// The expiry may already be in the log, so clients must not be told that the session is alive.
    #[test]
    fn a_session_cannot_be_renewed_while_its_expiry_is_pending() {
        let mut timers = sample();
        assert_eq!(timers.due(at(105), 10), [2]);
        assert_eq!(timers.renewed(2, at(105)), None);
        timers.on_expiry_done(&[2, 9]);
        assert_eq!(timers.renewed(2, at(105)), Some(Duration::from_secs(5)));
        assert_eq!(timers.due(at(109), 10), []);
        assert_eq!(timers.due(at(110), 1), [1]);
        assert_eq!(timers.due(at(110), 10), [2]);
        timers.revoked(2);
        timers.on_expiry_done(&[2]);
        assert_eq!(timers.remaining(2, at(110)), None);
    }

    #[test]
    fn a_new_timer_runs_for_the_remaining_ttl_of_its_session() {
        let mut timers = Timers::default();
        let session = |id| SessionTime { id, ttl_ms: 10_000, since: GRANTED, fixed: true };
        timers.start_timer(session(1), GRANTED + 4_000, at(200));
        timers.start_timer(session(2), GRANTED + 11_000, at(200));
        assert_eq!(timers.due(at(205), 10), [2], "the TTL elapsed before the timer was started");
        assert_eq!(timers.due(at(206), 10), [1]);
    }

    #[test]
    fn the_number_of_expired_sessions_per_entry_is_bounded() {
        let mut timers = Timers::default();
        (1..=600).for_each(|id| grant(&mut timers, id, 1, at(0)));
        assert_eq!(timers.due(at(1), usize::MAX).len(), SESSIONS_PER_ENTRY_MAX);
        assert_eq!(timers.due(at(1), usize::MAX).len(), 600 - SESSIONS_PER_ENTRY_MAX);
        timers.on_expiry_done(&[1]);
        grant(&mut timers, 1, 1, at(1));
        assert_eq!(timers.due(at(2), 5), [1], "the session was granted again");
    }
}
