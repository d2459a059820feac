//! Generates concurrent requests for `bench` and `check perf`, at a fixed rate or in a closed loop.

pub(crate) mod bench;
pub(crate) mod check;
mod shares;

use crate::failure::Failure;
use crate::output::note;
use hdrhistogram::Histogram;
use ingress::task;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Number of significant digits in a recorded latency.
const DIGITS: u8 = 4;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The concurrency, rate and duration of a workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    /// The maximum number of concurrent requests.
    pub(crate) clients: u64,
    /// Requests per second, or `None` for a closed loop.
    pub(crate) rate: Option<u64>,
    pub(crate) time: Duration,
}

/// The latencies and errors of a run.
pub(crate) struct LoadStats {
    /// Nanoseconds from each request's scheduled time to its response, so that stalls are not hidden.
    pub(crate) took: Histogram<u64>,
    /// Failure counts by error message.
    pub(crate) failed: BTreeMap<String, u64>,
}

impl Default for LoadStats {
    fn default() -> Self {
        let took = Histogram::new(DIGITS).expect("the histogram precision is valid");
        Self { took, failed: BTreeMap::new() }
    }
}

impl LoadStats {
    pub(crate) fn add(&mut self, took: Duration, outcome: Result<(), client::Error>) {
        match outcome {
            Ok(()) => self.took += u64::try_from(took.as_nanos()).unwrap_or(u64::MAX),
            Err(error) => *self.failed.entry(error.to_string()).or_default() += 1,
        }
    }

    pub(crate) fn errors(&self) -> u64 {
        self.failed.values().sum()
    }
}

impl Workload {
    /// Sends consecutively numbered requests until the duration has elapsed.
    pub(crate) async fn run<F>(
        self,
        request: impl Fn(u64) -> F + Clone + Send + 'static,
    ) -> Result<LoadStats, Failure>
    where
        F: Future<Output = Result<(), client::Error>> + Send,
    {
        let began = Instant::now();
        let next = Arc::new(AtomicU64::new(0));
        // Share one histogram. Each takes megabytes, so allocating one per client would delay the
        // first requests.
        let stats = Arc::new(Mutex::new(LoadStats::default()));
        let client = |_| {
            let request = request.clone();
            let next = Arc::clone(&next);
            let stats = Arc::clone(&stats);
            task::spawn(async move {
                while let Some((number, due)) = self.next(began, &next) {
                    let start = wait_until(due).await;
                    let outcome = request(number).await;
                    let took = start.elapsed();
                    stats.lock().add(took, outcome);
                }
            })
        };
        let clients: Vec<_> = (0..self.clients).map(client).collect();
        let reporter = task::spawn(self.report_progress(began, Arc::clone(&next)));
        for client in clients {
            client.await.map_err(|error| Failure::error(error.to_string()))?;
        }
        reporter.abort();
        Ok(std::mem::take(&mut *stats.lock()))
    }

    /// Returns the next request's sequence number and scheduled time, or `None` when the run is
    /// over.
    fn next(self, began: Instant, next: &AtomicU64) -> Option<(u64, Instant)> {
        let Some(rate) = self.rate else {
            let now = Instant::now();
            let is_running = now.duration_since(began) < self.time;
            return is_running.then(|| (next.fetch_add(1, Ordering::Relaxed), now));
        };
        let number = next.fetch_add(1, Ordering::Relaxed);
        let seconds = number / rate;
        let rest = number % rate;
        let due = Duration::from_secs(seconds) + Duration::from_secs(rest).div_f64(rate as f64);
        (due < self.time).then(|| (number, began + due))
    }

    /// Prints progress if stderr is a terminal.
    async fn report_progress(self, began: Instant, next: Arc<AtomicU64>) {
        while std::io::stderr().is_terminal() {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            let left = self.time.saturating_sub(began.elapsed()).as_secs();
            note!("{} requests, {left} s left", next.load(Ordering::Relaxed));
        }
    }
}

/// Waits until `due`, and returns the time from which to measure the request's latency.
///
/// If the request is already overdue, it was waiting for a free client, and that wait counts as
/// latency. Otherwise, the timer may fire up to a millisecond late, which does not count.
async fn wait_until(due: Instant) -> Instant {
    if due <= Instant::now() {
        return due;
    }
    tokio::time::sleep_until(due.into()).await;
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn fixed_rate_workload_sends_the_exact_number_of_requests() {
        let load = Workload { clients: 7, rate: Some(123), time: Duration::from_millis(100) };
        let stats = load.run(|_| std::future::ready(Ok(()))).await.expect("it runs");
        assert_eq!((stats.took.len(), stats.errors()), (13, 0));
    }
}
