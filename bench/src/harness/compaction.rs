//! Compacts a cluster's history periodically. Without compactions, minutes of full load would exceed the quota.

use super::cluster::Cluster;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;
use xtask::Result;

/// Runs `work`, and compacts at the newest revision after each interval meanwhile. The second result is that of the
/// compactions, which end at their first error.
pub(crate) fn with_compactions<T>(
    cluster: &Cluster,
    interval: Duration,
    work: impl FnOnce() -> T,
) -> (T, Result) {
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let compactor = scope.spawn(move || -> Result {
            while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                cluster.client(&format!("compaction {}", cluster.revision()?))?;
            }
            Ok(())
        });
        let result = work();
        drop(running);
        (result, compactor.join().unwrap_or_else(|_| Err("the compactor has panicked".into())))
    })
}
