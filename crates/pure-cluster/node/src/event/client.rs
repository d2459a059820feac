//! Defines the inputs and outputs of an ordered client connection.

use crate::request::Request;
use alloc::boxed::Box;
use any_model::{Change, ServiceResponse};
use base::KeyspaceId;
use model::RequestError;
use model::contract::{Change as _, Response as _};

/// An input from an ordered connection, which provides the guarantees of a ZooKeeper session.
///
/// Requests on the connection take effect, and receive their responses, in the order in which they
/// arrived. A watch event is delivered before any response that reflects the same change.
#[derive(Clone, Debug)]
pub enum ClientInput {
    /// The client opened a connection to this keyspace.
    Open(KeyspaceId),
    /// A read or write in the connection's keyspace. The driver limits the number of outstanding
    /// requests.
    Request(Box<Request>),
    /// A keepalive for the client's session.
    Ping,
    /// Returns flow control credit for outputs that the client has received, measured by
    /// [`ClientOutput::bytes`].
    Credit(u64),
    /// The connection was closed. Its session remains open, and a write in progress may still take
    /// effect.
    Close,
}

/// The [accounted size](base::limits#accounted-sizes) of an output that has no payload, in bytes.
const OUTPUT_COST: usize = 144;
base::assert_cost!(ClientOutput, OUTPUT_COST);

/// An output for an ordered connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientOutput {
    /// The response to the oldest outstanding request. An error means that the request had no
    /// effect.
    Response(Result<ServiceResponse, RequestError>),
    /// A watch has fired.
    Event(Change),
    /// The response to a ping.
    Pong,
    /// The node closed the connection. Outstanding requests may or may not have taken effect.
    Closed(CloseReason),
}

/// The reason why a node closed an ordered connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CloseReason {
    /// No leader has confirmed the session for two thirds of its timeout.
    Unconfirmed,
    /// The session has expired or has moved to another connection.
    Detached,
    /// The outcome of a write is unknown, so later requests can no longer be ordered after it.
    OutcomeUnknown,
    /// Watch events were lost, or the client is not reading them.
    EventsLost,
    /// A watch fired, but the caller must authenticate again or the node cannot confirm the
    /// caller's permissions.
    RightsChanged,
    /// The connection was opened while there was no leader, and a leader has since been elected.
    LeaderFound,
    /// This node has stopped serving.
    Stopped,
    /// This node has stopped because it was removed from the cluster. The session is still
    /// confirmed, so the client may be sent a final reply.
    Removed,
}

impl ClientOutput {
    /// Returns the flow control credit that this output consumes, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Response(Ok(response)) => response.bytes(),
            Self::Event(change) => change.bytes(),
            Self::Response(Err(_)) | Self::Pong | Self::Closed(_) => OUTPUT_COST as u64,
        }
    }
}
