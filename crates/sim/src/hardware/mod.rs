//! FIXME: what belongs here, and what it may use.

pub mod disk;
pub(crate) mod host;
pub mod net;
pub mod corruption;
pub(crate) mod tcp;

