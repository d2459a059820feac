//! Periodically compacts a cluster's history. Without compaction, a few minutes at full load would
//! exceed the storage quota.

use super::cluster::Cluster;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;
use xtask::Result;

/// Runs `work` while compacting to the latest revision at the given interval. Returns the result of
/// `work` and the result of the compactions, which stop at the first error.
pub(crate) fn with_compactions<T>(
    cluster: &Cluster,
    interval: Duration,
    work: impl FnOnce() -> T,
) -> (T, Result) {
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let compactor = scope.spawn(move || -> Result {
            while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                cluster.client(&format!("ctl compaction {}", cluster.revision()?))?;
            }
            Ok(())
        });
        let result = work();
        drop(running);
        (result, compactor.join().unwrap_or_else(|_| Err("the compaction thread panicked".into())))
    })
}
