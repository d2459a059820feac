//! The cluster-facing side of the proxy: member connections, discovery and retries. Uses `grpc`.

pub(crate) mod cluster;
pub(crate) mod discovery;
pub(crate) mod exchange;
pub(crate) mod head;
pub(crate) mod http;
pub(crate) mod identity;
pub(crate) mod member;
pub(crate) mod retry;
