//! FIXME: what belongs here, and what it may use.

pub mod churn;
pub mod generate;
pub mod members;
pub mod operator;
pub mod permissions;
pub mod shards;
pub mod etcd;

