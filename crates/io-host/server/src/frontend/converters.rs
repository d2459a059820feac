//! Converts large messages on threads of low priority. The threads of the sockets also carry small requests, and the
//! heartbeats between nodes.

use crate::metrics::LiveMetrics;
use ingress::task::Workers;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use std::num::NonZeroUsize;
use std::thread::available_parallelism;
use tokio::runtime::Handle;

/// Each thread may be building a reply of the largest size.
const WORKERS_MAX: usize = 4;

/// The threads of one API, or of one transport of DNS.
pub(super) fn workers(low_priority: &Handle) -> Workers {
    let cores = available_parallelism().map_or(1, NonZeroUsize::get);
    Workers::new(low_priority.clone(), cores.min(WORKERS_MAX))
}

/// The converters of one API. Whatever waits for them holds a part of its caller's budget, which bounds the queue.
#[derive(Debug)]
pub(super) struct Converters {
    workers: Workers,
    begun: Counter,
    pending: Gauge,
}

/// Ends the count of a conversion, also of a cancelled one.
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

    /// See [`Workers::run`]. What `work` owns is freed on its thread.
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
