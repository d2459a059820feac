//! Runs a swarm, which is a range of seeds, and aggregates their reports. Uses `run` and the
//! folders below it.

pub mod self_test;
pub mod soak;

use crate::check::live::RecoveryTimes;
use crate::record::Violation;
use crate::record::counts::Counts;
use crate::run::report::{Marks, Report, VERSION, write_result};
use crate::run::{Options, run};
use crate::swarm::self_test::SelfTest;
use base::checksum::hash64;
use core::fmt;
use core::ops::Range;
use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// The aggregated result of many seeds.
#[derive(Clone, Debug)]
pub struct SwarmReport {
    /// The seeds that were run.
    pub seeds: Range<u64>,
    /// The options shared by all runs.
    pub options: Options,
    /// The event counters, summed over all runs.
    pub counts: Counts,
    /// The hit counts of the coverage marks.
    pub marks: Marks,
    /// The combined trace hash of all runs.
    pub trace: u64,
    /// The longest recovery times of any run.
    pub progress: RecoveryTimes,
    /// The result of the self-test. Passing seeds are only meaningful if the self-test passed.
    pub self_test: SelfTest,
    /// The seeds that failed, in ascending order, with their violations.
    pub failed: Vec<(u64, Vec<Violation>)>,
    /// The seeds whose runs had too few requests or faults, in ascending order.
    pub short: Vec<u64>,
}

impl SwarmReport {
    /// Returns true if all seeds passed, every run tested enough, and the self-test detected its
    /// bugs.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.failed.is_empty() && self.inconclusive().is_none() && self.self_test.caught()
    }

    /// Returns the reason if the runs did not test enough. This indicates a problem with the
    /// simulator, not with the nodes.
    #[must_use]
    pub fn inconclusive(&self) -> Option<String> {
        let planned = self.options.scenario.is_some();
        match (self.counts.faults(), self.short.as_slice()) {
            (0, _) if !planned => {
                Some("no faults were injected, so the result is inconclusive".into())
            }
            (_, []) => None,
            (_, [first, ..]) => {
                let short = self.short.len();
                Some(format!(
                    "{short} runs ended with too few operations or faults, starting with seed {first}"
                ))
            }
        }
    }

    /// Adds the report of one seed and returns its outcome. The result does not depend on the order
    /// of the calls.
    fn add(&mut self, report: Report) -> SeedOutcome {
        self.counts += report.counts;
        self.progress = self.progress.max(report.progress);
        let both = [report.seed.to_le_bytes(), report.trace.to_le_bytes()].concat();
        self.trace = self.trace.wrapping_add(hash64(&both));
        if !report.passed() {
            let after = self.failed.partition_point(|(seed, _)| *seed < report.seed);
            self.failed.insert(after, (report.seed, report.violations));
            return SeedOutcome::Failed;
        }
        if report.counts.short == 0 {
            return SeedOutcome::Passed;
        }
        let after = self.short.partition_point(|seed| *seed < report.seed);
        self.short.insert(after, report.seed);
        SeedOutcome::Short
    }
}

/// The outcome of one seed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SeedOutcome {
    /// No violation was found.
    Passed,
    /// No violation was found, but the run had too few requests or faults.
    Short,
    /// A checker found a violation.
    Failed,
}

/// The progress of a running swarm.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The seed that just finished.
    pub seed: u64,
    /// The outcome of that seed.
    pub ending: SeedOutcome,
    /// The number of seeds that have finished.
    pub done: u64,
    /// The total number of seeds.
    pub all: u64,
    /// The number of seeds that have failed.
    pub failed: usize,
    /// The event counters so far.
    pub counts: Counts,
}

/// Runs the seeds on `jobs` threads, and calls `on_progress` after each seed. Every run is
/// single-threaded, so the result does not depend on `jobs`.
#[must_use]
pub fn swarm_with(
    seeds: Range<u64>,
    options: &Options,
    jobs: usize,
    on_progress: &(dyn Fn(Progress) + Sync),
) -> SwarmReport {
    swarm_while(seeds, options, jobs, &|progress| {
        on_progress(progress);
        true
    })
}

/// Like [`swarm_with`], but stops starting new seeds once `on_progress` returns `false`.
#[must_use]
pub fn swarm_while(
    seeds: Range<u64>,
    options: &Options,
    jobs: usize,
    on_progress: &(dyn Fn(Progress) -> bool + Sync),
) -> SwarmReport {
    let self_test = SelfTest::run_both();
    let before = Marks::now();
    let all = seeds.end.saturating_sub(seeds.start);
    let next = AtomicU64::new(seeds.start);
    let done = AtomicU64::new(0);
    let goes_on = AtomicBool::new(true);
    let sum = Mutex::new(SwarmReport {
        seeds: seeds.clone(),
        options: options.clone(),
        counts: Counts::default(),
        marks: before.clone(),
        trace: 0,
        progress: RecoveryTimes::default(),
        self_test,
        failed: Vec::new(),
        short: Vec::new(),
    });
    let work = || {
        while goes_on.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let report = run(Options { seed, ..options.clone() });
            let (ending, counts, failed) = {
                let mut sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
                let ending = sum.add(report);
                (ending, sum.counts, sum.failed.len())
            };
            let done = done.fetch_add(1, Ordering::Relaxed) + 1;
            if !on_progress(Progress { seed, ending, done, all, failed, counts }) {
                goes_on.store(false, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        (1..jobs).for_each(|_| drop(scope.spawn(work)));
        work();
    });
    let sum = sum.into_inner().unwrap_or_else(PoisonError::into_inner);
    // Every seed that was started has finished by now.
    let seeds = seeds.start..next.into_inner().min(seeds.end);
    SwarmReport { seeds, marks: Marks::now().since(&before), ..sum }
}

impl fmt::Display for SwarmReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Range { start, end } = self.seeds;
        let count = end.saturating_sub(start);
        writeln!(f, "{count} seeds starting at {start}, trimaran {VERSION}")?;
        writeln!(f, "counts\n{}", self.counts)?;
        writeln!(f, "coverage marks\n{}", self.marks)?;
        writeln!(f, "progress\n{}", self.progress)?;
        writeln!(f, "trace {:016x}", self.trace)?;
        for (seed, violations) in &self.failed {
            write!(f, "seed {seed} ")?;
            write_result(f, &self.options.again(*seed), violations)?;
        }
        writeln!(f, "self-test\n{}", self.self_test)?;
        if let Some(why) = self.inconclusive() {
            writeln!(f, "FAILED: {why}")?;
        }
        write!(f, "{} failed", self.failed.len())
    }
}
