//! Protocol-independent logic that decides when a replica may campaign or vote. The individual
//! protocols decide who wins.
//!
//! May use `contract`, `entry` and `members`.

pub(crate) mod backoff;
pub mod coordinator;
pub(crate) mod handover;
pub mod repair;
