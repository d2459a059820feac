//! Integration tests for `server`. They form a single binary, so that they are compiled and linked
//! only once.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]

mod backup;
mod budgets;
mod callers;
mod consistency;
mod consul;
mod consul_dns;
mod disk;
mod faults;
mod full_disk;
mod keyspaces;
mod large;
mod links;
mod listeners;
mod locks;
mod one;
mod proxied;
mod rights;
mod service;
mod three;
mod upkeep;
mod world;
mod zookeeper;
mod zookeeper_access;
