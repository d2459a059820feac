//! Implements Raft, Multi-Paxos and Zab, by which the replicas of a group agree on one log.
//!
//! Entries are opaque bytes, and no protocol performs I/O. All input goes through `step`, all output through the
//! outbox.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod backoff;
mod chain;
pub mod contract;
pub mod coordinator;
mod encode;
pub mod entry;
mod handover;
pub mod heal;
pub mod kind;
mod leader;
pub mod log;
pub mod members;
pub mod message;
mod open;
pub mod paxos;
mod peer_map;
mod probe_timer;
pub mod progress;
pub mod protocol;
pub mod quorum;
pub mod raft;
mod read_index;
mod replica;
mod trim;
pub mod zab;
