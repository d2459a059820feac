//! Contains the parts of the model checker that are specific to Raft.

pub mod messages;
pub mod rules;
pub mod trace;
pub mod worlds;
