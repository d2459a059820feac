//! What the agent does to find out the status of a check.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::{record, variants};
use consul::Health;

/// One attempt of a check, which the agent repeats.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Probe {
    /// What it tries.
    pub target: ProbeTarget,
    /// The time limit of an attempt.
    pub timeout_ms: u64,
    /// Whether any certificate is accepted.
    pub skips_verification: bool,
    /// The name to expect in the certificate; empty is the target's host.
    pub server_name: String,
    /// The most bytes of output that are kept, at least 1.
    pub output_bytes_max: u64,
    /// Whether a caller on another host has registered it. It may then reach neither loopback nor a link-local address.
    pub is_remote: bool,
}

/// What a probe tries.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub enum ProbeTarget {
    /// 2xx passes, 429 warns.
    Http {
        url: String,
        method: String,
        headers: BTreeMap<String, Vec<String>>,
        body: String,
        follows_redirects: bool,
    },
    /// `host:port`. An empty host is loopback.
    Tcp { address: String, uses_tls: bool },
    /// `host:port`, optionally followed by `/service`: gRPC's health protocol.
    Grpc { address: String, uses_tls: bool },
    /// A program and its arguments. The exit code 0 passes, and 1 warns.
    Script { args: Vec<String> },
}

/// The result of one attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// What it has seen.
    pub status: Health,
    /// For people.
    pub output: String,
}

record!(Probe { target, timeout_ms, skips_verification, server_name, output_bytes_max, is_remote });
variants! { ProbeTarget {
    1 => Http { url, method, headers, body, follows_redirects },
    2 => Tcp { address, uses_tls },
    3 => Grpc { address, uses_tls },
    4 => Script { args },
} }
