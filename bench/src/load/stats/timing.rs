//! Measures throughput, latency and CPU time for runs in which every operation must succeed.

use super::cpu;
use super::recorder::{Kind, Latency, Recorder, Success};
use super::report::Report;
use std::cell::RefCell;
use std::time::{Duration, Instant};
use xtask::Result;

/// A measurement window that is longer than any run.
const WINDOW: Duration = Duration::from_secs(30 * 24 * 3600);

/// The results of a run that had no errors.
#[derive(Clone, Copy)]
pub(crate) struct Timing {
    pub(crate) per_second: f64,
    pub(crate) latency_us: Latency,
    /// The servers' CPU time per operation, in microseconds.
    pub(crate) cpu_us: f64,
}

impl Timing {
    /// Extracts the timing from a report. Returns an error if any operation failed.
    pub(crate) fn of(report: &Report) -> Result<Self> {
        if report.errors > 0 {
            return Err(format!("some requests failed\n{report}").into());
        }
        let Report { per_second, latency_us, server_cpu_us: cpu_us, .. } = *report;
        Ok(Self { per_second, latency_us, cpu_us })
    }
}

/// A measurement in progress.
pub(crate) struct Stopwatch<'a> {
    pub(crate) start: Instant,
    pids: &'a [u32],
    cpu_before: Duration,
    recorder: RefCell<Recorder>,
}

impl<'a> Stopwatch<'a> {
    /// Starts measuring elapsed time and the CPU time of the given processes.
    pub(crate) fn start(pids: &'a [u32]) -> Result<Self> {
        let cpu_before = cpu::used(pids)?;
        let start = Instant::now();
        Ok(Self { start, pids, cpu_before, recorder: Recorder::new(start, start + WINDOW).into() })
    }

    /// Records one operation.
    pub(crate) fn record(&self, start: Instant, end: Instant) {
        self.recorder.borrow_mut().ended(Kind::Put, start, end, Ok(Success::Done));
    }

    pub(crate) fn stop(&self) -> Result<Timing> {
        let elapsed = self.start.elapsed();
        let cpu = cpu::used(self.pids)?.saturating_sub(self.cpu_before);
        let latency_us = self.recorder.borrow().all();
        let operations = latency_us.count as f64;
        let cpu_us = cpu.as_secs_f64() * 1e6 / operations;
        Ok(Timing { per_second: operations / elapsed.as_secs_f64(), latency_us, cpu_us })
    }
}
