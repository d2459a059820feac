//! Records per-second request statistics on each node, and aggregates them across members for the
//! dashboard's charts.

use prost::Message;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The number of seconds of history that a node keeps and a chart displays.
pub const SECONDS_KEPT: usize = 180;

/// The base-2 logarithm of the number of buckets per power of two. Histograms cover 1 µs to about a
/// minute, and eight buckets per power of two overestimate a quantile by at most 12.5%.
const STEPS_LOG: u32 = 3;
const BUCKETS: usize = 24 << STEPS_LOG;

/// Histogram counts, by bucket index.
type Counts = BTreeMap<u32, u64>;

/// A latency histogram that can be updated concurrently from multiple threads.
#[derive(Debug)]
pub struct LiveHistogram([AtomicU64; BUCKETS]);

impl Default for LiveHistogram {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl LiveHistogram {
    /// Records a duration.
    pub fn observe(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let shift = micros.checked_ilog2().unwrap_or(0).saturating_sub(STEPS_LOG);
        let bucket = ((shift as usize) << STEPS_LOG) + (micros >> shift) as usize;
        if let Some(count) = self.0.get(bucket).or(self.0.last()) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the counts of all non-empty buckets and resets the histogram.
    pub fn take(&self) -> BTreeMap<u32, u64> {
        let used = (0..).zip(&self.0).filter(|(_, count)| count.load(Ordering::Relaxed) > 0);
        used.map(|(bucket, count)| (bucket, count.swap(0, Ordering::Relaxed))).collect()
    }
}

fn total(counts: &Counts) -> f64 {
    counts.values().fold(0.0, |sum, count| sum + *count as f64)
}

/// Returns the upper bound of the bucket that contains the given quantile, in milliseconds.
fn quantile_ms(counts: &Counts, share: f64) -> Option<f64> {
    let rank = total(counts) * share;
    let mut seen = 0.0;
    let (bucket, _) = counts.iter().find(|(_, count)| {
        seen += **count as f64;
        seen >= rank
    })?;
    let shift = (bucket >> STEPS_LOG).saturating_sub(1);
    Some(f64::from(bucket - (shift << STEPS_LOG) + 1) * f64::from(shift).exp2() / 1000.0)
}

/// The statistics of a single node for a one-second interval.
#[derive(Clone, PartialEq, Message)]
pub struct Sample {
    /// The end of the interval, in seconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub second: u64,
    /// The latency histogram of unary key and lease requests.
    #[prost(btree_map = "uint32, uint64", tag = "2")]
    pub requests: BTreeMap<u32, u64>,
    /// The number of those requests that failed, excluding client errors.
    #[prost(uint64, tag = "3")]
    pub errors: u64,
    /// The latency histogram of log writes.
    #[prost(btree_map = "uint32, uint64", tag = "4")]
    pub syncs: BTreeMap<u32, u64>,
    /// The total size of the node's replicas, in bytes.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
}

impl Sample {
    fn add(&mut self, other: &Self) {
        for (sums, counts) in
            [(&mut self.requests, &other.requests), (&mut self.syncs, &other.syncs)]
        {
            for (bucket, count) in counts {
                let sum = sums.entry(*bucket).or_default();
                *sum = sum.saturating_add(*count);
            }
        }
        self.errors = self.errors.saturating_add(other.errors);
        self.bytes = self.bytes.max(other.bytes);
    }
}

/// Returns the p99 log write latency over the last minute of samples, in milliseconds.
pub(crate) fn recent_sync_p99_ms(samples: &[Sample]) -> Option<f64> {
    let mut sum = Sample::default();
    samples.iter().rev().take(60).for_each(|sample| sum.add(sample));
    quantile_ms(&sum.syncs, 0.99)
}

/// The data points for the charts, one per second. A point is `None` if no member has a sample for
/// that second.
#[derive(Debug, Serialize)]
pub(crate) struct Series {
    end_ms: u64,
    requests: Vec<Option<f64>>,
    errors: Vec<Option<f64>>,
    p50_ms: Vec<Option<f64>>,
    p99_ms: Vec<Option<f64>>,
    syncs: Vec<Option<f64>>,
    sync_p99_ms: Vec<Option<f64>>,
    bytes: Vec<Option<f64>>,
}

impl Series {
    /// Aggregates the samples of all members. Each member's samples are paired with its clock
    /// offset in seconds.
    pub(crate) fn new<'a>(now_ms: u64, members: impl Iterator<Item = (i64, &'a [Sample])>) -> Self {
        // End slightly in the past, since a member whose clock is a little behind may not have the
        // latest sample yet.
        let end = now_ms.saturating_sub(700) / 1000;
        let mut sums: BTreeMap<u64, Sample> = BTreeMap::new();
        for (ahead, samples) in members {
            for sample in samples {
                sums.entry(sample.second.saturating_add_signed(ahead.saturating_neg()))
                    .or_default()
                    .add(sample);
            }
        }
        let points = |value: fn(&Sample) -> Option<f64>| {
            let seconds = (end + 1).saturating_sub(SECONDS_KEPT as u64)..=end;
            seconds.map(|second| sums.get(&second).and_then(value)).collect()
        };
        Self {
            end_ms: end * 1000,
            requests: points(|it| Some(total(&it.requests))),
            errors: points(|it| Some(it.errors as f64)),
            p50_ms: points(|it| quantile_ms(&it.requests, 0.5)),
            p99_ms: points(|it| quantile_ms(&it.requests, 0.99)),
            syncs: points(|it| Some(total(&it.syncs))),
            sync_p99_ms: points(|it| quantile_ms(&it.syncs, 0.99)),
            bytes: points(|it| Some(it.bytes as f64)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(micros: &[u64]) -> Counts {
        let histogram = LiveHistogram::default();
        micros.iter().for_each(|it| histogram.observe(Duration::from_micros(*it)));
        histogram.take()
    }

    #[test]
    fn a_quantile_is_never_too_low_and_at_most_an_eighth_too_high() {
        for micros in (0..5_000).chain((13..26).flat_map(|bits| [(1 << bits) - 1, 1 << bits])) {
            let shown = quantile_ms(&counts(&[micros]), 0.5).unwrap() * 1000.0;
            assert!(
                shown > micros as f64 && shown <= micros as f64 * 1.125 + 1.001,
                "{micros}: {shown}"
            );
        }
        assert_eq!(counts(&[u64::MAX]).len(), 1);
        assert_eq!(quantile_ms(&Counts::new(), 0.5), None);
    }

    #[test]
    fn member_samples_are_summed_after_correcting_clock_offsets() {
        let sample = |second, micros: &[u64], bytes| Sample {
            second,
            requests: counts(micros),
            bytes,
            ..Sample::default()
        };
        let own = [sample(1_000, &[7, 7], 5)];
        let ahead = [sample(1_060, &[1_000], 9)];
        let series = Series::new(1_000_900, [(0, &own[..]), (60, &ahead[..])].into_iter());
        assert_eq!((series.end_ms, series.requests.len()), (1_000_000, SECONDS_KEPT));
        assert_eq!(series.requests[SECONDS_KEPT - 2..], [None, Some(3.0)]);
        let last = [&series.p50_ms, &series.p99_ms, &series.bytes].map(|it| it[SECONDS_KEPT - 1]);
        assert_eq!(last, [Some(0.008), Some(1.024), Some(9.0)]);
    }
}
