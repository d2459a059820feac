//! Plain HTTP: health, version and metrics.

pub(crate) mod health;
pub(crate) mod http1;
pub(crate) mod response;
