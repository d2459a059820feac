//! Nodes, services and health checks, and the rule that says which member runs a check.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::hash64;
use core::net::IpAddr;
use model::codec::Codec;
use model::digest::digest;

/// The check that every agent has. It always passes: no agent runs that could fail.
pub const NODE_CHECK: &str = "serfHealth";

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
    /// Its service is removed when it has been critical for so long; 0 is never.
    pub deregister_after_ms: u64,
    /// Set by the state: the timers of its TTL and of `deregister_after_ms`, or 0.
    pub ttl_timer: i64,
    pub critical_timer: i64,
    /// Set by the state: whether the first runner has seen it fail, so that the second one decides.
    pub is_suspected: bool,
}

/// What changes the status of a check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Monitor {
    /// Only clients do. They may store a type, and a definition as JSON, for a monitor of their own.
    #[allow(missing_docs, reason = "described above")]
    Client { kind: String, definition: String },
    /// Clients do, and it turns critical after so many milliseconds without a heartbeat.
    Ttl(u64),
    /// The members of the cluster do.
    Probe(Box<Probe>),
}

/// A check that the members run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Probe {
    /// What they connect to.
    pub target: ProbeTarget,
    /// The time from one probe to the next.
    pub interval_ms: u64,
    /// The time limit of one probe.
    pub timeout_ms: u64,
    /// Whether any certificate is accepted.
    pub skips_verification: bool,
    /// The name to expect in the certificate; empty is the target's host.
    pub server_name: String,
    /// So many results in a row are needed before it passes, warns and turns critical. 0 means 1.
    pub successes_before_passing: u64,
    /// See `successes_before_passing`.
    pub failures_before_warning: u64,
    /// See `successes_before_passing`.
    pub failures_before_critical: u64,
    /// The most bytes of output that are kept.
    pub output_bytes_max: u64,
    /// The address of the host that registered it. A loopback target means this host.
    pub author: IpAddr,
    /// Whether its author runs on the host of a member, and so can reach what a member can.
    pub is_author_local: bool,
}

/// What a probe connects to.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub enum ProbeTarget {
    /// 2xx passes, 429 warns. Redirects are not followed.
    Http { url: String, method: String, headers: BTreeMap<String, Vec<String>>, body: String },
    /// `host:port`.
    Tcp { address: String, uses_tls: bool },
    /// `host:port`, optionally followed by `/service`: gRPC's health protocol.
    Grpc { address: String, uses_tls: bool },
}

/// A runner's part in a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    /// It is the only runner, and decides.
    Alone,
    /// It probes all the time, but cannot make the check critical.
    First,
    /// It probes while the check is suspected, and then decides.
    Second,
}

impl Default for Monitor {
    fn default() -> Self {
        Self::Client { kind: String::new(), definition: String::new() }
    }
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

impl Service {
    /// Whether it has this tag, in any case.
    #[must_use]
    pub fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|it| it.eq_ignore_ascii_case(tag))
    }
}

impl Probe {
    /// A hash by which a result names the probe that it belongs to.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let mut bytes = Vec::new();
        self.put(&mut bytes);
        hash64(&bytes)
    }
}

impl Check {
    /// Its probe, if members run it.
    #[must_use]
    pub fn probe(&self) -> Option<&Probe> {
        if let Monitor::Probe(probe) = &self.monitor { Some(probe) } else { None }
    }

    /// What `member` has to do for it now, among these runners. They are ranked by rendezvous hashing (Thaler and
    /// Ravishankar, 1998), so the death of one moves no check of another.
    #[must_use]
    pub fn turn_of(&self, member: u64, runners: &[u64]) -> Option<Turn> {
        let check = [hash64(self.node.as_bytes()), hash64(self.id.as_bytes())];
        let score = |runner: u64| (digest(&[digest(&check), runner]), runner);
        let rank = runners.iter().filter(|other| score(**other) > score(member)).count();
        match rank {
            _ if !runners.contains(&member) => None,
            0 if runners.len() == 1 => Some(Turn::Alone),
            0 => Some(Turn::First),
            1 if self.is_suspected => Some(Turn::Second),
            _ => None,
        }
    }

    /// Its `status` and `is_suspected` after a runner has seen this. A result that changes neither is not reported.
    #[must_use]
    pub fn after(&self, turn: Turn, seen: Health) -> (Health, bool) {
        match turn {
            Turn::First if seen == Health::Critical => (self.status, true),
            Turn::First | Turn::Alone => (seen, false),
            Turn::Second => (seen, true),
        }
    }
}
