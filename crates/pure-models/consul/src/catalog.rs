//! Nodes, services and health checks.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// The ID of the check that reports whether the servers are receiving heartbeats from a node's
/// agent.
pub const NODE_CHECK: &str = "serfHealth";

/// The ID of the check that puts a node into maintenance mode.
pub const NODE_MAINTENANCE: &str = "_node_maintenance";
/// The ID prefix of checks that put a service into maintenance mode. It is followed by the service
/// ID.
pub const SERVICE_MAINTENANCE: &str = "_service_maintenance:";
/// The name of the service under which cluster members are registered. It is also the ID of each
/// instance.
pub const MEMBERS: &str = "consul";
/// The maximum number of checks per service, and of node-level checks per node. They are limited
/// because every instance is listed together with its checks.
pub const CHECKS_MAX: u64 = 128;
/// The maximum total size of a service's tags across all of its checks, in bytes. Each check stores
/// its own copy of the tags.
pub const TAG_BYTES_MAX: u64 = 256 << 10;

/// Arbitrary key-value metadata set by clients.
pub type Meta = BTreeMap<String, String>;

/// A host in the catalog.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields match the Consul API")]
pub struct Node {
    pub name: String,
    pub id: String,
    pub address: String,
    pub tagged_addresses: Meta,
    pub meta: Meta,
}

/// An additional address for a service.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields match the Consul API")]
pub struct Endpoint {
    pub address: String,
    pub port: u64,
}

/// An instance of a service.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields match the Consul API")]
pub struct Service {
    pub node: String,
    /// The instance ID, which is unique within its node.
    pub id: String,
    pub name: String,
    pub tags: Vec<String>,
    /// The instance's address, or empty to use the node's address.
    pub address: String,
    pub port: u64,
    pub tagged_addresses: BTreeMap<String, Endpoint>,
    pub meta: Meta,
    /// The instance's DNS weights while its status is passing and warning, respectively.
    pub weight_passing: u64,
    pub weight_warning: u64,
    pub enable_tag_override: bool,
}

/// The status of a check, ordered from best to worst. An instance's status is the worst status of
/// its checks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
#[allow(missing_docs, reason = "the values match the Consul API")]
pub enum Health {
    Passing,
    Warning,
    #[default]
    Critical,
}

/// A health check.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields match the Consul API")]
pub struct Check {
    pub node: String,
    /// The check ID, which is unique within its node.
    pub id: String,
    pub name: String,
    pub notes: String,
    pub status: Health,
    pub output: String,
    /// The ID of the service being checked, or empty for a node-level check.
    pub service_id: String,
    /// Copied from the service by the state machine.
    pub service_name: String,
    pub service_tags: Vec<String>,
    pub monitor: Monitor,
}

/// Describes how a check's status is updated. The state machine stores this without interpreting
/// it.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Monitor {
    /// The check type, such as `http` or `ttl`.
    pub kind: String,
    /// A JSON check definition stored by a client for use by an external monitor. Agents leave this
    /// empty, since check targets may contain credentials.
    pub definition: String,
    /// The interval between probes in milliseconds, or 0 if the check is not probed.
    pub interval_ms: u64,
    /// The timeout for each probe in milliseconds.
    pub timeout_ms: u64,
}

impl Health {
    /// Returns the name used in the Consul API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    /// Parses a name returned by [`Health::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Passing, Self::Warning, Self::Critical].into_iter().find(|it| it.name() == name)
    }
}

impl Check {
    /// Returns true if this is the maintenance mode check for its service or node.
    #[must_use]
    pub fn is_maintenance(&self) -> bool {
        match self.service_id.as_str() {
            "" => self.id == NODE_MAINTENANCE,
            service => self.id.strip_prefix(SERVICE_MAINTENANCE) == Some(service),
        }
    }
}

impl Service {
    /// Returns true if the service has the given tag, ignoring case.
    #[must_use]
    pub fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|it| it.eq_ignore_ascii_case(tag))
    }
}

/// The [accounted size](base::limits#accounted-sizes) of a tag without its text, in bytes. It
/// determines which registrations replicas reject.
pub const TAG_COST: usize = 24;
base::assert_cost!(String, TAG_COST);

/// Returns true if a node, or a service with the given tags, is allowed to have this many checks.
#[must_use]
pub fn has_space(checks: u64, tags: &[String]) -> bool {
    let bytes: usize = tags.iter().map(|tag| TAG_COST + tag.len()).sum();
    checks <= CHECKS_MAX && checks * bytes as u64 <= TAG_BYTES_MAX
}
