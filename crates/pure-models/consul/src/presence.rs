//! What the servers know of the agent of a node, and what that agent asks of them (docs/decisions/0079-agent.md).

use crate::catalog::{Check, Health, Node, Service};
use crate::uuid::Uuid;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::Revision;

/// How long ago the servers have heard an agent. The times are those for one heartbeat a second.
///
/// ```text
///   Alive --2.2 s--> Suspect --1.5 s--> Silent --16.3 s--> Failed --72 h--> (the node is deleted)
/// ```
///
/// A heartbeat leads from each of them to `Alive`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Liveness {
    /// Its heartbeats arrive.
    Alive,
    /// One is late. Clients see nothing of that. It stays so while the servers hear less than half of all agents.
    Suspect,
    /// `serfHealth` is critical, but the sessions that depend on it go on.
    Silent,
    /// Those sessions have ended.
    Failed,
    /// It has left, or was forced to. Its node is deleted.
    Left,
}

/// The agent of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Presence {
    /// The process that speaks for the node.
    pub agent: AgentRun,
    /// The id of its node.
    pub id: String,
    /// The address of its node.
    pub address: String,
    /// See the type.
    pub liveness: Liveness,
    /// The time between its heartbeats.
    pub interval_ms: u64,
    /// The timer that ends `liveness`.
    pub timer: i64,
    /// How often `Suspect` was extended.
    pub extensions: u64,
    /// The number of its last report or removal. An update with a lower one was delayed, and is refused.
    pub sequence: u64,
}

/// One run of the agent of a node.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct AgentRun {
    /// The name of its node.
    pub node: String,
    /// The Unix time of its start, in milliseconds.
    pub started_ms: u64,
}

/// A heartbeat that needs an entry of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "as in `Presence` and `AgentRun`")]
pub struct Enrollment {
    pub node: Node,
    pub started_ms: u64,
    pub interval_ms: u64,
}

/// What an agent adds to its heartbeats from release 0.3 on. The servers ignore it before cluster version 3.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeartbeatContext {
    /// The ID that the kernel chose when the host booted, or `None` if the agent cannot read it.
    pub boot_id: Option<Uuid>,
    /// The revision in the last heartbeat response that the agent received, or 0. It proves that this heartbeat was
    /// sent after that revision was committed, which no clock could.
    pub seen_revision: Revision,
}

/// A change by which an agent makes its node's rows equal to what it holds.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Update {
    /// Stores a service and then checks, with the rights of the token that has registered them.
    Define { service: Option<Box<Service>>, checks: Vec<Check> },
    /// Sets the status and the output of checks. It needs the right to write the node.
    Report(Vec<Report>),
    /// Deletes services and checks, by their ids. It needs the same right.
    Remove { services: Vec<String>, checks: Vec<String> },
}

/// What an agent has seen of a check.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields of `Check`")]
pub struct Report {
    pub id: String,
    pub status: Health,
    pub output: String,
}

impl Update {
    /// Whether it is applied also in a full keyspace, which still tells the truth about health. There is at most one
    /// check of maintenance for each service and node.
    pub(crate) fn needs_no_space(&self) -> bool {
        match self {
            Self::Define { service, checks } => {
                service.is_none() && checks.iter().all(Check::is_maintenance)
            }
            Self::Report(_) | Self::Remove { .. } => true,
        }
    }
}

impl Presence {
    /// Whether this heartbeat is one of the same process.
    #[must_use]
    pub fn is_of(&self, heartbeat: &Enrollment) -> bool {
        self.id == heartbeat.node.id && self.agent.started_ms == heartbeat.started_ms
    }

    /// Whether this heartbeat comes from another host with the same name, and this agent would have failed if the servers
    /// heard most agents. Hosts that were all replaced would otherwise keep each other suspect for ten minutes.
    #[must_use]
    pub fn is_replaced_by(&self, heartbeat: &Enrollment) -> bool {
        /// At the fifth extension an agent has been unheard for 23.7 intervals; it fails after 20.
        const EXTENSIONS_UNTIL_FAILED: u64 = 5;
        self.liveness == Liveness::Suspect
            && self.extensions >= EXTENSIONS_UNTIL_FAILED
            && self.id != heartbeat.node.id
    }
}
