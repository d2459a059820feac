//! Detects sustained growth in a measured value, to distinguish a leak from a cache that is filling
//! up.

use std::fmt;

/// Samples taken at regular intervals, and their allowed growth.
///
/// The first third of the samples is warm-up. The median of the last third may exceed the median of
/// the middle third by `percent` plus `more`. Medians are used so that sawtooth patterns (log
/// files) and isolated peaks (a compaction, a busy machine) do not count as growth.
#[derive(Debug)]
pub(crate) struct Series {
    pub(crate) name: &'static str,
    pub(crate) unit: &'static str,
    pub(crate) percent: f64,
    pub(crate) more: f64,
    pub(crate) values: Vec<f64>,
}

impl Series {
    pub(crate) const fn new(
        name: &'static str,
        unit: &'static str,
        percent: f64,
        more: f64,
    ) -> Self {
        Self { name, unit, percent, more, values: Vec::new() }
    }

    /// Returns the median of each third of the samples.
    fn medians(&self) -> [f64; 3] {
        let third = self.values.len() / 3;
        assert!(third > 2, "{}: {} samples are too few", self.name, self.values.len());
        let (first, rest) = self.values.split_at(third);
        let (middle, last) = rest.split_at(third);
        [first, middle, last].map(median)
    }

    fn allowed(&self) -> f64 {
        let [_, middle, _] = self.medians();
        middle * (1.0 + self.percent / 100.0) + self.more
    }

    pub(crate) fn grows(&self) -> bool {
        let [_, _, last] = self.medians();
        last > self.allowed()
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, middle, last] = self.medians();
        let cluster_health = if self.grows() { "GROWS" } else { "ok" };
        write!(
            f,
            "{:<24} {first:>10.1} {middle:>10.1} {last:>10.1} {:>10.1}  {:<8} {cluster_health}",
            self.name,
            self.allowed(),
            self.unit
        )
    }
}

pub(crate) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::Series;

    /// Returns true if 300 samples of `value` grow by more than 10% plus 5.
    fn grows(value: impl Fn(u32) -> f64) -> bool {
        let values = (0..300).map(value).collect();
        Series { values, ..Series::new("memory", "MiB", 10.0, 5.0) }.grows()
    }

    #[test]
    fn steady_growth_is_detected_as_a_leak() {
        assert!(grows(|at| 100.0 + f64::from(at) * 0.2), "slow and steady");
        assert!(grows(|at| 100.0 + f64::from(at / 60) * 15.0), "in steps");
        let sawtooth = |at: u32| f64::from(at % 20) + f64::from(at) * 0.3;
        assert!(grows(|at| 100.0 + sawtooth(at)), "under a sawtooth");
        assert!(
            grows(|at| if at % 10 == 0 { 0.0 } else { 100.0 + f64::from(at) * 0.3 }),
            "with gaps"
        );
    }

    #[test]
    fn plateaus_and_peaks_are_not_detected_as_leaks() {
        assert!(!grows(|at| f64::from(at.min(90))), "a cache that fills up");
        assert!(!grows(|at| 100.0 + f64::from(at % 50)), "a sawtooth");
        assert!(!grows(|at| if at % 5 == 4 { 900.0 } else { 100.0 }), "peaks");
        assert!(!grows(|at| 200.0 - f64::from(at) * 0.5), "a decreasing series");
    }
}
