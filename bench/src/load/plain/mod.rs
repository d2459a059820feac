//! Load generation for the non-gRPC protocols: ZooKeeper, and the Consul HTTP, DNS and agent
//! protocols.
//!
//! A measurement fails as soon as any request fails. This module may use `gap`, `plan`, `request`,
//! `run`, `stats` and `worker`.

pub(crate) mod agents;
pub(crate) mod blocking;
pub(crate) mod call;
pub(crate) mod closed;
pub(crate) mod dns;
pub(crate) mod http;
pub(crate) mod outage;
pub(crate) mod zookeeper;

mod connection;
mod window;
