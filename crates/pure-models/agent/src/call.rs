//! What an agent asks of the servers.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::{self, Format, Reader};
use base::variants;
use consul::{AgentRun, HeartbeatContext, Node, Read, Update};

/// The most checks, reports or ids in one [`Update`].
pub const UPDATE_ITEMS_MAX: usize = 64;

/// A request. Its result is a [`consul::Response`] without failures, or a [`CallError`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Call {
    /// Keeps the agent alive. The index of its response is that of the node's rows, or a later one if it has needed an entry.
    ///
    /// This is the only call whose response can have a failure: [`consul::Refusal::Stale`] asks the agent to repeat it with
    /// the revision of that response. An agent of release 0.2 sends no `context`, and never gets such a response.
    Heartbeat { node: Box<Node>, started_ms: u64, context: Option<HeartbeatContext> },
    /// [`consul::Action::Reconcile`].
    Reconcile { agent: AgentRun, sequence: u64, update: Update },
    /// [`consul::Action::Leave`].
    Leave(AgentRun),
    /// Asks for the client URLs of the members, with the right to write this node. Returns `Servers`, not a
    /// `consul::Response`.
    Servers { node: String },
    /// A read of the catalog or of a caller's rights. Any member may answer one that `is_stale` from its own copy.
    Read { read: Read, is_stale: bool },
}

/// Names a call that an agent has made.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CallId(pub(crate) u64);

/// Why a call has failed. The texts are for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CallError {
    /// Its token is unknown, or lacks a right.
    Denied(String),
    /// It had no effect, and a repetition would have none either.
    Refused(String),
    /// It may have had its effect, and may succeed later.
    Unavailable(String),
    /// The server that runs this agent has no keyspace for the call yet, which is no outage.
    NoKeyspace,
}

/// Leaves a field out of the encoding. Servers of release 0.2 reject a body with extra bytes but ignore unknown query
/// parameters, so the context of a heartbeat travels in those.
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
    /// The reason.
    #[must_use]
    pub fn text(&self) -> &str {
        match self {
            Self::Denied(text) | Self::Refused(text) | Self::Unavailable(text) => text,
            Self::NoKeyspace => "the keyspace does not exist yet",
        }
    }
}
