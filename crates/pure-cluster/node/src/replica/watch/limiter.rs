//! A token bucket that limits the time that a lane spends on watches, so that they do not slow down
//! writes.
//!
//! The burst allowance lets an idle node notify many watches about a single write at once. Work
//! that did not delay any write is refunded.

use base::{Revision, Time};

/// The maximum work per turn, which bounds how long a write can be delayed. One unit is one
/// notification, or a history read of similar cost.
pub(super) const WORK_PER_TURN: usize = 256;

/// The time to refill one unit of work, in nanoseconds. Performing one unit takes about a tenth of
/// this time.
const NANOS_PER_WORK: u64 = 16_000;

/// The bucket's capacity in work units.
const BURST_MAX: u64 = 16_384;

#[derive(Debug, Default)]
pub(super) struct RateLimiter {
    /// The time at which the bucket was or will be full. Doing work moves this time forward.
    full: Time,
    /// The revision at which work first had to be carried over to another turn.
    behind_since: Option<Revision>,
}

impl RateLimiter {
    /// Returns the budget for this turn. The budget is all or nothing, because a partial turn would
    /// still cost a full wakeup.
    pub(super) fn budget(&self, now: Time) -> usize {
        if now < self.ready() { 0 } else { WORK_PER_TURN }
    }

    pub(super) fn spend(&mut self, now: Time, work: usize) {
        let work = u64::try_from(work).unwrap_or(u64::MAX);
        let nanos = work.saturating_mul(NANOS_PER_WORK);
        self.full = Time(self.full.max(now).0.saturating_add(nanos));
    }

    /// Refills the bucket if work that spanned several turns finished without any write arriving,
    /// since that work delayed nothing.
    pub(super) fn end_turn(&mut self, revision: Revision, has_work_left: bool) {
        if has_work_left {
            self.behind_since.get_or_insert(revision);
        } else if self.behind_since.take() == Some(revision) {
            self.full = Time::ZERO;
        }
    }

    /// Returns the time at which the budget for a full turn becomes available.
    pub(super) const fn ready(&self) -> Time {
        let saved = (BURST_MAX - WORK_PER_TURN as u64) * NANOS_PER_WORK;
        Time(self.full.0.saturating_sub(saved))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the work done in this period by a caller that always uses its full budget.
    fn done(limiter: &mut RateLimiter, from: u64, nanos: u64) -> usize {
        let mut now = from;
        let mut done = 0;
        while now <= from + nanos {
            let budget = limiter.budget(Time(now));
            limiter.spend(Time(now), budget);
            done += budget;
            now = now.max(limiter.ready().0).max(now + u64::from(budget == 0));
        }
        done
    }

    #[test]
    fn the_limiter_allows_one_burst_and_then_only_the_refill_rate() {
        let mut limiter = RateLimiter::default();
        let second = 1_000_000_000;
        let saved = usize::try_from(BURST_MAX).unwrap();
        let first = done(&mut limiter, 10 * second, 0);
        assert_eq!(first, saved, "the burst is capped after any idle time");
        let then = done(&mut limiter, 10 * second + 1, second);
        let income = usize::try_from(second / NANOS_PER_WORK).unwrap();
        assert!(then.abs_diff(income) <= WORK_PER_TURN, "{then} of {income}");
        assert_eq!(done(&mut limiter, 20 * second, 0), saved, "the bucket refills");
    }

    #[test]
    fn work_between_two_writes_is_refunded() {
        let now = Time(1_000_000_000);
        for (last, budget) in [(7, WORK_PER_TURN), (8, 0)] {
            let mut limiter = RateLimiter::default();
            done(&mut limiter, now.0, 0);
            limiter.end_turn(Revision(7), true);
            limiter.end_turn(Revision(last), true);
            assert_eq!(limiter.budget(now), 0);
            limiter.end_turn(Revision(last), false);
            assert_eq!(limiter.budget(now), budget, "last revision {last}");
        }
    }

    #[test]
    fn small_work_is_charged_by_its_size_and_not_as_a_full_turn() {
        let mut limiter = RateLimiter::default();
        let now = Time(1_000_000_000);
        for _ in 0..BURST_MAX - WORK_PER_TURN as u64 {
            assert_eq!(limiter.budget(now), WORK_PER_TURN);
            limiter.spend(now, 1);
        }
        assert_eq!(limiter.budget(now), WORK_PER_TURN);
        limiter.spend(now, 1);
        assert_eq!(limiter.budget(now), 0);
        assert_eq!(limiter.budget(Time(now.0 + NANOS_PER_WORK)), WORK_PER_TURN);
    }
}
