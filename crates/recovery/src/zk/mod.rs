//! ZooKeeper's storage: a snapshot, and the transaction logs that follow it (docs/decisions/0061-zookeeper.md).
//!
//! `jute` reads their fields, `snapshot` and `log` know the two formats, and `database` holds the tree meanwhile.

mod database;
mod error;
mod jute;
mod log;
mod snapshot;

pub use database::ZooKeeperDatabase;
pub use error::ZkError;

#[cfg(test)]
mod tests;
