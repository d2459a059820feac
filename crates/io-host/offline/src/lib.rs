//! The tools for files, which need no running server: they verify and restore backups, import the data of etcd and
//! ZooKeeper, export a tree for ZooKeeper, and rescue a cluster that has lost its majority.
//!
//! `recovery` knows the formats. This crate opens the files, and words what an operator must know.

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

/// The default bump of every restore and recovery: to the number of microseconds since 2025.
///
/// The late epoch keeps revisions below 2^53, which JSON parsers represent exactly, for centuries.
#[must_use]
pub fn safe_bump() -> RevisionBump {
    const START_OF_2025: Duration = Duration::from_secs(1_735_689_600);
    /// For a machine whose clock is not set.
    const LOWEST: u64 = 1_000_000_000;
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH + START_OF_2025).unwrap_or_default();
    RevisionBump::To(u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX).max(LOWEST))
}
