//! Contains the parts of the model checker that are specific to Zab.

pub mod messages;
pub mod rules;
pub mod trace;
pub mod worlds;
