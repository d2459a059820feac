//! etcd's data model: commands, revisions, transactions, watches.
//!
//! The state machine of a keyspace: deterministic, fed by the log alone, with
//! no clock and no randomness of its own.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod alarm;
mod budget;
pub mod check;
pub mod command;
pub mod encode;
pub mod expiry;
mod hash;
mod key_range;
mod lease;
mod lease_time;
pub mod machine;
pub mod pair;
pub mod quota;
mod range;
mod revision;
mod run;
pub mod scan;
mod sequence;
pub mod snapshot;
mod state;
pub mod store;
pub mod touch;
mod tree;
mod txn;
pub mod watch;
