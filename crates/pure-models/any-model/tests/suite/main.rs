//! Generates large, skewed states of every data model, sends them every kind of request as every kind of caller, and
//! compares what each request allocates and visits with what its meter was charged.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]

mod counts;
mod etcd_counts;
mod of_consul;
mod of_etcd;
mod of_zookeeper;
mod subject;
mod undo;
