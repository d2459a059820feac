//! FIXME: what belongs here, and what it may use.

pub(crate) mod extensions;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod maintenance;
pub(crate) mod cluster;
pub(crate) mod sequence;
pub(crate) mod snapshot;
pub(crate) mod users;
pub(crate) mod watch;

