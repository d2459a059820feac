//! Manages member connections and call metadata. Uses `driver`.

pub(crate) mod connector;
pub(crate) mod endpoint;
pub(crate) mod login;
pub(crate) mod metadata;
pub(crate) mod pool;
