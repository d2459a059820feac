//! The clients of a simulated cluster. Uses `world` and the folders below it.

pub mod churn;
pub mod etcd;
pub mod generate;
pub mod members;
pub mod operator;
pub mod permissions;
pub mod shards;
