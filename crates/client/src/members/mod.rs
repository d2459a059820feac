//! Connections to the members, and which member to try next. Uses `balance`.

pub(crate) mod connector;
pub(crate) mod endpoint;
pub(crate) mod login;
pub(crate) mod metadata;
pub(crate) mod pool;
pub(crate) mod shard_map;
