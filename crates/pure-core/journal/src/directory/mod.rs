//! Manages the data directory as a whole: its owner, its keys, the files that belong to it, and
//! quarantined logs.
//!
//! May use `disk`, `format`, `wal` and `checkpoint`.

pub mod identity;
pub mod initial_disks;
pub mod keys;
pub mod names;
pub mod quarantine;
pub mod survey;
