//! Measurements from a single run of a workload, and their medians for both systems. Values that
//! were not measured are NaN.

use super::results::median;
use crate::load::stats::timing::Timing;
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    PerSecond,
    Millis,
    /// CPU time per operation.
    Micros,
    Mebibytes,
    Bytes,
}

impl Unit {
    /// Formats a value with its unit. Returns an empty string if the value was not measured.
    pub(crate) fn format(self, value: f64) -> String {
        match self {
            _ if value.is_nan() => String::new(),
            Self::PerSecond => number(value) + "/s",
            Self::Millis => number(value) + " ms",
            Self::Micros if value >= 1e3 => number(value / 1e3) + " ms",
            Self::Micros => number(value) + " µs",
            Self::Mebibytes => number(value) + " MiB",
            Self::Bytes => number(value) + " bytes",
        }
    }
}

/// The measurements from one run against one system.
pub(crate) struct Sample {
    /// The measurements, as name, unit and value. The first is the main result and is named after
    /// the workload. The rest are details.
    figures: Vec<(String, Unit, f64)>,
    /// The total CPU time of all nodes per operation, in microseconds.
    pub(crate) cpu_us: f64,
    /// The mean resident memory per node, in MiB.
    pub(crate) memory_mib: f64,
}

impl Sample {
    pub(crate) fn new(workload: impl Into<String>, unit: Unit, value: f64) -> Self {
        Self {
            figures: vec![(workload.into(), unit, value)],
            cpu_us: f64::NAN,
            memory_mib: f64::NAN,
        }
    }

    /// Creates a sample that reports throughput and CPU time.
    pub(crate) fn throughput(workload: impl Into<String>, timing: Timing) -> Self {
        Self { cpu_us: timing.cpu_us, ..Self::new(workload, Unit::PerSecond, timing.per_second) }
    }

    /// Creates a sample that reports median latency and CPU time.
    pub(crate) fn latency(workload: impl Into<String>, timing: Timing) -> Self {
        Self {
            cpu_us: timing.cpu_us,
            ..Self::new(workload, Unit::Millis, timing.latency_us.p50 / 1e3)
        }
    }

    pub(crate) fn with(mut self, detail: &str, unit: Unit, value: f64) -> Self {
        self.figures.push((detail.into(), unit, value));
        self
    }

    pub(crate) fn with_p50(self, timing: Timing) -> Self {
        self.with("p50", Unit::Millis, timing.latency_us.p50 / 1e3)
    }

    pub(crate) fn with_p99(self, timing: Timing) -> Self {
        self.with("p99", Unit::Millis, timing.latency_us.p99 / 1e3)
    }

    pub(crate) fn with_memory(self, memory_mib: f64) -> Self {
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
        write!(f, "CPU {cpu}")?;
        if self.memory_mib.is_nan() {
            return Ok(());
        }
        write!(f, "  memory {}", Unit::Mebibytes.format(self.memory_mib))
    }
}

/// The medians of one measurement, for Trimaran and for the system it is compared with.
#[derive(Clone, Copy)]
pub(crate) struct Medians {
    pub(crate) unit: Unit,
    pub(crate) ours: f64,
    pub(crate) theirs: f64,
}

impl Medians {
    /// Returns Trimaran's cost divided by the other system's cost, so lower is always better.
    /// Throughput is converted to time per operation.
    pub(crate) fn ratio(self) -> f64 {
        match self.unit {
            Unit::PerSecond => self.theirs / self.ours,
            Unit::Millis | Unit::Micros | Unit::Mebibytes | Unit::Bytes => self.ours / self.theirs,
        }
    }
}

/// The results of one workload for both systems.
pub(crate) struct Comparison {
    pub(crate) name: &'static str,
    /// The medians of each measurement. Empty if the workload failed.
    pub(crate) figures: Vec<(String, Medians)>,
    pub(crate) cpu: Medians,
    pub(crate) memory: Medians,
}

impl Comparison {
    /// Computes the medians. `runs` holds the Trimaran samples followed by the other system's
    /// samples.
    pub(crate) fn of(name: &'static str, runs: &[Vec<Sample>; 2]) -> Self {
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

    pub(crate) fn has_failed(&self) -> bool {
        self.figures.is_empty()
    }
}

/// The results of all workloads that compare Trimaran with one other system.
pub(crate) struct Section {
    pub(crate) peer: String,
    pub(crate) rows: Vec<Comparison>,
}

/// Formats a number with about three significant digits. Large numbers are rounded to integers with
/// thousands separators.
fn number(value: f64) -> String {
    let whole = value.round() as u64;
    match whole {
        ..10 => format!("{value:.2}"),
        10..100 => format!("{value:.1}"),
        _ => count(whole),
    }
}

/// Formats an integer with thousands separators.
pub(crate) fn count(count: u64) -> String {
    match count {
        ..1000 => count.to_string(),
        _ => format!("{},{:03}", self::count(count / 1000), count % 1000),
    }
}

/// Formats a value size in bytes or kB.
pub(crate) fn size(bytes: usize) -> String {
    if bytes < 10_000 {
        format!("{} bytes", count(bytes as u64))
    } else {
        format!("{} kB", bytes / 1000)
    }
}
