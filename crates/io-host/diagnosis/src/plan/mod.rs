//! Predicts what a change of the placement would do, before a command asks for it. Uses `cluster_status` and `layout`.

pub mod rebalance;
pub mod recovery;
pub mod room;
