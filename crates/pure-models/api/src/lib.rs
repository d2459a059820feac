//! The client protocols. Translates client messages into data model commands and queries, and
//! translates the responses back.
//!
//! This crate is pure: all I/O is done by the caller. Each API is an independent module. Protocol
//! quirks are handled here and never reach the log.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod consul;
pub mod dns;
pub mod etcd;
pub mod setup;
pub mod zookeeper;
