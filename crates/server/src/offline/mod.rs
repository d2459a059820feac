//! FIXME: what belongs here, and what it may use.

pub mod backup;
pub mod rescue;

