//! Integration tests for the etcd data model, with one test per rule.
#![expect(clippy::unwrap_used, reason = "in a test a panic is the message")]

mod budget;
mod build;
mod compaction;
mod large;
mod leases;
mod naive_model;
mod ranges;
mod rejections;
mod revisions;
mod shapes;
mod shortcuts;
mod snapshots;
mod txns;
mod watches;
