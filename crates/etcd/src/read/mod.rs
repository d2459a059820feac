//! Reads the store: ranges, large ranges in parts, and history for watches.

pub(crate) mod range;
pub(crate) mod scan;
pub(crate) mod watch;
