//! The subset of the suite that a plain `cargo test` compiles and runs. `main.rs` includes all
//! modules.
//!
//! These modules cover each API and the proxy over sockets, clusters of one and three nodes, and
//! the disk.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]
#![allow(dead_code, reason = "the other modules use more of the helpers; `main.rs` has this lint")]

mod consistency;
mod consul;
mod disk;
mod one;
mod proxied;
mod three;
mod world;
mod zookeeper;
