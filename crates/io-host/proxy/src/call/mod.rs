//! Serves the calls of clients, each in a task of its own. Uses `watch`, `upstream` and `grpc`.

pub(crate) mod context;
pub(crate) mod dispatch;
mod kv;
mod streams;
pub(crate) mod writers;
