//! Naive reference models of the ZooKeeper and Consul data models, used by the checkers and by
//! differential tests.
//!
//! They are written from the documented semantics, using plain maps and linear searches, and share
//! only type definitions with the production crates. They do not enforce size limits. The etcd
//! model is in `check/etcd/model`. Uses `record`.

pub mod consul;
pub mod log;
mod timers;
pub mod zookeeper;
