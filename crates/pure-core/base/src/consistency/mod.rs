//! The consistency levels of reads, and session tokens (docs/reference/consistency.md). Uses only the identifiers of this crate.

mod encode;
mod level;
mod token;

pub use level::{CHOICES_MAX, Choice, Consistency, ConsistencyError, Freshness, Level};
pub use token::{POSITIONS_MAX, Positions, SessionToken};
