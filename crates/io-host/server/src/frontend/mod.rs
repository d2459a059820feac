//! The client-facing APIs, each in its own folder. They reach the lane only through `auth`, and may
//! use `transport`, `lane`, `metrics`, `bounds` and `os`.

mod admin;
mod consul;
mod converters;
pub(crate) mod dashboard;
mod endpoint;
mod etcd;
mod grpc;
pub(crate) mod http;
mod http2;
mod serve;
pub(crate) mod zookeeper;

pub(crate) use admin::socket::serve_socket;
pub(crate) use consul::{LoneServer, open_agent};
pub(crate) use endpoint::Endpoint;
pub(crate) use serve::{ClientListeners, ServeOptions, serve};
