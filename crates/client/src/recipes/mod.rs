//! FIXME: what belongs here, and what it may use.

pub(crate) mod claim;
pub(crate) mod session;

