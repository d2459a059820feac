//! Defines a group's membership, which changes through log entries.
//!
//! ```text
//!   voters     n1 n2 n3   ->   n1 n2 n3 and n1 n2 n4   ->   n1 n2 n4
//!              decide          both decide                  decide
//! ```
//!
//! Voters change by joint consensus (Ongaro's dissertation, 4.3): for a time both sets must agree, so two disjoint
//! quorums can never decide, whichever entries a replica has. A membership takes effect when it is appended,
//! committed or not.
//!
//! `quorum` counts their votes. May use `entry`.

mod change;
mod encode;
pub mod quorum;
mod roster;
mod set;

pub use change::{Change, ChangeError};
pub(crate) use change::{Due, Fitness, LatestMembers};
pub use roster::{Roster, Viewer};
pub use set::Members;
