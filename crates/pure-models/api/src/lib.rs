//! Translates the messages of clients into kv's commands, and back.
//!
//! The crate is pure: the caller does all I/O. Each API is an independent module. Protocol quirks stay here and never
//! reach the log.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod consul;
pub mod dns;
pub mod etcd;
pub mod setup;
pub mod zookeeper;
