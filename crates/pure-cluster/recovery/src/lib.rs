//! Offline tools for data that leaves or enters a cluster. None of this runs inside a lane.
//!
//! [`backup`] is the file format of a saved state, [`import`] makes a data directory from backups, and [`rescue`] makes
//! one from the directories that survive a lost majority. [`bolt`] reads and writes the files of etcd, and
//! [`zk`] those of ZooKeeper.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod backup;
pub mod bolt;
pub mod bump;
pub mod import;
pub mod messages;
pub mod rescue;
pub mod zk;
