//! FIXME: what belongs here, and what it may use.

pub(crate) mod health;
pub(crate) mod http1;
pub(crate) mod response;

