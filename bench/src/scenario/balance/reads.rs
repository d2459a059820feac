//! Measures reads with `trimaran bench`, which has the client library's policies and sessions.

use crate::harness::cluster::client;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;
use xtask::Result;

/// The JSON output of `trimaran bench get`.
#[derive(Deserialize)]
pub(super) struct Reads {
    pub(super) operations: u64,
    pub(super) errors: u64,
    latency_us: Latency,
    /// The responses of each node, by its name.
    nodes: BTreeMap<String, u64>,
}

#[derive(Deserialize)]
struct Latency {
    p50: f64,
    p99: f64,
}

impl Reads {
    /// There are few keys, so that writing them first costs next to nothing.
    pub(super) fn measure(trimaran: &Path, endpoints: &str, flags: &str) -> Result<Self> {
        let json = client(trimaran, endpoints, &format!("bench get --keys 32 -w json {flags}"))?;
        Ok(serde_json::from_str(&json)?)
    }

    /// p50 and p99.
    pub(super) fn latency_ms(&self) -> (f64, f64) {
        (self.latency_us.p50 / 1e3, self.latency_us.p99 / 1e3)
    }

    /// A node's share of the responses.
    pub(super) fn percent(&self, node: &str) -> f64 {
        100.0 * self.nodes.get(node).copied().unwrap_or(0) as f64 / self.operations as f64
    }
}
