//! What is peculiar to Raft.

pub mod messages;
pub mod rules;
pub mod trace;
pub mod worlds;
