//! ZooKeeper's storage: a snapshot, and the transaction logs that follow it (docs/decisions/0061-zookeeper.md).
//!
//! `jute` reads their fields, `snapshot` and `log` know the two formats, and `database` holds the tree meanwhile.
//! `export` writes them.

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
