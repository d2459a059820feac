//! Nodes, services and health checks.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// The check that says whether the servers hear the agent of a node.
pub const NODE_CHECK: &str = "serfHealth";

/// The id of the check that puts a node into maintenance.
pub const NODE_MAINTENANCE: &str = "_node_maintenance";
/// The prefix of those for services. The id of the service follows it.
pub const SERVICE_MAINTENANCE: &str = "_service_maintenance:";
/// The service that the members of the cluster are instances of, and the id of each instance.
pub const MEMBERS: &str = "consul";
/// The limit on the checks of a service, and on those of a node itself: each instance is listed with them.
pub const CHECKS_MAX: u64 = 128;
/// Each check has a copy of the tags of its service. This is the limit on all copies of one service.
pub const TAG_BYTES_MAX: u64 = 256 << 10;

/// Names and values for the client's own use.
pub type Meta = BTreeMap<String, String>;

/// A host in the catalog.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub struct Node {
    pub name: String,
    pub id: String,
    pub address: String,
    pub tagged_addresses: Meta,
    pub meta: Meta,
}

/// A further address of a service.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub struct Endpoint {
    pub address: String,
    pub port: u64,
}

/// One instance of a service.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub struct Service {
    pub node: String,
    /// Unique on its node.
    pub id: String,
    pub name: String,
    pub tags: Vec<String>,
    /// Empty means that of its node.
    pub address: String,
    pub port: u64,
    pub tagged_addresses: BTreeMap<String, Endpoint>,
    pub meta: Meta,
    /// Its weight in DNS while it passes, and while it warns.
    pub weight_passing: u64,
    pub weight_warning: u64,
    pub enable_tag_override: bool,
}

/// The status of a check. The greatest status of its checks is that of an instance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
#[allow(missing_docs, reason = "the values of Consul's API")]
pub enum Health {
    Passing,
    Warning,
    #[default]
    Critical,
}

/// A health check.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub struct Check {
    pub node: String,
    /// Unique on its node.
    pub id: String,
    pub name: String,
    pub notes: String,
    pub status: Health,
    pub output: String,
    /// Empty for a check of the node.
    pub service_id: String,
    /// Set by the state, from the service.
    pub service_name: String,
    pub service_tags: Vec<String>,
    pub monitor: Monitor,
}

/// Describes what changes the status of a check. The state only stores it.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Monitor {
    /// Such as `http` or `ttl`.
    pub kind: String,
    /// JSON that a client has stored for a monitor of its own. An agent stores none: targets may hold credentials.
    pub definition: String,
    /// The time from one probe to the next; 0 if there are none.
    pub interval_ms: u64,
    /// The time limit of one probe.
    pub timeout_ms: u64,
}

impl Health {
    /// Its name in Consul's API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    /// The inverse of [`Health::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Passing, Self::Warning, Self::Critical].into_iter().find(|it| it.name() == name)
    }
}

impl Check {
    /// Whether it is the one check that puts its service or its node into maintenance.
    #[must_use]
    pub fn is_maintenance(&self) -> bool {
        match self.service_id.as_str() {
            "" => self.id == NODE_MAINTENANCE,
            service => self.id.strip_prefix(SERVICE_MAINTENANCE) == Some(service),
        }
    }
}

impl Service {
    /// Whether it has this tag, in any case.
    #[must_use]
    pub fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|it| it.eq_ignore_ascii_case(tag))
    }
}

/// Whether a service with these tags, or a node, can have so many checks.
#[must_use]
pub fn has_room(checks: u64, tags: &[String]) -> bool {
    let bytes: usize = tags.iter().map(|tag| size_of::<[u64; 3]>() + tag.len()).sum();
    checks <= CHECKS_MAX && checks * bytes as u64 <= TAG_BYTES_MAX
}
