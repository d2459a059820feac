//! Decides when a replica may campaign or vote, for all protocols. Who wins is up to each protocol.
//!
//! May use `contract`, `entry` and `members`.

pub(crate) mod backoff;
pub mod coordinator;
pub(crate) mod handover;
pub mod repair;
