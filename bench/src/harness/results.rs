//! Collects the runs of a scenario and compares their medians.

use crate::load::stats::report::Report;

/// A named value that can be extracted from a run's report.
#[derive(Clone, Copy)]
pub(crate) struct Metric {
    pub(crate) name: &'static str,
    pub(crate) value: fn(&Report) -> f64,
}

const THROUGHPUT: Metric = Metric { name: "ops/s", value: |run| run.per_second };
pub(crate) const P50: Metric = Metric { name: "p50 µs", value: |run| run.latency_us.p50 };
pub(crate) const P99: Metric = Metric { name: "p99 µs", value: |run| run.latency_us.p99 };
pub(crate) const CPU: Metric = Metric { name: "CPU µs/op", value: |run| run.server_cpu_us };
const CLIENT_CPU: Metric = Metric { name: "client CPU", value: |run| run.client_cpu_us };
const ERRORS: Metric = Metric { name: "errors", value: |run| run.errors as f64 };
const METRICS: [Metric; 6] = [THROUGHPUT, P50, P99, CPU, CLIENT_CPU, ERRORS];

struct Run {
    /// The thing being compared, such as a binary or a protocol.
    subject: &'static str,
    load: &'static str,
    report: Report,
}

#[derive(Default)]
pub(crate) struct Results(Vec<Run>);

impl Results {
    /// Prints and records the results of a run.
    pub(crate) fn add(&mut self, subject: &'static str, load: &'static str, report: Report) {
        let figures = METRICS.map(|Metric { name, value }| format!("{name} {:.1}", value(&report)));
        println!("  {subject}, {load}: {}", figures.join("  "));
        self.0.push(Run { subject, load, report });
    }

    pub(crate) fn median(&self, subject: &str, load: &str, metric: Metric) -> f64 {
        let runs = self.0.iter().filter(|run| run.subject == subject && run.load == load);
        median(runs.map(|run| (metric.value)(&run.report)).collect())
    }

    /// Returns the median for `subject` divided by the median for `reference`.
    pub(crate) fn ratio(&self, subject: &str, reference: &str, load: &str, metric: Metric) -> f64 {
        self.median(subject, load, metric) / self.median(reference, load, metric)
    }

    /// Prints the medians for all subjects, along with their ratios to `reference`.
    pub(crate) fn print(&self, reference: &str) {
        let subjects = distinct(self.0.iter().map(|run| run.subject));
        let header: Vec<_> = subjects.iter().map(|name| format!("{name:>21}")).collect();
        println!("\n{:<38}{}", "medians", header.concat());
        for load in distinct(self.0.iter().map(|run| run.load)) {
            for metric in METRICS {
                print!("{load:<27}{:<11}", metric.name);
                for subject in &subjects {
                    let ratio = format_ratio(self.ratio(subject, reference, load, metric));
                    print!("{:>13.1}{ratio:>8}", self.median(subject, load, metric));
                }
                println!();
            }
        }
    }
}

fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut seen = std::collections::BTreeSet::new();
    names.filter(|name| seen.insert(*name)).collect()
}

pub(crate) fn format_ratio(ratio: f64) -> String {
    if ratio.is_finite() { format!("{ratio:.2}x") } else { "-".into() }
}

/// Iterates over the items, starting with a different one in each round. This avoids bias, since
/// the first run benefits from a cooler machine.
pub(crate) fn rotated<T>(items: &[T], round: usize) -> impl Iterator<Item = &T> {
    items.iter().cycle().skip(round).take(items.len())
}

pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let low = values.len().saturating_sub(1) / 2;
    let high = values.len() / 2;
    values.get(low).zip(values.get(high)).map_or(f64::NAN, |(low, high)| low.midpoint(*high))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::plan::Plan;
    use crate::load::stats::recorder::Recorder;
    use std::time::{Duration, Instant};

    #[test]
    fn the_median_of_an_even_count_averages_the_middle_values() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.5);
        assert!(median(Vec::new()).is_nan());
    }

    #[test]
    fn a_ratio_divides_medians_and_is_nan_without_runs() {
        let plan = Plan::from_args("put").unwrap();
        let now = Instant::now();
        let mut results = Results::default();
        for (subject, rate) in [("a", 90.0), ("b", 10.0), ("a", 60.0), ("b", 20.0), ("a", 1.0)] {
            let zero = Duration::ZERO;
            let mut report = Report::new(&plan, &[], &Recorder::new(now, now), zero, zero);
            report.per_second = rate;
            results.add(subject, "put", report);
        }
        let ratio = |load| results.ratio("a", "b", load, THROUGHPUT);
        assert_eq!(ratio("put"), 4.0);
        assert!(ratio("get").is_nan());
    }
}
