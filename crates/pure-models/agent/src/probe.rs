//! Describes the probes that the agent runs to determine the status of a check.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::{record, variants};
use consul::Health;

/// The definition of a probe that the agent runs periodically.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Probe {
    /// The target to probe.
    pub target: ProbeTarget,
    /// The timeout for one attempt, in milliseconds.
    pub timeout_ms: u64,
    /// Whether to skip TLS certificate verification.
    pub skips_verification: bool,
    /// The name to expect in the target's certificate. If empty, the target's host is used.
    pub server_name: String,
    /// The maximum number of output bytes to keep. At least 1.
    pub output_bytes_max: u64,
    /// Whether the check was registered by a caller on another host. If so, it may not connect to
    /// loopback or link-local addresses.
    pub is_remote: bool,
}

/// The kind and target of a probe.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "named after the Consul API fields")]
pub enum ProbeTarget {
    /// An HTTP request. A 2xx status passes, and 429 is a warning.
    Http {
        url: String,
        method: String,
        headers: BTreeMap<String, Vec<String>>,
        body: String,
        follows_redirects: bool,
    },
    /// A TCP connection to `host:port`. An empty host means loopback.
    Tcp { address: String, uses_tls: bool },
    /// A gRPC health check against `host:port`, optionally followed by `/service`.
    Grpc { address: String, uses_tls: bool },
    /// A command and its arguments. Exit code 0 passes, and 1 is a warning.
    Script { args: Vec<String> },
}

/// The result of one attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// The observed status.
    pub status: Health,
    /// The human-readable output.
    pub output: String,
}

record!(Probe { target, timeout_ms, skips_verification, server_name, output_bytes_max, is_remote });
variants! { ProbeTarget {
    1 => Http { url, method, headers, body, follows_redirects },
    2 => Tcp { address, uses_tls },
    3 => Grpc { address, uses_tls },
    4 => Script { args },
} }
