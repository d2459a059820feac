//! A proxy that gives unmodified clients of etcd and Consul load balancing, failover and retries that take effect once
//! (decision 0050).
//!
//! It forwards messages as bytes. Of a call on keys it reads only the first key, and it decodes only watches.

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

pub use config::{Config, ConfigError};
pub use frontend::listen::Proxy;
