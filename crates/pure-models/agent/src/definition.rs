//! The service and check definitions that clients and configuration files register with the agent.

use crate::probe::Probe;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::{record, variants};
use consul::{Check, Service};
use core::fmt;

/// The identity whose permissions are used to write a definition to the catalog.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Owner {
    /// The agent's own token.
    #[default]
    Agent,
    /// A configuration file that specifies no token. Uses the agent's default token if there is
    /// one, and the agent's own token otherwise.
    Files,
    /// The token with this secret. An empty secret selects the agent's default token.
    Token(String),
}

/// A service with its checks, or a set of standalone checks.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Registration {
    /// The service to register, if any. Its `node` field is ignored.
    pub service: Option<Service>,
    /// The checks to register. Each one identifies its service.
    pub checks: Vec<CheckDefinition>,
    /// Whether to remove the service's other checks.
    pub replaces_checks: bool,
}

/// The definition of a health check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckDefinition {
    /// The check as it appears in the catalog, with its initial status.
    pub check: Check,
    /// How the check's status is updated.
    pub runner: Runner,
    /// The service is deregistered after the check has been critical for this many milliseconds. 0
    /// disables this.
    pub deregister_after_ms: u64,
}

/// How the status of a check is updated.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields are documented on the variants")]
pub enum Runner {
    /// The status never changes.
    Fixed,
    /// Clients update the status. The check becomes critical after this many milliseconds without
    /// an update.
    Ttl(u64),
    /// The agent runs a probe, and waits `interval_ms` after each attempt.
    Probe { probe: Box<Probe>, interval_ms: u64, thresholds: Thresholds },
    /// The status mirrors the checks of a node, plus those of `service` if it is not empty. An
    /// empty `node` means the agent's own node.
    Alias { node: String, service: String },
}

/// The number of consecutive results required before a check changes its status. 0 is treated as 1.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "named after the Consul API fields")]
pub struct Thresholds {
    pub successes_before_passing: u64,
    pub failures_before_warning: u64,
    pub failures_before_critical: u64,
}

variants! { Owner { 1 => Agent, 2 => Token(secret), 3 => Files } }
variants! { Runner {
    1 => Fixed, 2 => Ttl(ms), 3 => Probe { probe, interval_ms, thresholds }, 4 => Alias { node, service },
} }
record!(CheckDefinition { check, runner, deregister_after_ms });
record!(Thresholds { successes_before_passing, failures_before_warning, failures_before_critical });

impl Owner {
    /// Returns a number that identifies the owner for per-owner resource limits.
    #[must_use]
    pub fn number(&self) -> u64 {
        match self {
            Self::Agent | Self::Files => 0,
            Self::Token(secret) => hash64(secret.as_bytes()),
        }
    }
}

impl fmt::Debug for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Agent => "Agent",
            Self::Files => "Files",
            Self::Token(_) => "Token(..)",
        })
    }
}
