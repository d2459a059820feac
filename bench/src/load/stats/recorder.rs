//! Records the latencies and errors of the operations that were scheduled within the measurement
//! window.

use crate::load::error::CallError;
use hdrhistogram::Histogram;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

/// The range and precision of the histograms.
const LOW_NS: u64 = 1_000;
const HIGH_NS: u64 = 3_600_000_000_000;
const DIGITS: u8 = 3;

#[derive(Serialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Put,
    Get,
    Txn,
    /// A watch event. Events are not counted as operations.
    Event,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Success {
    Done,
    /// A transaction whose comparison failed.
    Conflict,
}

#[derive(Debug)]
pub(crate) struct Recorder {
    from: Instant,
    to: Instant,
    latencies: BTreeMap<Kind, Histogram<u64>>,
    errors: BTreeMap<CallError, u64>,
    conflicts: u64,
    /// The number of successful operations, including those during the warm-up.
    total: u64,
}

impl Recorder {
    pub(crate) fn new(from: Instant, to: Instant) -> Self {
        Self {
            from,
            to,
            latencies: BTreeMap::new(),
            errors: BTreeMap::new(),
            conflicts: 0,
            total: 0,
        }
    }

    pub(crate) fn ended(
        &mut self,
        kind: Kind,
        due: Instant,
        now: Instant,
        result: Result<Success, CallError>,
    ) {
        match result {
            Ok(success) => {
                self.total += u64::from(kind != Kind::Event);
                if self.measures(due) {
                    self.conflicts += u64::from(success == Success::Conflict);
                    self.record(kind, now.saturating_duration_since(due));
                }
            }
            Err(error) => self.failed(error, due),
        }
    }

    pub(crate) fn failed(&mut self, error: CallError, due: Instant) {
        if self.measures(due) {
            *self.errors.entry(error).or_default() += 1;
        }
    }

    /// Records errors, whether or not they fall within the measurement window.
    pub(crate) fn add_errors(&mut self, error: CallError, count: u64) {
        if count > 0 {
            *self.errors.entry(error).or_default() += count;
        }
    }

    fn measures(&self, due: Instant) -> bool {
        self.from <= due && due < self.to
    }

    fn record(&mut self, kind: Kind, latency: Duration) {
        let nanos = u64::try_from(latency.as_nanos()).unwrap_or(HIGH_NS);
        self.latencies.entry(kind).or_insert_with(histogram).saturating_record(nanos);
    }

    pub(crate) fn count(&self, kind: Kind) -> u64 {
        self.latencies.get(&kind).map_or(0, Histogram::len)
    }

    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    pub(crate) fn conflicts(&self) -> u64 {
        self.conflicts
    }

    pub(crate) fn errors(&self) -> &BTreeMap<CallError, u64> {
        &self.errors
    }

    pub(crate) fn by_kind(&self) -> BTreeMap<Kind, Latency> {
        self.latencies.iter().map(|(kind, histogram)| (*kind, Latency::of(histogram))).collect()
    }

    /// Returns the combined latency of all operations, excluding watch events.
    pub(crate) fn all(&self) -> Latency {
        let mut sum = histogram();
        for (kind, one) in &self.latencies {
            if *kind != Kind::Event {
                // This cannot fail, because the histograms have the same range.
                let _ = sum.add(one);
            }
        }
        Latency::of(&sum)
    }
}

/// A summary of a latency histogram, in microseconds.
#[derive(Serialize, Clone, Copy, Debug)]
pub(crate) struct Latency {
    pub(crate) count: u64,
    mean: f64,
    pub(crate) p50: f64,
    p90: f64,
    pub(crate) p99: f64,
    pub(crate) p99_9: f64,
    pub(crate) max: f64,
}

impl Latency {
    fn of(histogram: &Histogram<u64>) -> Self {
        let quantiles = [0.5, 0.9, 0.99, 0.999, 1.0];
        let [p50, p90, p99, p99_9, max] =
            quantiles.map(|quantile| histogram.value_at_quantile(quantile) as f64 / 1e3);
        Self { count: histogram.len(), mean: histogram.mean() / 1e3, p50, p90, p99, p99_9, max }
    }
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p90, p99, p99_9, max] =
            [self.p50, self.p90, self.p99, self.p99_9, self.max].map(|micros| micros / 1e3);
        write!(f, "p50 {p50:.3}  p90 {p90:.3}  p99 {p99:.3}  p99.9 {p99_9:.3}  max {max:.3} ms")
    }
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(LOW_NS, HIGH_NS, DIGITS).expect("invalid histogram bounds")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn near(micros: f64, expected_ms: u32) -> bool {
        (micros / 1e3 / f64::from(expected_ms) - 1.0).abs() <= 0.001
    }

    #[test]
    fn quantiles_match_the_recorded_latencies() {
        let start = Instant::now();
        let mut recorder = Recorder::new(start, start + Duration::from_secs(1));
        for ms in 1..=1000 {
            let ended = start + Duration::from_millis(ms);
            recorder.ended(Kind::Put, start, ended, Ok(Success::Done));
        }
        let all = recorder.all();
        assert_eq!(all.count, 1000);
        for (value, wanted) in
            [(all.p50, 500), (all.p90, 900), (all.p99, 990), (all.p99_9, 999), (all.max, 1000)]
        {
            assert!(near(value, wanted), "expected {wanted} ms, got {value} µs");
        }
    }

    #[test]
    fn only_operations_due_in_the_window_count() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut recorder = Recorder::new(at(10), at(20));
        for due in [9, 10, 19, 20] {
            recorder.ended(Kind::Get, at(due), at(100), Ok(Success::Done));
            recorder.ended(Kind::Get, at(due), at(100), Err(CallError::NoKey));
        }
        assert_eq!((recorder.count(Kind::Get), recorder.total()), (2, 4));
        assert_eq!(recorder.errors().get(&CallError::NoKey), Some(&2));
    }

    #[test]
    fn a_pause_delays_all_operations_that_were_due_in_it() {
        use crate::load::worker::pace::{Next, Pace, Schedule};
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut recorder = Recorder::new(at(0), at(2000));
        let schedule = Schedule { start, rate: 1000, worker: 0, workers: 1, next: 0 };
        let mut pace = Pace::Open { schedule, end: at(2000) };
        // The generator pauses for the first second; after that, operations take no time.
        for now in (1000..2000).map(at) {
            while let Next::Begin(due) = pace.take(now) {
                recorder.ended(Kind::Put, due, now, Ok(Success::Done));
            }
        }
        let all = recorder.all();
        assert_eq!(all.count, 2000);
        assert!(near(all.max, 1000) && near(all.p90, 800), "{all:?}");
    }

    #[test]
    fn events_do_not_count_as_operations() {
        let start = Instant::now();
        let mut recorder = Recorder::new(start, start + Duration::from_secs(1));
        recorder.ended(Kind::Event, start, start, Ok(Success::Done));
        recorder.ended(Kind::Txn, start, start, Ok(Success::Conflict));
        assert_eq!(
            (recorder.all().count, recorder.count(Kind::Event), recorder.total()),
            (1, 1, 1)
        );
        assert_eq!((recorder.conflicts(), recorder.by_kind().len()), (1, 2));
    }
}
