//! Serves client calls, each in its own task. Uses `watch`, `upstream` and `grpc`.

pub(crate) mod context;
pub(crate) mod dispatch;
mod kv;
mod streams;
pub(crate) mod writers;
