//! FIXME: what belongs here, and what it may use.

pub(crate) mod auth;
pub(crate) mod cluster;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod maintenance;
pub(crate) mod watch_output;
pub(crate) mod recipe;
pub(crate) mod snapshot;
pub(crate) mod watch;

