//! Disaster recovery after a permanent loss of quorum: builds a new single-node cluster from the surviving data
//! directories.
//!
//! ```text
//!   directory --look--> Survivor --+
//!   directory --look--> Survivor --+--choose--> one history for each group --make--> a new directory
//! ```
//!
//! Everything readable is considered: the newest intact checkpoints, and the intact parts of damaged and quarantined
//! logs. See docs/decisions/0102-recovery-from-damaged-logs.md.
//!
//! The lost majority may have acknowledged writes that no survivor has, and that cannot be detected, so a rescue is
//! never automatic. The old directories are not modified. The new cluster has a new id, so it does not accept the
//! lost nodes if they return. Revisions resume far above those that clients may have seen.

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
