//! Reports the progress and CPU cost of a simulation on stderr, so that stdout depends only on the
//! seed.

use crate::output;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};
use sim::record::counts::Counts;
use sim::swarm::Progress;
use std::fmt;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// Measures the CPU time of this process.
pub(super) struct CpuTimer(Duration);

/// The work done by a simulation, and the CPU time that it took.
pub(super) struct CpuCost {
    operations: u64,
    /// The number of operations that got a definite result from the state machine.
    ok: u64,
    steps: u64,
    faults: u64,
    cpu: Duration,
}

impl CpuTimer {
    pub(super) fn begin() -> Self {
        Self(cpu())
    }

    pub(super) fn spent(&self, counts: &Counts) -> CpuCost {
        let operations = counts.operations();
        let steps = counts.steps;
        let ok = counts.ok;
        let faults = counts.faults();
        CpuCost { operations, ok, steps, faults, cpu: cpu().saturating_sub(self.0) }
    }
}

/// Returns the user and system CPU time of all threads.
fn cpu() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let s = u64::try_from(time.tv_sec);
    let ns = u32::try_from(time.tv_nsec);
    Duration::new(s.unwrap_or(0), ns.unwrap_or(0))
}

impl CpuCost {
    fn rate(&self, count: u64) -> f64 {
        count as f64 / self.cpu.as_secs_f64().max(1e-6)
    }

    /// Adds the CPU time and throughput to a JSON report.
    pub(super) fn add_to(&self, report: Value) -> Value {
        let rate = |count| self.rate(count).round() as u64;
        let spent = json!({
            "cpu_seconds": (self.cpu.as_secs_f64() * 1e3).round() / 1e3,
            "operations_per_cpu_second": rate(self.operations),
            "ok_per_cpu_second": rate(self.ok),
            "steps_per_cpu_second": rate(self.steps),
        });
        sim_view::json::with(report, spent)
    }
}

impl fmt::Display for CpuCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { operations, ok, steps, faults, cpu } = self;
        write!(
            f,
            "{operations} checked operations ({ok} ok), {steps} node steps and {faults} faults in \
             {:.2} s of CPU: {:.0} operations and {:.0} steps per CPU second",
            cpu.as_secs_f64(),
            self.rate(*operations),
            self.rate(*steps)
        )
    }
}

/// A progress line, shown only on a terminal.
pub(super) struct Ticker {
    terminal: bool,
    begun: Instant,
    last: Mutex<Instant>,
}

const TICK: Duration = Duration::from_millis(200);

impl Ticker {
    pub(super) fn new() -> Self {
        let begun = Instant::now();
        Self { terminal: std::io::stderr().is_terminal(), begun, last: Mutex::new(begun) }
    }

    pub(super) fn show_progress(&self, progress: Progress) {
        self.show(|| line(progress, self.begun.elapsed()));
    }

    /// Updates the line, at most once per `TICK`.
    pub(super) fn show(&self, show: impl FnOnce() -> String) {
        let mut last = self.last.lock();
        if self.terminal && last.elapsed() >= TICK {
            *last = Instant::now();
            output::write_stderr(format_args!("\r\x1b[K{}", show()));
        }
    }

    /// Clears the line.
    pub(super) fn end(&self) {
        if self.terminal {
            output::write_stderr(format_args!("\r\x1b[K"));
        }
    }
}

fn line(Progress { done, all, failed, .. }: Progress, passed: Duration) -> String {
    let rate = done as f64 / passed.as_secs_f64().max(1e-3);
    let rest = Duration::from_secs_f64((all.saturating_sub(done) as f64 / rate.max(1e-3)).min(1e9));
    let minutes = rest.as_secs() / 60;
    let seconds = rest.as_secs() % 60;
    let faults = if failed == 0 { "none failed".into() } else { format!("{failed} FAILED") };
    format!("{done} of {all} seeds, {rate:.1} seeds/s, {minutes} min {seconds} s left, {faults}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use sim::swarm::SeedOutcome;

    #[test]
    fn progress_line_shows_count_rate_remaining_time_and_failures() {
        let counts = Counts::default();
        let seed = 7;
        let ending = SeedOutcome::Passed;
        let progress = Progress { seed, ending, done: 100, all: 1_000, failed: 1, counts };
        let output = line(progress, Duration::from_secs(10));
        assert_eq!(output, "100 of 1000 seeds, 10.0 seeds/s, 1 min 30 s left, 1 FAILED");
    }
}
