//! Contains the parts of the model checker that are specific to Multi-Paxos.

pub mod messages;
pub mod rules;
pub mod trace;
pub mod worlds;
