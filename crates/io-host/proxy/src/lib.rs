//! A proxy that gives unmodified clients of etcd load balancing, failover and retries that take effect once
//! (decision 0050).
//!
//! The agent of a host (`agent`, decision 0079) uses the same listener and the same way to the members for Consul's clients.
//!
//! The proxy forwards messages as bytes. Of a call on keys it reads only the first key, and it decodes only watches.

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
