//! A proxy that adds load balancing, failover and exactly-once retries to unmodified etcd clients
//! (docs/design/clients.md).
//!
//! The host agent (`agent`, docs/design/apis.md) reuses the same listener and upstream connections
//! to serve Consul clients.
//!
//! The proxy forwards messages as raw bytes. It extracts only the first key from key-value calls,
//! and fully decodes only watches.

mod agent;
mod bounds;
mod budget;
mod call;
mod config;
mod frontend;
mod grpc;
mod metrics;
mod socket;
mod upstream;
mod watch;

pub use self::agent::{HostAgent, Order, Tokens};
pub use config::{Config, ConfigError};
pub use frontend::listen::Proxy;
