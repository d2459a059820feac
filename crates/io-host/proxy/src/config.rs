//! Defines the proxy's settings.

use crate::bounds::{CONNECTIONS_MAX, MEMORY_BYTES_MIN, MEMORY_BYTES_UNLIMITED};
use client::{Consistency, Policy};
use std::sync::Arc;
use tls::Security;

/// The settings of a proxy.
#[derive(Clone, Debug)]
pub struct Config {
    /// The client URLs of one or more members, starting with `http://` or `https://`. The other
    /// members are discovered automatically.
    pub endpoints: Vec<String>,
    /// The certificates for `https://` endpoints.
    pub upstream_tls: Option<Arc<Security>>,
    /// The certificates for serving clients. If `None`, clients connect without TLS.
    pub client_tls: Option<Arc<Security>>,
    /// The keyspace for calls that do not specify one.
    pub keyspace: Option<String>,
    /// The consistency levels for reads that do not specify any.
    pub consistency: Consistency,
    /// The load-balancing policy for all key-value calls. If `None`, only weak reads are balanced,
    /// using the default policy.
    pub policy: Option<Policy>,
    /// The memory for all clients, in bytes. It covers their connections and their messages.
    pub memory_bytes: usize,
    /// The most that messages may take of [`Self::memory_bytes`].
    pub buffer_bytes: usize,
    /// The maximum number of client connections.
    pub connections_max: usize,
}

/// A configuration error that prevents the proxy from starting.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConfigError {
    /// The endpoint is not a valid member URL.
    #[error("invalid endpoint {0:?}: expected http://HOST:PORT or https://HOST:PORT")]
    BadEndpoint(String),
    /// The endpoint is the proxy's own listen address.
    #[error(
        "endpoint {0} is the proxy's own address; specify the client URLs of the cluster \
         members instead"
    )]
    Loop(String),
    /// The keyspace name cannot be sent as gRPC metadata.
    #[error("{0:?} is not a valid keyspace name")]
    BadKeyspace(String),
}

impl Config {
    /// Creates the default configuration, without TLS.
    #[must_use]
    pub const fn new(endpoints: Vec<String>) -> Self {
        Self {
            endpoints,
            upstream_tls: None,
            client_tls: None,
            keyspace: None,
            consistency: Consistency::LINEARIZABLE,
            policy: None,
            memory_bytes: MEMORY_BYTES_UNLIMITED,
            buffer_bytes: usize::MAX,
            connections_max: CONNECTIONS_MAX,
        }
    }

    /// Gives clients half of the process's memory limit, if that is known. The other half is for
    /// the process itself, the connections to members, an agent's state, and the allocator's
    /// overhead.
    pub fn limit_memory(&mut self, limit: Option<u64>) {
        let half = limit.and_then(|limit| usize::try_from(limit / 2).ok());
        self.memory_bytes = half.unwrap_or(MEMORY_BYTES_UNLIMITED).max(MEMORY_BYTES_MIN);
    }
}
