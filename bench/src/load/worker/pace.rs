//! Decides when each operation starts.
//!
//! In fixed-rate mode, latency is measured from an operation's scheduled start time, even if a slow
//! server delays the actual start. This avoids coordinated omission.

use std::time::{Duration, Instant};

#[derive(Debug)]
pub(crate) enum Pace {
    /// Closed loop: start an operation whenever a slot is free, until `end`.
    Closed { end: Instant },
    /// Closed loop with a fixed number of operations.
    Count { left: u64 },
    /// Open loop: start operations on a fixed schedule, until `end`.
    Open { schedule: Schedule, end: Instant },
}

/// One worker's share of a fixed-rate schedule. The worker's operation `next` is operation
/// `next * workers + worker` of the whole run.
#[derive(Debug)]
pub(crate) struct Schedule {
    pub(crate) start: Instant,
    pub(crate) rate: u64,
    pub(crate) worker: u64,
    pub(crate) workers: u64,
    pub(crate) next: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    /// Start an operation that was scheduled for the given time.
    Begin(Instant),
    Wait(Instant),
    Over,
}

impl Pace {
    /// Returns what to do next, and advances the schedule if an operation is due.
    pub(crate) fn take(&mut self, now: Instant) -> Next {
        match self {
            Self::Closed { end } if now < *end => Next::Begin(now),
            Self::Count { left } if *left > 0 => {
                *left -= 1;
                Next::Begin(now)
            }
            Self::Closed { .. } | Self::Count { .. } => Next::Over,
            Self::Open { schedule, end } => schedule.take(now, *end),
        }
    }
}

impl Schedule {
    fn take(&mut self, now: Instant, end: Instant) -> Next {
        let due = self.due();
        if due >= end {
            return Next::Over;
        }
        if due > now {
            return Next::Wait(due);
        }
        self.next += 1;
        Next::Begin(due)
    }

    fn due(&self) -> Instant {
        let number = u128::from(self.next) * u128::from(self.workers) + u128::from(self.worker);
        let nanos = number * 1_000_000_000 / u128::from(self.rate.max(1));
        self.start + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX / 2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(start: Instant, worker: u64, workers: u64, seconds: u64) -> Pace {
        let schedule = Schedule { start, rate: 100, worker, workers, next: 0 };
        Pace::Open { schedule, end: start + Duration::from_secs(seconds) }
    }

    fn due(pace: &mut Pace, now: Instant) -> Vec<Instant> {
        let next = || match pace.take(now) {
            Next::Begin(at) => Some(at),
            Next::Wait(_) | Next::Over => None,
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn a_late_start_keeps_its_scheduled_time() {
        let start = Instant::now();
        let mut pace = open(start, 0, 1, 10);
        let ms = |ms| start + Duration::from_millis(ms);
        assert_eq!(due(&mut pace, start), [ms(0)]);
        assert_eq!(pace.take(ms(3)), Next::Wait(ms(10)));
        // After a 45 ms pause, four operations are due, each with its original start time.
        assert_eq!(due(&mut pace, ms(45)), [ms(10), ms(20), ms(30), ms(40)]);
    }

    #[test]
    fn workers_share_the_rate_evenly() {
        let start = Instant::now();
        let end = start + Duration::from_secs(2);
        let mut all: Vec<Instant> =
            (0..3).flat_map(|worker| due(&mut open(start, worker, 3, 2), end)).collect();
        all.sort_unstable();
        let wanted: Vec<Instant> =
            (0..200).map(|number| start + Duration::from_millis(10 * number)).collect();
        assert_eq!(all, wanted);
    }

    #[test]
    fn overdue_operations_start_after_the_end() {
        let start = Instant::now();
        let mut pace = open(start, 0, 1, 1);
        let late = start + Duration::from_secs(5);
        assert_eq!(due(&mut pace, late).len(), 100);
        assert_eq!(pace.take(late), Next::Over);
    }

    #[test]
    fn closed_loop_starts_immediately_and_stops_at_its_deadline_or_count() {
        let start = Instant::now();
        let mut pace = Pace::Closed { end: start + Duration::from_secs(1) };
        assert_eq!(pace.take(start), Next::Begin(start));
        assert_eq!(pace.take(start + Duration::from_secs(1)), Next::Over);
        let mut pace = Pace::Count { left: 1 };
        assert_eq!(pace.take(start), Next::Begin(start));
        assert_eq!(pace.take(start), Next::Over);
    }
}
