//! The data directory as a whole: whose it is, which files belong to a node, and what it has lost.
//!
//! May use `disk`, `format`, `wal` and `checkpoint`.

pub mod identity;
pub mod keys;
pub mod lost;
pub mod names;
pub mod survey;
