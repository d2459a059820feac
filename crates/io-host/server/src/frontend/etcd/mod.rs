//! The etcd gRPC services. The `api` crate translates their messages. Uses `grpc`.

pub(crate) mod auth;
pub(crate) mod cluster;
pub(crate) mod keep_alive;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod maintenance;
pub(crate) mod recipe;
pub(crate) mod snapshot;
pub(crate) mod watch;
pub(crate) mod watch_output;
