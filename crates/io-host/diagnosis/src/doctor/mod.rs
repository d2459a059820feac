//! Implements the checks of `trimaran doctor`, which turn collected facts into findings. May use
//! the rest of this crate.

pub mod checks;
pub mod command_line;
mod discovery;
pub mod facts;
pub mod finding;
pub mod metrics;
