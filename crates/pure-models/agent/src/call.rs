//! The calls that an agent makes to the servers.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::{self, Format, Reader};
use base::variants;
use consul::{AgentRun, HeartbeatContext, Node, Read, Update};

/// The maximum number of checks, reports or IDs in one [`Update`].
pub const UPDATE_ITEMS_MAX: usize = 64;

/// A request to the servers. The result is either a [`consul::Response`] without failures, or a
/// [`CallError`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields are documented on the variants")]
pub enum Call {
    /// Keeps the agent alive. The response contains the index of the node's rows, or a later index
    /// if the heartbeat required a log entry.
    ///
    /// This is the only call whose response can contain a failure: [`consul::Rejection::Stale`]
    /// tells the agent to retry with the revision from that response. A 0.2 agent sends no
    /// `context`, and never receives this failure.
    Heartbeat { node: Box<Node>, started_ms: u64, context: Option<HeartbeatContext> },
    /// Updates the catalog. See [`consul::Action::Reconcile`].
    Reconcile { agent: AgentRun, sequence: u64, update: Update },
    /// Removes the agent's node. See [`consul::Action::Leave`].
    Leave(AgentRun),
    /// Requests the client URLs of the members, which requires write permission on `node`. Returns
    /// `Servers` rather than a `consul::Response`.
    Servers { node: String },
    /// Reads the catalog or a caller's permissions. If `is_stale` is set, any member may serve the
    /// read from its local replica.
    Read { read: Read, is_stale: bool },
}

/// Identifies a call made by an agent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CallId(pub(crate) u64);

/// The reason a call failed. The strings are human-readable messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CallError {
    /// The token is unknown or does not have the required permission.
    Denied(String),
    /// The call was rejected and had no effect. Retrying it will not help.
    Rejected(String),
    /// The call may have taken effect, and may succeed if it is retried later.
    Unavailable(String),
    /// The server that embeds this agent does not have the Consul keyspace yet. This is not an
    /// outage.
    NoKeyspace,
}

/// A format that omits a field from the encoded body. 0.2 servers reject a body with extra bytes
/// but ignore unknown query parameters, so the heartbeat context is sent as query parameters
/// instead.
struct InQuery;

impl Format<Option<HeartbeatContext>> for InQuery {
    fn put(_: &Option<HeartbeatContext>, _: &mut Vec<u8>) {}

    fn take(_: &mut Reader) -> codec::Read<Option<HeartbeatContext>> {
        Ok(None)
    }
}

variants! { Call {
    1 => Heartbeat { node, started_ms, context: InQuery },
    2 => Reconcile { agent, sequence, update },
    3 => Leave(agent),
    4 => Read { read, is_stale },
    5 => Servers { node },
} }

impl CallError {
    /// Returns the error message.
    #[must_use]
    pub fn text(&self) -> &str {
        match self {
            Self::Denied(text) | Self::Rejected(text) | Self::Unavailable(text) => text,
            Self::NoKeyspace => "the keyspace does not exist yet",
        }
    }
}
