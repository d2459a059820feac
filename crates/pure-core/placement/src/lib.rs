//! Data placement: which shard stores a key, and which nodes store a shard.
//!
//! A single consensus group can store only as much data as one node can hold, and can accept only
//! as many writes as one leader can order. To scale further, a keyspace is split into *shards*,
//! each replicated by its own consensus group on a subset of the nodes.
//!
//! # From a key to its nodes
//!
//! ```text
//!   key --hash--> slot --table--> shard --plan--> replicas       leader
//!                 16,384          1 to 4,096      usually 3      one of the replicas
//! ```
//!
//! 1. [`partition`] selects the part of the key to hash. Hashing only a prefix keeps related keys
//!    in the same shard.
//! 2. [`map`] hashes that part to one of 16,384 *slots*. A key's slot never changes. The slots are
//!    divided among the shards in equal, contiguous ranges.
//! 3. [`plan`] assigns each shard's replicas and leader to nodes. It spreads replicas across
//!    failure domains and balances load, while moving as few replicas as possible. Its inputs are
//!    defined in [`place`], and it uses a hash [`ring`] to break ties.
//!
//! For example, the key `greeting` hashes to slot 1,857. In a keyspace with 12 shards, it belongs
//! to shard `1857 * 12 / 16384 = 1`. When a node joins or leaves, some replicas of that shard may
//! move, but the key stays in shard 1.
//!
//! # Checking a placement
//!
//! Several components need to judge whether a placement is safe. They share the rules in this crate
//! so that they cannot disagree:
//!
//! - [`tolerance`] computes how many more failures a group can survive.
//! - [`risk`] detects changes that would leave a group without a quorum or a keyspace without
//!   enough members.
//! - [`sizing`] computes how much disk space a node needs for its data.
//!
//! Every function in this crate is deterministic, so all nodes get the same result from the same
//! input. Computing a plan does not move any data. A plan takes effect only when it is committed to
//! the replicated log.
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
