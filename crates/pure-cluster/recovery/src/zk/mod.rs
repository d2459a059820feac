//! Reads and writes ZooKeeper's storage format: a snapshot and the transaction logs that follow it
//! (docs/design/apis.md).
//!
//! `jute` decodes individual fields, `snapshot` and `log` parse the two file formats, and
//! `database` holds the tree while it is being read. `export` writes the files.

mod database;
mod error;
mod export;
mod jute;
mod log;
mod snapshot;

pub use database::ZooKeeperDatabase;
pub use error::ZkError;
pub use export::Export;
pub use log::RecordHead;

#[cfg(test)]
mod tests;
