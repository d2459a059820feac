//! Client port functionality that is shared by the server and the proxy.
//!
//! This crate detects a connection's protocol, tolerates any `:authority`, blocks cross-site
//! browser requests, paces HTTP/2 clients, frames gRPC messages, translates JSON calls to gRPC,
//! divides budgets among clients, and defines how a proxy identifies its callers.

pub mod allocator;
pub mod budget;
pub mod evict;
pub mod forwarded;
pub mod frame;
pub mod gateway;
pub mod guard;
pub mod http2;
pub mod network;
pub mod sniff;
pub mod task;
