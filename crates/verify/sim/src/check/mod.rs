//! The checkers, with one module per property. Each checker is itself tested against known-bad
//! histories.
//!
//! Checkers never affect a run. They only read the data in `record`, `params` and `hardware`, and
//! compare it with the models in `reference`.

pub mod consistency;
pub mod consul;
pub mod deleted;
pub mod durable;
pub mod etcd;
pub mod live;
pub mod online;
pub mod permissions;
pub mod progress;
pub mod quota;
pub mod zookeeper;
