//! What one run of a row measures, and the medians of both systems. A value that was not measured is NaN.

use crate::harness::results::median;
use crate::load::stats::timing::Timing;
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    PerSecond,
    Millis,
    /// CPU time per operation.
    Micros,
    Mebibytes,
}

impl Unit {
    /// The value with its unit, or nothing if it was not measured.
    pub(super) fn format(self, value: f64) -> String {
        match self {
            _ if value.is_nan() => String::new(),
            Self::PerSecond => number(value) + "/s",
            Self::Millis => number(value) + " ms",
            Self::Micros if value >= 1e3 => number(value / 1e3) + " ms",
            Self::Micros => number(value) + " µs",
            Self::Mebibytes => number(value) + " MiB",
        }
    }
}

/// One run of one system.
pub(super) struct Sample {
    /// The first figure describes the workload; the others add details.
    figures: Vec<(String, Unit, f64)>,
    /// The CPU time of all nodes per operation.
    pub(super) cpu_us: f64,
    /// The mean resident memory of the nodes.
    pub(super) memory_mib: f64,
}

impl Sample {
    pub(super) fn new(workload: impl Into<String>, unit: Unit, value: f64) -> Self {
        Self {
            figures: vec![(workload.into(), unit, value)],
            cpu_us: f64::NAN,
            memory_mib: f64::NAN,
        }
    }

    /// Throughput and CPU time.
    pub(super) fn throughput(workload: impl Into<String>, timing: Timing) -> Self {
        Self { cpu_us: timing.cpu_us, ..Self::new(workload, Unit::PerSecond, timing.per_second) }
    }

    /// Median latency and CPU time.
    pub(super) fn latency(workload: impl Into<String>, timing: Timing) -> Self {
        Self {
            cpu_us: timing.cpu_us,
            ..Self::new(workload, Unit::Millis, timing.latency_us.p50 / 1e3)
        }
    }

    pub(super) fn with(mut self, detail: &str, unit: Unit, value: f64) -> Self {
        self.figures.push((detail.into(), unit, value));
        self
    }

    pub(super) fn with_p50(self, timing: Timing) -> Self {
        self.with("p50", Unit::Millis, timing.latency_us.p50 / 1e3)
    }

    pub(super) fn with_p99(self, timing: Timing) -> Self {
        self.with("p99", Unit::Millis, timing.latency_us.p99 / 1e3)
    }

    pub(super) fn with_memory(self, memory_mib: f64) -> Self {
        Self { memory_mib, ..self }
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.figures
            .iter()
            .try_for_each(|(_, unit, value)| write!(f, "{}  ", unit.format(*value)))?;
        if self.cpu_us.is_nan() {
            return Ok(());
        }
        let cpu = Unit::Micros.format(self.cpu_us);
        let memory = Unit::Mebibytes.format(self.memory_mib);
        write!(f, "CPU {cpu}  memory {memory}")
    }
}

/// The medians of one figure.
#[derive(Clone, Copy)]
pub(super) struct Medians {
    pub(super) unit: Unit,
    pub(super) ours: f64,
    pub(super) theirs: f64,
}

impl Medians {
    /// Trimaran's cost divided by the peer's, so less is always better. A throughput counts as time per operation.
    pub(super) fn ratio(self) -> f64 {
        match self.unit {
            Unit::PerSecond => self.theirs / self.ours,
            Unit::Millis | Unit::Micros | Unit::Mebibytes => self.ours / self.theirs,
        }
    }
}

/// The result of a row.
pub(super) struct Comparison {
    pub(super) name: &'static str,
    /// Empty if the row has failed.
    pub(super) figures: Vec<(String, Medians)>,
    pub(super) cpu: Medians,
    pub(super) memory: Medians,
}

impl Comparison {
    /// `runs` are those of Trimaran and those of the peer.
    pub(super) fn of(name: &'static str, runs: &[Vec<Sample>; 2]) -> Self {
        let medians = |unit, value: &dyn Fn(&Sample) -> f64| {
            let [ours, theirs] =
                runs.each_ref().map(|runs| median(runs.iter().map(value).collect()));
            Medians { unit, ours, theirs }
        };
        let figures = runs.iter().flatten().take(1).flat_map(|run| &run.figures).enumerate();
        let figures = figures.map(|(at, (name, unit, _))| {
            (name.clone(), medians(*unit, &|run| run.figures.get(at).map_or(f64::NAN, |it| it.2)))
        });
        let cpu = medians(Unit::Micros, &|run| run.cpu_us);
        let memory = medians(Unit::Mebibytes, &|run| run.memory_mib);
        Self { name, figures: figures.collect(), cpu, memory }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.figures.is_empty()
    }
}

/// The rows that compare Trimaran with one peer.
pub(super) struct Section {
    pub(super) peer: String,
    pub(super) rows: Vec<Comparison>,
}

/// About three significant digits, or a whole number with separators.
fn number(value: f64) -> String {
    let whole = value.round() as u64;
    match whole {
        ..10 => format!("{value:.2}"),
        10..100 => format!("{value:.1}"),
        _ => count(whole),
    }
}

/// A whole number with separators.
pub(super) fn count(count: u64) -> String {
    match count {
        ..1000 => count.to_string(),
        _ => format!("{},{:03}", self::count(count / 1000), count % 1000),
    }
}

/// The size of a value.
pub(super) fn size(bytes: usize) -> String {
    if bytes < 10_000 {
        format!("{} bytes", count(bytes as u64))
    } else {
        format!("{} kB", bytes / 1000)
    }
}
