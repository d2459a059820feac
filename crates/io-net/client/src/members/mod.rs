//! Connections to the members, and the metadata of calls. Uses `driver`.

pub(crate) mod connector;
pub(crate) mod endpoint;
pub(crate) mod login;
pub(crate) mod metadata;
pub(crate) mod pool;
