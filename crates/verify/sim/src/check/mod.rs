//! The checkers, one module per property. Each is first tested against bad histories. They read what `record`,
//! `params` and `hardware` hold, compare it with `reference`, and never act on a world.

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
