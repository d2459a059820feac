//! FIXME: what belongs here, and what it may use.

pub mod applied_log;
pub mod counts;
pub mod history;
pub mod timeline;
pub mod trace;

