//! Naive reference models of ZooKeeper's and Consul's data, for the checkers and for differential tests. They are
//! written from the documented semantics, with plain maps and linear searches, and use only the types of the
//! production crates. They omit the limits on sizes. etcd's is in `check/etcd/model`. Uses `record`.

pub mod consul;
pub mod log;
mod timers;
pub mod zookeeper;
