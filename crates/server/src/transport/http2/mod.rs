//! FIXME: what belongs here, and what it may use.

pub(crate) mod authority;
pub(crate) mod keepalives;
pub(crate) mod pings;
pub(crate) mod send;
pub(crate) mod watchdog;

