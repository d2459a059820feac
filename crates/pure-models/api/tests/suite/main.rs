//! Integration tests for `api`. They form a single binary, so that they are compiled and linked
//! only once.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]

mod arbitrary_bytes;
mod claim;
mod consul;
mod election;
mod kv;
mod lease;
mod response;
mod upkeep;
mod watch;
mod wire;
