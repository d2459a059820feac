//! etcd's gRPC services. The `api` crate defines the messages and the lane executes the requests.

mod serve;
pub(crate) mod etcd;
pub(crate) mod grpc;
pub(crate) mod http2;
pub(crate) mod admin;
pub(crate) mod http;

pub(crate) use crate::auth::dispatcher::Dispatcher;
pub(crate) use serve::{Endpoint, ServeOptions, serve};
