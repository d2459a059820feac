//! What is peculiar to Multi-Paxos.

pub mod messages;
pub mod rules;
pub mod trace;
pub mod worlds;
