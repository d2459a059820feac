//! What clients and files tell the agent to hold and to run.

use crate::probe::Probe;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::{record, variants};
use consul::{Check, Service};
use core::fmt;

/// With whose rights something is put into the catalog.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Owner {
    /// Those of the agent itself.
    #[default]
    Agent,
    /// Those for files without a token: of the agent's default token if it has one, and else its own.
    Files,
    /// Those of the token with this secret. An empty one stands for the agent's default token.
    Token(String),
}

/// A service with its checks, or checks alone.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Registration {
    /// Its field `node` is ignored.
    pub service: Option<Service>,
    /// Each names its service.
    pub checks: Vec<CheckDefinition>,
    /// Whether the other checks of the service are removed.
    pub replaces_checks: bool,
}

/// A check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckDefinition {
    /// What the catalog shows, with the status that it starts in.
    pub check: Check,
    /// What changes that status.
    pub runner: Runner,
    /// Its service is removed when it has been critical for so long; 0 is never.
    pub deregister_after_ms: u64,
}

/// What changes the status of a check.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Runner {
    /// Nothing does.
    Fixed,
    /// Clients do, and it turns critical after so many milliseconds without an update.
    Ttl(u64),
    /// A probe, with this pause after each attempt.
    Probe { probe: Box<Probe>, interval_ms: u64, thresholds: Thresholds },
    /// The checks of a node, and of one of its services unless `service` is empty. An empty `node` is the agent's.
    Alias { node: String, service: String },
}

/// So many results in a row are needed before a check changes its status. 0 means 1.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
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
    /// A number that stands for it where resources are shared.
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
