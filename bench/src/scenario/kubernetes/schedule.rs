//! Schedules requests and starts each one on time, without waiting for earlier requests to
//! complete.

use crate::load::error::CallError;
use crate::load::stats::recorder::{Kind, Recorder, Success};
use crate::load::worker::timer::Timer;
use base::prng::Prng;
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::future::poll_fn;
use std::time::{Duration, Instant};
use xtask::Result;

/// The timeline of a run. The warm-up lasts from `start` to `from`, and the measurement from `from`
/// to `end`.
#[derive(Clone, Copy)]
pub(super) struct Schedule {
    pub(super) start: Instant,
    pub(super) from: Instant,
    pub(super) end: Instant,
}

/// The outcome of a request or an event delivery. For a successful write, the result is its
/// revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Outcome {
    pub(super) due: Instant,
    pub(super) ended: Instant,
    pub(super) result: Result<i64, CallError>,
}

impl Schedule {
    /// Yields one random time in each interval. Without jitter, different types of requests would
    /// always coincide.
    pub(super) fn jittered(self, interval: Duration, seed: u64) -> impl Iterator<Item = Instant> {
        let mut random = Prng::new(seed);
        self.moments(interval, move || {
            Duration::from_nanos(random.below(interval.as_nanos() as u64))
        })
    }

    /// Yields the midpoint of each interval.
    pub(super) fn regular(self, interval: Duration) -> impl Iterator<Item = Instant> {
        self.moments(interval, move || interval / 2)
    }

    fn moments(
        self,
        interval: Duration,
        mut offset: impl FnMut() -> Duration,
    ) -> impl Iterator<Item = Instant> {
        let all = (0..).map(move |number| self.start + interval * number + offset());
        all.take_while(move |due| *due < self.end)
    }

    /// Records the latency of requests scheduled after the warm-up, and all errors.
    pub(super) fn record(self, outcomes: &[&[Outcome]]) -> Recorder {
        let mut recorder = Recorder::new(self.from, self.end);
        for outcome in outcomes.iter().copied().flatten() {
            match outcome.result {
                Ok(_) => recorder.ended(Kind::Txn, outcome.due, outcome.ended, Ok(Success::Done)),
                Err(error) => recorder.add_errors(error, 1),
            }
        }
        recorder
    }
}

/// Starts a sequentially numbered `request` at each of the given times, and waits for all of them
/// to complete.
pub(super) async fn open_loop(
    moments: impl Iterator<Item = Instant>,
    request: impl AsyncFn(u64) -> Result<i64, CallError>,
) -> Result<Vec<Outcome>> {
    let request = &request;
    let mut timer = Timer::new()?;
    let mut in_flight = FuturesUnordered::new();
    let mut outcomes = Vec::new();
    for (number, due) in (0..).zip(moments) {
        while Instant::now() < due {
            tokio::select! {
                Some(outcome) = in_flight.next() => outcomes.push(outcome),
                waited = poll_fn(|cx| timer.poll_until(due, cx)) => waited?,
            }
        }
        in_flight.push(async move {
            let result = request(number).await;
            Outcome { due, ended: Instant::now(), result }
        });
    }
    while let Some(outcome) = in_flight.next().await {
        outcomes.push(outcome);
    }
    Ok(outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::run::block_on;
    use std::cell::Cell;

    const SECOND: Duration = Duration::from_secs(1);

    fn schedule() -> Schedule {
        let start = Instant::now();
        Schedule { start, from: start + SECOND, end: start + 3 * SECOND }
    }

    #[test]
    fn jitter_keeps_the_rate_and_is_the_same_for_both_systems() {
        let schedule = schedule();
        let moments: Vec<_> = schedule.jittered(SECOND / 500, 1).collect();
        assert_eq!(moments.len(), 1500);
        assert!(moments.is_sorted());
        assert!(schedule.jittered(SECOND / 500, 1).eq(moments));
    }

    #[test]
    fn a_request_does_not_wait_for_earlier_ones_and_keeps_its_due_time() {
        let due = Instant::now();
        let started = Cell::new(0);
        let request = async |_| {
            started.set(started.get() + 1);
            tokio::task::yield_now().await;
            Ok(started.get())
        };
        let outcomes = block_on(open_loop([due; 3].into_iter(), request)).unwrap();
        assert_eq!(outcomes.len(), 3);
        assert!(outcomes.iter().all(|it| it.due == due && it.result == Ok(3)));
    }

    #[test]
    fn the_warm_up_counts_for_errors_but_not_for_latency() {
        let schedule = schedule();
        let early = Outcome { due: schedule.start, ended: schedule.end, result: Ok(1) };
        let failed = Outcome { result: Err(CallError::Reset), ..early };
        let recorder =
            schedule.record(&[&[early, failed, Outcome { due: schedule.from, ..early }]]);
        assert_eq!(recorder.all().count, 1);
        assert_eq!(recorder.errors().get(&CallError::Reset), Some(&1));
    }
}
