//! FIXME: what belongs here, and what it may use.

pub(crate) mod connection;
pub(crate) mod connector;
pub(crate) mod endpoint;
pub(crate) mod login;
pub(crate) mod pool;
pub(crate) mod shard_map;

