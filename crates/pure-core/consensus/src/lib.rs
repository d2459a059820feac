//! Implements Raft, Multi-Paxos and Zab, by which the replicas of a group agree on one log.
//!
//! Entries are opaque bytes, and no protocol performs I/O. All input goes through `step`, all output through the
//! outbox.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod contract;
mod election;
pub mod entry;
pub mod log;
pub mod members;
pub mod message;
pub mod paxos;
pub mod protocol;
pub mod raft;
mod replica;
pub mod zab;

pub use election::{coordinator, repair};
pub use members::quorum;
pub use message::kind;
pub use replica::progress;
