//! Generates large, skewed states for every data model, and sends them every kind of request from
//! every kind of caller. The allocations and visits of each request are compared with the work
//! charged to its meter.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "tests report failures by panicking"
)]

mod counts;
mod etcd_counts;
mod of_consul;
mod of_etcd;
mod of_zookeeper;
mod subject;
mod undo;
