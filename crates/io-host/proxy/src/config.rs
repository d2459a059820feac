//! Defines the proxy's settings.

use crate::bounds::{BUFFER_BYTES, CONNECTIONS_MAX};
use client::{Consistency, Policy};
use std::sync::Arc;
use tls::Security;

/// The settings of a proxy.
#[derive(Clone, Debug)]
pub struct Config {
    /// Client URLs of members, with `http://` or `https://`. Further members are discovered.
    pub endpoints: Vec<String>,
    /// The certificates for `https://` endpoints.
    pub upstream_tls: Option<Arc<Security>>,
    /// The certificates for clients; `None` is plain text.
    pub client_tls: Option<Arc<Security>>,
    /// The keyspace of calls that name none.
    pub keyspace: Option<String>,
    /// The levels of reads that name none.
    pub consistency: Consistency,
    /// The policy for all calls on keys. Without one, only weak reads are spread, by the default policy.
    pub policy: Option<Policy>,
    /// The memory for the messages of all clients, in bytes.
    pub buffer_bytes: usize,
    /// The most client connections.
    pub connections_max: usize,
}

/// Why a proxy cannot start.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConfigError {
    /// This endpoint is not a URL of a member.
    #[error("endpoint {0:?} is not http://HOST:PORT or https://HOST:PORT")]
    BadEndpoint(String),
    /// This endpoint is the address that the proxy listens on.
    #[error("endpoint {0} is the proxy itself: give the client addresses of the cluster's members")]
    Loop(String),
    /// This name cannot be sent as metadata.
    #[error("{0:?} is not a valid keyspace name")]
    BadKeyspace(String),
}

impl Config {
    /// The defaults, without TLS.
    #[must_use]
    pub const fn new(endpoints: Vec<String>) -> Self {
        Self {
            endpoints,
            upstream_tls: None,
            client_tls: None,
            keyspace: None,
            consistency: Consistency::LINEARIZABLE,
            policy: None,
            buffer_bytes: BUFFER_BYTES,
            connections_max: CONNECTIONS_MAX,
        }
    }
}
