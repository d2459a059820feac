//! Holds and formats the result of a run.

use crate::check::consistency::SessionCall;
use crate::check::etcd::evidence::Evidence;
use crate::check::live::RecoveryTimes;
use crate::params::Params;
use crate::record::Violation;
use crate::record::counts::Counts;
use crate::record::timeline::TimelineEvent;
use crate::world::script::Step;
use base::check::Mark;
use core::fmt;

/// The program version. A seed reproduces a run only within one version.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The result of one seed.
#[derive(Clone, Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The command-line arguments that reproduce the run.
    pub again: String,
    /// The drawn parameters.
    pub params: Params,
    /// How much happened.
    pub counts: Counts,
    /// Hit counts of the coverage marks. Correct only if the process runs one simulation at a time.
    pub marks: Marks,
    /// A hash of all events. Equal seeds give equal hashes.
    pub trace: u64,
    /// How long it took until a write was acknowledged after the last cut, in
    /// hundredths of an election timeout, if a scenario demands that.
    pub settled: Option<u64>,
    /// The faults and requests, if kept.
    pub steps: Vec<Step>,
    /// The events for diagrams, if kept.
    pub timeline: Vec<TimelineEvent>,
    /// What happened, line by line, if that was asked for.
    pub trace_lines: Vec<String>,
    /// How soon the healed cluster worked again.
    pub progress: RecoveryTimes,
    /// The input of the checkers, if kept.
    pub evidence: Option<Evidence>,
    /// The calls of the theme `consistency`.
    pub session_calls: Vec<SessionCall>,
    /// The violations found.
    pub violations: Vec<Violation>,
}

impl Report {
    /// Whether nothing was wrong.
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

/// Says what is wrong, and the command that shows it again.
pub fn write_result(
    f: &mut fmt::Formatter<'_>,
    again: &str,
    violations: &[Violation],
) -> fmt::Result {
    if violations.is_empty() {
        return write!(f, "passed");
    }
    writeln!(f, "FAILED; to repeat: trimaran sim run {again}")?;
    violations.iter().try_for_each(|violation| writeln!(f, "  {violation}"))
}

/// The hit count of each coverage mark.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Marks(Vec<u64>);

impl Marks {
    /// The counts of this process so far.
    #[must_use]
    pub fn now() -> Self {
        Self(Mark::ALL.iter().map(|mark| mark.count()).collect())
    }

    /// What was added since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self(self.0.iter().zip(&earlier.0).map(|(now, then)| now.saturating_sub(*then)).collect())
    }

    /// How often `mark` was reached.
    #[must_use]
    pub fn count(&self, mark: Mark) -> u64 {
        self.0.get(mark as usize).copied().unwrap_or(0)
    }

    /// Marks that were reached, and how often.
    #[must_use]
    pub fn reached(&self) -> Vec<(Mark, u64)> {
        let all = Mark::ALL.iter().map(|mark| (*mark, self.count(*mark)));
        all.filter(|(_, count)| *count > 0).collect()
    }

    /// Marks that were never reached.
    #[must_use]
    pub fn never(&self) -> Vec<Mark> {
        Mark::ALL.iter().filter(|mark| self.count(**mark) == 0).copied().collect()
    }
}

impl fmt::Display for Marks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: Vec<String> =
            self.reached().iter().map(|(mark, count)| format!("{mark:?} {count}")).collect();
        let lines: Vec<String> =
            text.chunks(6).map(|line| format!("  {}", line.join(" · "))).collect();
        f.write_str(&lines.join("\n"))?;
        let never: Vec<String> = self.never().iter().map(|mark| format!("{mark:?}")).collect();
        if never.is_empty() {
            return Ok(());
        }
        write!(f, "\nnever reached")?;
        never.chunks(8).try_for_each(|line| write!(f, "\n  {}", line.join(" · ")))
    }
}
