//! The load generator. It supports any server that implements the etcd API, and `plain` adds the
//! ZooKeeper and Consul protocols. This module does not depend on its sibling modules.
//!
//! The generator usually runs on the same machine as the servers, so it must use as little CPU as
//! possible. It runs on a single thread, has its own HTTP/2 client (`wire`), patches pre-encoded
//! requests instead of encoding each one, and checks responses without fully decoding them.

pub(crate) mod error;
pub(crate) mod gap;
pub(crate) mod plain;
pub(crate) mod plan;
pub(crate) mod request;
pub(crate) mod run;
pub(crate) mod stats;
pub(crate) mod watchers;
pub(crate) mod worker;

mod targets;
mod wire;
