//! The integration tests of `journal`, in one program so that they are compiled and linked once.
//!
//! Tests that read the counters of `sometimes!` are programs of their own, because the counters belong to the process.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]

#[path = "../kit/mod.rs"]
mod kit;

mod checkpoint;
mod damage;
mod garbage;
mod log;
mod retire;
