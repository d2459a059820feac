//! What is peculiar to Zab.

pub mod messages;
pub mod rules;
pub mod trace;
pub mod worlds;
