//! The read path: range queries, streaming scans of large ranges, and history for watches. It uses
//! `store` and `request`.

pub(crate) mod range;
pub(crate) mod scan;
pub(crate) mod watch;
