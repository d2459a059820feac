//! Extensions to the HTTP/2 library: ping limits, keepalives, flow control and limits on slow
//! clients.

pub(crate) mod keepalives;
pub(crate) mod pings;
pub(crate) mod repoll;
pub(crate) mod send;
