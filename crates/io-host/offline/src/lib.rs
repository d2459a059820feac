//! Offline tools that operate on files and do not need a running server. They verify and restore
//! backups, import etcd and ZooKeeper data, export a tree to ZooKeeper, and recover a cluster that
//! has lost its majority.
//!
//! The file formats are implemented in the `recovery` crate. This crate performs the file I/O and
//! produces the messages shown to operators.

mod age;
pub mod backup;
mod etcd_files;
mod reading;
pub mod rescue;
pub mod upload;
pub mod zookeeper_export;
mod zookeeper_files;

pub use recovery::bump::RevisionBump;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Returns the default revision bump for restores and recoveries, which raises revisions to the
/// number of microseconds since the start of 2025.
///
/// Using a recent epoch keeps revisions below 2^53 for centuries, so JSON parsers can represent
/// them exactly.
#[must_use]
pub fn safe_bump() -> RevisionBump {
    const START_OF_2025: Duration = Duration::from_secs(1_735_689_600);
    /// The minimum revision, in case the machine's clock is not set.
    const LOWEST: u64 = 1_000_000_000;
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH + START_OF_2025).unwrap_or_default();
    RevisionBump::To(u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX).max(LOWEST))
}
