//! Predicts the effect of a placement change before a command requests it. Uses `address`,
//! `cluster_status` and `health`.

pub mod capacity;
pub mod rebalance;
pub mod recovery;
pub mod shrink;
