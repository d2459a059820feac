//! The subset of the suite that a plain `cargo test` compiles and runs. `main.rs` includes all
//! modules.
//!
//! These modules cover real processes with each API, each protocol and each entry point, and with a
//! killed leader.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]
#![allow(dead_code, reason = "the other modules use more of the helpers; `main.rs` has this lint")]

mod dev;
mod failover_apis;
mod gateway;
mod harness;
mod library;
mod matrix;
mod protocol;
mod ring;
mod scenes;
mod shards;
mod verbs;
