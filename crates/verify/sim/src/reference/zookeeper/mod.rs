//! The reference model of the ZooKeeper data model, based on the ZooKeeper Programmer's Guide and
//! docs/reference/zookeeper-compatibility.md.

mod commands;
mod read;
mod rules;
mod state;
mod write;

pub use state::ZooKeeperModel;
