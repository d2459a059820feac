//! FIXME: what belongs here, and what it may use.

pub(crate) mod call;
pub(crate) mod routing;

