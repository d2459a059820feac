//! Runs one seed under several protocols, to compare them.
//!
//! All runs start with the same parameters: sizes, latencies, fault rates and clients. Random
//! choices made during a run depend on its events, so the runs diverge over time.

use crate::figures::Statistics;
use crate::words;
use base::Time;
use consensus::kind::ProtocolKind;
use core::fmt;
use core::time::Duration;
use sim::record::counts::Counts;
use sim::run::report::{Report, VERSION, write_result};
use sim::run::{Options, run};

/// The runs of one seed under several protocols.
#[derive(Clone, Debug)]
pub struct SideBySide {
    /// The reports, in the order of the requested protocols.
    pub reports: Vec<Report>,
    /// The period that the statistics cover, which is the shortest fault phase of any run.
    pub until: Duration,
}

/// Runs the seed under each protocol in turn.
#[must_use]
pub fn side_by_side(options: &Options, protocols: &[ProtocolKind]) -> SideBySide {
    let one = |protocol: &ProtocolKind| {
        let mut options = Options { protocol: *protocol, ..options.clone() };
        options.keep.timeline = true;
        run(options)
    };
    let reports: Vec<Report> = protocols.iter().map(one).collect();
    let until = reports.iter().map(|it| it.params.fault_time).min().unwrap_or_default();
    SideBySide { reports, until }
}

impl SideBySide {
    /// Returns true if the runs passed under all protocols.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.reports.iter().all(Report::passed)
    }

    /// Returns the event counters, summed over all runs.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut sum = Counts::default();
        self.reports.iter().for_each(|it| sum += it.counts);
        sum
    }

    /// Formats the parameters that all runs share.
    #[must_use]
    pub fn params(&self) -> String {
        let Some(params) = self.reports.first().map(|it| &it.params) else { return String::new() };
        params.to_string().replace(&format!(" running {}", params.protocol.name()), "")
    }

    /// Returns the statistics of each run.
    #[must_use]
    pub fn figures(&self) -> Vec<Statistics> {
        let until = Time::ZERO + self.until;
        self.reports.iter().map(|it| Statistics::of(&it.timeline, until)).collect()
    }

    /// Returns one row per statistic, with its label and its value in each run.
    #[must_use]
    pub fn rows(&self) -> Vec<(&'static str, Vec<String>)> {
        let sides: Vec<_> = self.figures().iter().map(Statistics::rows).collect();
        let names = sides.first().into_iter().flatten().map(|(name, _)| *name).enumerate();
        let side = |at: usize| {
            sides.iter().filter_map(move |rows| Some(rows.get(at)?.1.clone())).collect()
        };
        names.map(|(at, name)| (name, side(at))).collect()
    }
}

impl fmt::Display for SideBySide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(first) = self.reports.first() else { return Ok(()) };
        writeln!(f, "seed {} of trimaran {VERSION}\n{}", first.seed, self.params())?;
        let head = format!("the first {:.1} s", self.until.as_secs_f64());
        write!(f, "{head:<30}")?;
        let titles = self.reports.iter().map(|it| words::title(it.params.protocol));
        titles.into_iter().try_for_each(|title| write!(f, "{title:>14}"))?;
        for (name, sides) in self.rows() {
            write!(f, "\n  {name:<28}")?;
            sides.iter().try_for_each(|side| write!(f, "{side:>14}"))?;
        }
        for report in &self.reports {
            write!(f, "\n{}: ", words::title(report.params.protocol))?;
            write_result(f, &report.again, &report.violations)?;
        }
        Ok(())
    }
}
