//! The subset of the suite that a plain `cargo test` compiles and runs. `main.rs` includes all
//! modules.
//!
//! These modules cover writes, reads, leases, watches, users, keyspaces, moves, backups and the
//! storage formats.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]
#![allow(dead_code, reason = "the other modules use more of the helpers; `main.rs` has this lint")]

mod backup_all;
mod cluster;
mod consistency;
mod duplicates;
mod entries;
mod golden;
mod harness;
mod isolation;
mod keyspaces;
mod leases;
mod lost;
mod moves;
mod positions;
mod removal;
mod services;
mod users;
mod watches;
mod writes;
