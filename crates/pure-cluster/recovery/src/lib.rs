//! Provides offline tools for moving data into and out of a cluster. None of this code runs inside
//! a lane.
//!
//! [`backup`] defines the backup file format, and [`import`] creates a data directory from backups.
//! [`rescue`] creates one from the data directories that remain after a permanent loss of quorum.
//! [`bolt`] reads and writes etcd data files, and [`zk`] does the same for ZooKeeper.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod backup;
pub mod bolt;
pub mod bump;
pub mod import;
pub mod messages;
pub mod rescue;
pub mod zk;
