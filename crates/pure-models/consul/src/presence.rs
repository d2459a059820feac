//! The servers' view of each node's agent, and the requests that agents send to the servers
//! (docs/design/apis.md).

use crate::catalog::{Check, Health, Node, Service};
use crate::uuid::Uuid;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::Revision;

/// The liveness of an agent, based on the time since its last heartbeat. The times shown assume one
/// heartbeat per second.
///
/// ```text
///   Alive --2.2 s--> Suspect --1.5 s--> Unresponsive --16.3 s--> Failed --72 h--> (node deleted)
/// ```
///
/// A heartbeat returns an agent from any of these states to `Alive`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Liveness {
    /// The agent's heartbeats are arriving on time.
    Alive,
    /// A heartbeat is late. This state is not visible to clients, and is extended while fewer than
    /// half of all agents are sending heartbeats.
    Suspect,
    /// The `serfHealth` check is critical, but sessions that depend on it are still valid.
    Unresponsive,
    /// The sessions that depend on `serfHealth` have ended.
    Failed,
    /// The agent has left or was forced to leave, and its node has been deleted.
    Left,
}

/// The servers' record of a node's agent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Presence {
    /// The agent process that currently represents the node.
    pub agent: AgentRun,
    /// The node ID.
    pub id: String,
    /// The node's address.
    pub address: String,
    /// The agent's current liveness state.
    pub liveness: Liveness,
    /// The agent's heartbeat interval in milliseconds.
    pub interval_ms: u64,
    /// The timer that triggers the next liveness transition.
    pub timer: i64,
    /// The number of times that the `Suspect` state has been extended.
    pub extensions: u64,
    /// The sequence number of the agent's last report or removal. Updates with a lower number were
    /// delayed and are rejected.
    pub sequence: u64,
}

/// Identifies a single run of a node's agent process.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct AgentRun {
    /// The node name.
    pub node: String,
    /// The start time of the process in milliseconds since the Unix epoch.
    pub started_ms: u64,
}

/// A heartbeat that has to be written to the log.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "as in `Presence` and `AgentRun`")]
pub struct Enrollment {
    pub node: Node,
    pub started_ms: u64,
    pub interval_ms: u64,
}

/// Additional heartbeat fields sent by agents since release 0.3. Servers ignore them before cluster
/// version 3.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeartbeatContext {
    /// The boot ID that the kernel generated when the host started, or `None` if the agent cannot
    /// read it.
    pub boot_id: Option<Uuid>,
    /// The revision in the last heartbeat response that the agent received, or 0. Unlike a
    /// timestamp, this proves that the heartbeat was sent after that revision was committed.
    pub seen_revision: Revision,
}

/// An update that an agent sends to synchronize its node's catalog rows with its local state.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Update {
    /// Stores a service and then its checks, using the permissions of the token that registered
    /// them.
    Define { service: Option<Box<Service>>, checks: Vec<Check> },
    /// Updates the status and output of checks. Requires write permission on the node.
    Report(Vec<Report>),
    /// Deletes services and checks by ID. Requires write permission on the node.
    Remove { services: Vec<String>, checks: Vec<String> },
}

/// The result of a check, as reported by an agent.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields of `Check`")]
pub struct Report {
    pub id: String,
    pub status: Health,
    pub output: String,
}

impl Update {
    /// Returns true if this update is allowed even when the keyspace is full, so that health
    /// information stays accurate. Maintenance checks qualify because there is at most one per
    /// service and node.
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
    /// Returns true if the heartbeat comes from the same agent process.
    #[must_use]
    pub fn is_of(&self, heartbeat: &Enrollment) -> bool {
        self.id == heartbeat.node.id && self.agent.started_ms == heartbeat.started_ms
    }

    /// Returns true if the heartbeat comes from a different host with the same name, and this agent
    /// would already have failed if its `Suspect` state had not been extended. Without this,
    /// replacing all hosts at once would leave every old agent suspect for ten minutes.
    #[must_use]
    pub fn is_replaced_by(&self, heartbeat: &Enrollment) -> bool {
        /// By the fifth extension, an agent has been unresponsive for 23.7 intervals. It would
        /// normally fail after 20.
        const EXTENSIONS_UNTIL_FAILED: u64 = 5;
        self.liveness == Liveness::Suspect
            && self.extensions >= EXTENSIONS_UNTIL_FAILED
            && self.id != heartbeat.node.id
    }
}
