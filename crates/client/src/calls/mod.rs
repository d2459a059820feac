//! The methods of [`Client`](crate::Client), one file for each service. Uses `retry` and `members`.

pub(crate) mod cluster;
pub(crate) mod extensions;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod maintenance;
pub(crate) mod sequence;
pub(crate) mod snapshot;
pub(crate) mod users;
pub(crate) mod watch;
