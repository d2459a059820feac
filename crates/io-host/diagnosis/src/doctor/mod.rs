//! Implements the checks of `trimaran doctor`, which turn collected facts into findings. May use
//! the rest of this crate.

pub mod checks;
mod discovery;
pub mod facts;
pub mod finding;
pub mod metrics;
pub mod start_line;
