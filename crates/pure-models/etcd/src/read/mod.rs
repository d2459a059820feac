//! Reads the store: ranges, large ranges in parts, and history for watches.
//! It uses `store` and `request`.

pub(crate) mod range;
pub(crate) mod scan;
pub(crate) mod watch;
