//! Foundations that all Trimaran crates share: identifiers, time, consistency levels, randomness,
//! encoding, limits and assertions.
//!
//! This crate knows nothing about consensus protocols, data models or storage. Like the other
//! *pure* crates, it is `no_std`, so it cannot access a clock, a socket, a thread or a randomly
//! seeded hash map. This keeps the code that builds on it deterministic, which the simulator
//! depends on.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod check;
pub mod checksum;
pub mod cipher;
pub mod codec;
pub mod consistency;
pub mod id;
pub mod limits;
pub mod memory;
pub mod mutant;
pub mod prng;
pub mod time;

pub use id::{
    Ballot, ChunkId, ClusterId, ClusterIdentity, Era, GroupId, Incarnation, Index, KeyspaceId, Lsn,
    NodeId, RequestId, Revision, WatchKey,
};
pub use time::Time;
