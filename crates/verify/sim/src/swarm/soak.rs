//! Reports the result of a soak test (a long swarm run), and compares its coverage with the
//! required totals.

use crate::record::counts::{Counts, FAULTS_MIN, OPERATIONS_MIN};
use crate::run::report::VERSION;
use crate::swarm::{Progress, SwarmReport};
use core::fmt;
use core::time::Duration;

/// The number of seeds required for a release.
pub const SEEDS_REQUIRED: u64 = 100_000;

/// The minimum event totals for [`SEEDS_REQUIRED`] seeds. Each row has a label, the counters to
/// sum, and the required total.
const TOTALS: &[(&str, &[&str], u64)] = &[
    ("elections", &["elections"], 200_000),
    ("checkpoints installed", &["checkpoints installed"], 50_000),
    ("starts with a lost or torn tail", &["lost tails", "torn tails"], 50_000),
    ("repairs", &["repairs"], 20_000),
    ("compactions under open watches", &["compactions under open watches"], 10_000),
];

/// The names of the [`Counts`] that are listed as faults.
const FAULTS: &[&str] = &[
    "kills",
    "power losses",
    "crashes in a turn",
    "crashes in a sync",
    "crashes at a checkpoint",
    "crashes in recovery",
    "crashes of all nodes",
    "lanes stopped",
    "lost tails",
    "torn tails",
    "failed reads at a start",
    "failed reads",
    "failed syncs",
    "slow disks",
    "hung disks",
    "full disks",
    "lost disks",
    "corrupted checkpoints",
    "corrupted log records",
    "pauses",
    "clock jumps",
    "isolations",
    "new leaders isolated",
    "total partitions",
    "one-way cuts",
    "partial partitions",
    "flapping links",
    "slow links",
    "broken connections",
    "frames lost",
    "frames duplicated",
    "frames reordered",
    "frames held",
    "frames corrupted",
];

/// The result and cost of a soak test.
#[derive(Clone, Debug)]
pub struct Soak {
    /// The aggregated result of all seeds.
    pub swarm: SwarmReport,
    /// The CPU time of all threads.
    pub cpu: Duration,
    /// The elapsed wall-clock time.
    pub wall: Duration,
    /// The number of parallel runs.
    pub jobs: usize,
}

fn count(counts: &Counts, names: &[&str]) -> u64 {
    let all = counts.all();
    let wanted = all.iter().filter(|(name, _)| names.contains(name));
    wanted.map(|(_, count)| count).sum()
}

impl Soak {
    fn seeds(&self) -> u64 {
        self.swarm.seeds.end.saturating_sub(self.swarm.seeds.start)
    }

    /// Returns a description of each required total that was not reached.
    fn missing(&self) -> Vec<String> {
        let is_missing = |(what, names, wanted): &(&str, &[&str], u64)| {
            let is = count(&self.swarm.counts, names);
            let wanted = self.share(*wanted);
            (is < wanted).then(|| format!("{what}: {is} of {wanted}"))
        };
        TOTALS.iter().filter_map(is_missing).collect()
    }

    /// Scales a required total to the number of seeds that ran.
    fn share(&self, wanted: u64) -> u64 {
        wanted.saturating_mul(self.seeds()).div_ceil(SEEDS_REQUIRED)
    }

    /// Returns true if the swarm passed. A soak with the full number of seeds must also reach the
    /// required totals.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.swarm.passed() && (self.seeds() < SEEDS_REQUIRED || self.missing().is_empty())
    }

    /// Returns a one-line summary for the results file.
    #[must_use]
    pub fn line(&self, commit: &str) -> String {
        let Self { swarm, cpu, .. } = self;
        let counts = swarm.counts;
        let from = swarm.seeds.start;
        let to = swarm.seeds.end;
        let result = if self.passed() { "passed" } else { "FAILED" };
        format!(
            "{commit} version={VERSION} seeds={from}..{to} operations={} faults={} steps={} simulated_s={} cpu_s={} \
             failed={} trace={:016x} {result}",
            counts.operations(),
            counts.faults(),
            counts.steps,
            counts.millis / 1_000,
            cpu.as_secs(),
            swarm.failed.len(),
            swarm.trace
        )
    }

    fn rate(&self, count: u64) -> f64 {
        count as f64 / self.cpu.as_secs_f64().max(1e-6)
    }
}

impl fmt::Display for Soak {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { swarm, cpu, wall, jobs } = self;
        let counts = &swarm.counts;
        let mut row = |what: &str, text: String| writeln!(f, "{what:<34} {text}");
        let from = swarm.seeds.start;
        let to = swarm.seeds.end;
        let seeds = self.seeds();
        row("seeds", format!("{seeds} ({from}..{to}), trimaran {VERSION}"))?;
        row("operations checked", format!("{}", counts.operations()))?;
        let each = counts.operations() / seeds.max(1);
        row("  per seed, on average", format!("{each} (at least {OPERATIONS_MIN})"))?;
        for outcome in ["ok", "failed", "unknown", "rejected for lack of space"] {
            row(&format!("  {outcome}"), count(counts, &[outcome]).to_string())?;
        }
        row("faults", format!("{} (at least {FAULTS_MIN} per seed)", counts.faults()))?;
        for kind in FAULTS {
            let often = count(counts, &[kind]);
            row(&format!("  {kind}"), often.to_string())?;
        }
        for (what, names, wanted) in TOTALS {
            let is = count(counts, names);
            let wanted = self.share(*wanted);
            let short = if is < wanted { "  TOO FEW" } else { "" };
            row(what, format!("{is} (expected: at least {wanted}){short}"))?;
        }
        let rest = |name: &str| {
            !FAULTS.contains(&name) && !TOTALS.iter().any(|(_, names, _)| names.contains(&name))
        };
        for (name, often) in counts.all().into_iter().filter(|(name, _)| rest(name)) {
            if !["ok", "failed", "unknown", "rejected for lack of space", "simulated ms"]
                .contains(&name)
            {
                row(name, often.to_string())?;
            }
        }
        row("simulated time", format!("{} s", counts.millis / 1_000))?;
        let operations = self.rate(counts.operations());
        let steps = self.rate(counts.steps);
        row(
            "CPU time",
            format!("{:.1} s ({jobs} parallel runs, {:.1?} elapsed)", cpu.as_secs_f64(), wall),
        )?;
        row("operations per CPU second", format!("{operations:.0}"))?;
        row("node steps per CPU second", format!("{steps:.0}"))?;
        let never = swarm.marks.never();
        row("marks reached", format!("{}", swarm.marks.reached().len()))?;
        let never: Vec<&str> = never.iter().map(|mark| mark.name()).collect();
        row("marks never reached", format!("{} {}", never.len(), never.join(" ")))?;
        row("trace", format!("{:016x}", swarm.trace))?;
        row("self-test", swarm.self_test.to_string().replace('\n', " · "))?;
        for (seed, violations) in &swarm.failed {
            writeln!(
                f,
                "seed {seed} FAILED; to reproduce: trimaran sim run {}",
                swarm.options.again(*seed)
            )?;
            violations.iter().try_for_each(|violation| writeln!(f, "  {violation}"))?;
        }
        if let Some(why) = swarm.inconclusive() {
            writeln!(f, "FAILED: {why}")?;
        }
        let missing = self.missing();
        if !missing.is_empty() && seeds >= SEEDS_REQUIRED {
            writeln!(f, "FAILED: {}", missing.join(", "))?;
        }
        write!(f, "{} failed", swarm.failed.len())
    }
}

/// Formats a progress line. `passed` is the elapsed time, and `most` is the time limit, if any.
#[must_use]
pub fn progress(progress: &Progress, passed: Duration, most: Option<Duration>) -> String {
    let Progress { done, all, failed, counts, .. } = progress;
    let seconds = passed.as_secs_f64().max(1e-3);
    let by_seeds = (all.saturating_sub(*done) as f64) * seconds / (*done).max(1) as f64;
    let left =
        most.map_or(by_seeds, |most| most.saturating_sub(passed).as_secs_f64().min(by_seeds));
    let faults = if *failed == 0 { "none failed".into() } else { format!("{failed} FAILED") };
    format!(
        "{done} seeds, {:.1} seeds/s, {:.0} operations/s, {} min {} s left, {faults}",
        *done as f64 / seconds,
        counts.operations() as f64 / seconds,
        left as u64 / 60,
        left as u64 % 60
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Violation;
    use crate::run::Options;
    use crate::run::report::Marks;
    use crate::swarm::SeedOutcome;
    use crate::swarm::self_test::SelfTest;

    fn soak(counts: Counts, seeds: u64) -> Soak {
        let violation = Violation::new("test", "a known-bad run was detected".into());
        let swarm = SwarmReport {
            seeds: 0..seeds,
            options: Options::default(),
            counts,
            marks: Marks::now(),
            trace: 0,
            progress: Default::default(),
            self_test: SelfTest { disk: Some((0, violation.clone())), history: Some(violation) },
            failed: Vec::new(),
            short: Vec::new(),
        };
        Soak { swarm, cpu: Duration::from_secs(2), wall: Duration::from_secs(1), jobs: 2 }
    }

    #[test]
    fn every_required_total_names_an_existing_counter() {
        let all = Counts::default().all().map(|(name, _)| name);
        let wanted = TOTALS.iter().flat_map(|(_, names, _)| names.iter()).chain(FAULTS);
        for name in wanted {
            assert!(all.contains(name), "{name}");
        }
    }

    #[test]
    fn required_totals_are_enforced_only_for_a_full_soak() {
        let counts = Counts { elections: 199_999, kills: 1_000_000, ..Counts::default() };
        assert!(soak(counts, 10).passed());
        let all = soak(counts, SEEDS_REQUIRED);
        assert!(!all.passed());
        assert!(all.to_string().contains("elections: 199999 of 200000"), "{all}");
        assert!(all.line("abc").starts_with("abc version=") && all.line("abc").ends_with("FAILED"));
    }

    #[test]
    fn soak_without_faults_or_with_a_too_short_run_fails() {
        assert!(!soak(Counts::default(), 10).passed());
        let mut short = soak(Counts { kills: 100, short: 1, ..Counts::default() }, 10);
        short.swarm.short.push(3);
        assert!(!short.passed() && short.to_string().contains("1 runs ended with"), "{short}");
    }

    #[test]
    fn progress_line_shows_the_rate_and_remaining_time() {
        let counts = Counts { ok: 5_000, ..Counts::default() };
        let seed = 7;
        let ending = SeedOutcome::Passed;
        let now = Progress { seed, ending, done: 50, all: 200, failed: 0, counts };
        let seconds = Duration::from_secs;
        let text = progress(&now, seconds(10), None);
        assert_eq!(text, "50 seeds, 5.0 seeds/s, 500 operations/s, 0 min 30 s left, none failed");
        assert!(progress(&now, seconds(10), Some(seconds(15))).contains("0 min 5 s left"));
    }
}
