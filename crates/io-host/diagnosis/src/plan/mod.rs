//! Predicts the effect of a placement change before a command requests it. Uses `cluster_status`
//! and `layout`.

pub mod rebalance;
pub mod recovery;
pub mod room;
