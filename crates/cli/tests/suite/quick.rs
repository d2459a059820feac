//! The modules of the suite that a plain `cargo test` compiles and runs. `main.rs` has all of them.
//!
//! They cover real processes under each API and each protocol, at every way in, and with a killed leader.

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
