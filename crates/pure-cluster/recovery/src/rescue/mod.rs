//! Implements disaster recovery after a permanent loss of quorum, by building a new single-node
//! cluster from the surviving data directories.
//!
//! ```text
//!   directory --look--> Survivor --+
//!   directory --look--> Survivor --+--choose--> one history per group --make--> a new directory
//! ```
//!
//! Recovery uses all readable data: the newest intact checkpoints, and the intact parts of damaged
//! and quarantined logs. See docs/design/repair.md.
//!
//! The lost majority may have acknowledged writes that no survivor has. There is no way to detect
//! this, so recovery is never automatic. The old directories are not modified. The new cluster gets
//! a new ID, so it rejects the lost nodes if they come back. Revisions resume far above any that
//! clients may have seen.

mod best;
mod copy;
mod history;
mod make;
mod report;
mod survivor;
mod values;

pub use best::{choose, state_of};
pub use make::make;
pub use report::{
    Chosen, CopySummary, LostValues, RescueError, RescueOptions, RescuePlan, Rescued,
};
pub use survivor::{Survivor, look};
