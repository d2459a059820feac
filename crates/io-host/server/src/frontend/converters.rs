//! Converts large messages on low-priority threads. Doing this on the socket threads would delay
//! small requests and the heartbeats between nodes.

use crate::metrics::LiveMetrics;
use ingress::task::Workers;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use std::num::NonZeroUsize;
use std::thread::available_parallelism;
use tokio::runtime::Handle;

/// Maximum number of converter threads. Each one may hold a reply of the maximum size in memory.
const WORKERS_MAX: usize = 4;

/// Creates the worker pool for one API or one DNS transport.
pub(super) fn workers(low_priority: &Handle) -> Workers {
    let cores = available_parallelism().map_or(1, NonZeroUsize::get);
    Workers::new(low_priority.clone(), cores.min(WORKERS_MAX))
}

/// The converter pool of one API. Every queued conversion holds part of its caller's budget, which
/// bounds the queue.
#[derive(Debug)]
pub(super) struct Converters {
    workers: Workers,
    begun: Counter,
    pending: Gauge,
}

/// Decrements the gauge of pending conversions when a conversion finishes or is cancelled.
struct Pending<'a>(&'a Gauge);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Converters {
    pub(super) fn new(low_priority: &Handle, metrics: &LiveMetrics) -> Self {
        Self {
            workers: workers(low_priority),
            begun: metrics.conversions.clone(),
            pending: metrics.conversions_pending.clone(),
        }
    }

    /// See [`Workers::run`]. Values owned by `work` are dropped on the worker thread.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.begun.inc();
        self.pending.inc();
        let _pending = Pending(&self.pending);
        self.workers.run(work).await
    }
}
