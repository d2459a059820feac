//! Read consistency levels and session tokens (see `docs/reference/guarantees.md`). Uses only the
//! identifiers and the codec from this crate.

mod encode;
mod level;
mod token;

pub use level::{CHOICES_MAX, Choice, Consistency, ConsistencyError, Freshness, Level};
pub use token::{POSITIONS_MAX, Positions, SessionToken};
