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
