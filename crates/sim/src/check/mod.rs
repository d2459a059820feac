//! The checkers, one module per property. Each is first tested against bad histories. They read what `record`,
//! `params` and `hardware` hold, and never act on a world.

pub mod agree;
pub mod consistency;
pub mod deleted;
pub mod durable;
pub mod etcd;
pub mod live;
pub mod permissions;
pub mod progress;
pub mod replicas;
pub mod retransmission;
pub mod zookeeper;
