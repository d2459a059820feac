//! Remembers what the node served in each of the last seconds, for the dashboard's charts.

use dashboard::series::{LiveHistogram, SECONDS_KEPT, Sample};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

/// The counts of the present second, and the samples of those before.
#[derive(Debug, Default)]
pub(crate) struct RecentLoad {
    pub(super) requests: LiveHistogram,
    pub(super) errors: AtomicU64,
    pub(super) syncs: LiveHistogram,
    samples: Mutex<VecDeque<Sample>>,
}

impl RecentLoad {
    /// Ends the present second. `bytes` is the size of the node's replicas.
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

    /// The samples, the oldest first.
    pub(crate) fn samples(&self) -> Vec<Sample> {
        self.samples.lock().iter().cloned().collect()
    }
}
