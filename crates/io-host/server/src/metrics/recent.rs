//! Keeps per-second samples of the node's recent load, for the dashboard's charts.

use dashboard::series::{LiveHistogram, SECONDS_KEPT, Sample};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

/// The counters for the current second, and the samples for previous seconds.
#[derive(Debug, Default)]
pub(crate) struct RecentLoad {
    pub(super) requests: LiveHistogram,
    pub(super) errors: AtomicU64,
    pub(super) syncs: LiveHistogram,
    samples: Mutex<VecDeque<Sample>>,
}

impl RecentLoad {
    /// Records a sample for the second that just ended. `bytes` is the total size of the node's
    /// replicas.
    pub(crate) fn end_second(&self, second: u64, bytes: u64) {
        let requests = self.requests.take();
        let syncs = self.syncs.take();
        let errors = self.errors.swap(0, Ordering::Relaxed);
        let mut samples = self.samples.lock();
        if samples.len() > SECONDS_KEPT {
            samples.pop_front();
        }
        samples.push_back(Sample { second, requests, errors, syncs, bytes });
    }

    /// Returns the samples, oldest first.
    pub(crate) fn samples(&self) -> Vec<Sample> {
        self.samples.lock().iter().cloned().collect()
    }
}
