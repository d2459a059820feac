//! The integration tests of `node`, in one program so that they are compiled and linked once.
//!
//! Tests that read the counters of `sometimes!` are programs of their own, because the counters belong to the process.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]

#[path = "../harness/mod.rs"]
mod harness;

mod alike;
mod backup;
mod backup_all;
mod cluster;
mod deleted;
mod far;
mod full;
mod golden;
mod healing;
mod hung;
mod keyspaces;
mod leases;
mod members;
mod moves;
mod removal;
mod rest;
mod returns;
mod rollback;
mod services;
mod stall;
mod turnover;
mod users;
mod watches;
mod writes;
