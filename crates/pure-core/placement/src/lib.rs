//! Data placement: hashes keys to slots, maps slots to shards, and assigns the replicas of shards to nodes.
//!
//! ```text
//!   key --hash--> slot --table--> shard --plan--> nodes       leader
//!                 16,384          1 to 4,096      3 of them   one of these
//! ```
//!
//! All functions are pure, so the same input gives the same result on every node. A plan takes effect only through
//! the log.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod flow;
pub mod map;
pub mod partition;
pub mod place;
pub mod plan;
pub mod ring;
pub mod risk;
pub mod sizing;
pub mod tolerance;
