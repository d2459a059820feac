//! Tracks lease deadlines on the leader, using the leader's clock.
//!
//! The log records that a lease exists and a lower bound on its remaining TTL. Only the leader knows about later
//! renewals. This module never changes the state: the leader proposes the expiry, and the log entry ends the lease. A
//! new leader starts from the log, which restores the full TTL only if an earlier leader may have renewed the lease.
//! A lease may therefore expire late, but never early.

use crate::command::LeaseTime;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::Time;
use base::limits::LEASES_PER_EXPIRE_MAX;
use core::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LeaseTimer {
    ttl: Duration,
    deadline: Time,
    /// The expiry has been proposed, so the lease can no longer be renewed.
    ending: bool,
}

/// The deadlines of a keyspace's leases.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Expiry {
    leases: BTreeMap<i64, LeaseTimer>,
    /// The leases that are not `ending`, earliest deadline first.
    queue: BTreeSet<(Time, i64)>,
}

impl Expiry {
    /// Creates a tracker without leases.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts or restarts the timer of a lease from its logged time. At `now` the log clock is at least `clock`.
    pub fn start_timer(&mut self, lease: LeaseTime, clock: u64, now: Time) {
        self.revoked(lease.id);
        let left = Duration::from_millis(lease.end().saturating_sub(clock));
        let ttl = Duration::from_secs(lease.ttl_s);
        let timer = LeaseTimer { ttl, deadline: now + left, ending: false };
        self.queue.insert((timer.deadline, lease.id));
        self.leases.insert(lease.id, timer);
    }

    /// Stops tracking a lease that was revoked or has expired.
    pub fn revoked(&mut self, id: i64) {
        if let Some(timer) = self.leases.remove(&id) {
            self.queue.remove(&(timer.deadline, id));
        }
    }

    /// Restarts the TTL of a lease at `now` and returns it in seconds. Returns `None` if the lease does not exist or
    /// its expiry has been proposed. The renewal must not be acknowledged until the node has subsequently confirmed
    /// its leadership.
    pub fn renewed(&mut self, id: i64, now: Time) -> Option<u64> {
        let timer = self
            .leases
            .get_mut(&id)
            .filter(|timer| base::mutant!(RenewedWhileExpiring, !timer.ending, true))?;
        self.queue.remove(&(timer.deadline, id));
        base::sometimes!(LeaseRenewed);
        // A delayed renewal must not move the deadline backwards.
        timer.deadline = timer.deadline.max(now + timer.ttl);
        self.queue.insert((timer.deadline, id));
        Some(timer.ttl.as_secs())
    }

    /// Returns expired leases, most overdue first: at most `max`, and no more than fit in one entry. The caller must
    /// propose their expiry at once and report the outcome with [`Expiry::revoked`] or [`Expiry::withdrawn`]; until
    /// then they are not returned again.
    pub fn due(&mut self, now: Time, max: usize) -> Vec<i64> {
        let mut ids = Vec::new();
        while ids.len() < max.min(LEASES_PER_EXPIRE_MAX)
            && let Some(next) = self.queue.first().copied().filter(|(deadline, _)| *deadline <= now)
        {
            self.queue.remove(&next);
            let timer = self.leases.get_mut(&next.1);
            base::invariant!(I64, timer.as_ref().is_some_and(|it| it.deadline == next.0));
            if let Some(timer) = timer {
                timer.ending = true;
            }
            ids.push(next.1);
        }
        ids
    }

    /// Requeues leases whose proposed expiry will never be committed.
    pub fn withdrawn(&mut self, ids: &[i64]) {
        for id in ids {
            if let Some(timer) = self.leases.get_mut(id) {
                timer.ending = false;
                self.queue.insert((timer.deadline, *id));
            }
        }
    }

    /// When the next lease is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        self.queue.first().map(|(deadline, _)| *deadline)
    }

    /// The time that a lease has left; zero if it is ending.
    #[must_use]
    pub fn remaining(&self, id: i64, now: Time) -> Option<Duration> {
        self.leases.get(&id).map(|timer| timer.deadline.since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Time {
        Time(seconds * 1_000_000_000)
    }

    /// The log's clock when all leases here were granted.
    const CLOCK: u64 = 7_000;

    fn grant(expiry: &mut Expiry, id: i64, ttl_s: u64, now: Time) {
        expiry.start_timer(LeaseTime { id, ttl_s, since: CLOCK, fixed: false }, CLOCK, now);
    }

    fn sample() -> Expiry {
        let mut expiry = Expiry::new();
        for (id, ttl_s) in [(1, 10), (2, 5), (3, 20)] {
            grant(&mut expiry, id, ttl_s, at(100));
        }
        expiry
    }

    #[test]
    fn nothing_is_due_before_its_time() {
        let mut expiry = sample();
        assert_eq!(expiry.deadline(), Some(at(105)));
        assert_eq!(expiry.due(Time(at(105).0 - 1), 10), []);
        assert_eq!(expiry.due(at(110), 10), [2, 1], "the most overdue first");
        assert_eq!(expiry.due(at(110), 10), [], "named once");
        assert_eq!(expiry.deadline(), Some(at(120)));
        assert_eq!(expiry.remaining(3, at(110)), Some(Duration::from_secs(10)));
        assert_eq!(expiry.remaining(1, at(111)), Some(Duration::ZERO));
    }

    #[test]
    fn a_renewal_gives_the_full_time_and_never_takes_some_back() {
        let mut expiry = sample();
        assert_eq!(expiry.renewed(2, at(103)), Some(5));
        assert_eq!(expiry.renewed(2, at(101)), Some(5));
        assert_eq!(expiry.remaining(2, at(103)), Some(Duration::from_secs(5)));
        assert_eq!(expiry.due(at(107), 10), []);
        assert_eq!(expiry.renewed(9, at(107)), None);
    }

    /// The end is in the log, perhaps: nobody may be told that the lease lives.
    #[test]
    fn a_lease_whose_end_is_proposed_is_not_renewed_until_it_is_withdrawn() {
        let mut expiry = sample();
        assert_eq!(expiry.due(at(105), 10), [2]);
        assert_eq!(expiry.renewed(2, at(105)), None);
        expiry.withdrawn(&[2, 9]);
        assert_eq!(expiry.renewed(2, at(105)), Some(5));
        assert_eq!(expiry.due(at(109), 10), []);
        assert_eq!(expiry.due(at(110), 1), [1]);
        assert_eq!(expiry.due(at(110), 10), [2]);
        expiry.revoked(2);
        expiry.withdrawn(&[2]);
        assert_eq!(expiry.remaining(2, at(110)), None);
    }

    #[test]
    fn a_lease_has_the_rest_of_its_time() {
        let mut expiry = Expiry::new();
        let lease = |id| LeaseTime { id, ttl_s: 10, since: CLOCK, fixed: true };
        expiry.start_timer(lease(1), CLOCK + 4_000, at(200));
        expiry.start_timer(lease(2), CLOCK + 11_000, at(200));
        assert_eq!(expiry.due(at(205), 10), [2], "over while nobody counted");
        assert_eq!(expiry.due(at(206), 10), [1]);
    }

    #[test]
    fn an_entry_takes_only_so_many() {
        let mut expiry = Expiry::new();
        (1..=600).for_each(|id| grant(&mut expiry, id, 1, at(0)));
        assert_eq!(expiry.due(at(1), usize::MAX).len(), LEASES_PER_EXPIRE_MAX);
        assert_eq!(expiry.due(at(1), usize::MAX).len(), 600 - LEASES_PER_EXPIRE_MAX);
        grant(&mut expiry, 1, 1, at(1));
        assert_eq!(expiry.due(at(2), 5), [1], "granted anew");
    }
}
