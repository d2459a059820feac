//! Predicts the effect of a placement change before a command requests it. Uses `cluster_status`
//! and `layout`.

pub mod capacity;
pub mod rebalance;
pub mod recovery;
