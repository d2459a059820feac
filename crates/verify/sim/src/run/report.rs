//! The result of a run, and its detailed text format.

use crate::check::consistency::SessionCall;
use crate::check::etcd::evidence::Evidence;
use crate::check::live::RecoveryTimes;
use crate::params::Params;
use crate::record::Violation;
use crate::record::calls::ScenarioCall;
use crate::record::counts::Counts;
use crate::record::replicas::ReplicaSnapshot;
use crate::record::timeline::TimelineEvent;
use crate::world::script::Step;
use base::Time;
use base::check::Mark;
use core::fmt;

/// The Trimaran version. A seed produces the same run only within one version.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The result of one run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// The command-line arguments that reproduce the run.
    pub again: String,
    /// The parameters generated from the seed.
    pub params: Params,
    /// The event counters.
    pub counts: Counts,
    /// The hit counts of the coverage marks. They are only accurate if the process runs one
    /// simulation at a time.
    pub marks: Marks,
    /// A hash of all events. The same seed always produces the same hash.
    pub trace: u64,
    /// The time from the last partition to the first acknowledged write, in hundredths of an
    /// election timeout. Only set if the scenario has a `settle` requirement.
    pub settled: Option<u64>,
    /// The faults and requests, if they were captured.
    pub steps: Vec<Step>,
    /// The events for diagrams, if they were captured.
    pub timeline: Vec<TimelineEvent>,
    /// A line of text for every event, if the trace was captured.
    pub trace_lines: Vec<String>,
    /// How long the cluster took to recover after the faults ended.
    pub progress: RecoveryTimes,
    /// The input to the checkers, if it was captured.
    pub evidence: Option<Evidence>,
    /// The calls made by the `consistency` workload.
    pub session_calls: Vec<SessionCall>,
    /// The requests that the scenario spelled out.
    pub scenario_calls: Vec<ScenarioCall>,
    /// The changes to the replicas of the default keyspace, if they were captured.
    pub replicas: Vec<ReplicaSnapshot>,
    /// The time at which the first violation was found, if any.
    pub failed_at: Option<Time>,
    /// The violations that the checkers found.
    pub violations: Vec<Violation>,
}

impl Report {
    /// Returns true if no violation was found.
    #[must_use]
    pub const fn passed(&self) -> bool {
        self.violations.is_empty()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.trace_lines.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        writeln!(f, "seed {} of trimaran {VERSION}\n{}", self.seed, self.params)?;
        writeln!(f, "counts\n{}", self.counts)?;
        writeln!(f, "coverage marks\n{}", self.marks)?;
        writeln!(f, "progress\n{}", self.progress)?;
        writeln!(f, "trace {:016x}", self.trace)?;
        write_result(f, &self.again, &self.violations)
    }
}

/// Writes `passed`, or the violations and the command that reproduces them.
pub fn write_result(
    f: &mut fmt::Formatter<'_>,
    again: &str,
    violations: &[Violation],
) -> fmt::Result {
    if violations.is_empty() {
        return write!(f, "passed");
    }
    writeln!(f, "FAILED; to reproduce: trimaran sim run {again}")?;
    violations.iter().try_for_each(|violation| writeln!(f, "  {violation}"))
}

/// The hit count of each coverage mark.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Marks(Vec<u64>);

impl Marks {
    /// Returns the current counts for this process.
    #[must_use]
    pub fn now() -> Self {
        Self(Mark::ALL.iter().map(|mark| mark.count()).collect())
    }

    /// Returns the hits since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self(self.0.iter().zip(&earlier.0).map(|(now, then)| now.saturating_sub(*then)).collect())
    }

    /// Returns the number of times that `mark` was reached.
    #[must_use]
    pub fn count(&self, mark: Mark) -> u64 {
        self.0.get(mark as usize).copied().unwrap_or(0)
    }

    /// Returns the marks that were reached, with their hit counts.
    #[must_use]
    pub fn reached(&self) -> Vec<(Mark, u64)> {
        let all = Mark::ALL.iter().map(|mark| (*mark, self.count(*mark)));
        all.filter(|(_, count)| *count > 0).collect()
    }

    /// Returns the marks that were never reached.
    #[must_use]
    pub fn never(&self) -> Vec<Mark> {
        Mark::ALL.iter().filter(|mark| self.count(**mark) == 0).copied().collect()
    }
}

impl fmt::Display for Marks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: Vec<String> =
            self.reached().iter().map(|(mark, count)| format!("{} {count}", mark.name())).collect();
        let lines: Vec<String> =
            text.chunks(6).map(|line| format!("  {}", line.join(" · "))).collect();
        f.write_str(&lines.join("\n"))?;
        let never: Vec<&str> = self.never().iter().map(|mark| mark.name()).collect();
        if never.is_empty() {
            return Ok(());
        }
        write!(f, "\nnever reached")?;
        never.chunks(8).try_for_each(|line| write!(f, "\n  {}", line.join(" · ")))
    }
}
