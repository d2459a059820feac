//! The inputs and outputs of an ordered connection.

use crate::request::Request;
use alloc::boxed::Box;
use any_model::{Change, ServiceResponse};
use base::KeyspaceId;
use model::RequestError;
use model::contract::{Change as _, Response as _};

/// An input of an ordered connection. Its requests take effect and are answered in the order in which they came, and a
/// watch event comes before any response that shows its change.
#[derive(Clone, Debug)]
pub enum ClientInput {
    /// The connection begins.
    Open(KeyspaceId),
    /// A write or a read of that keyspace's service. The driver bounds how many have no response yet.
    Request(Box<Request>),
    /// The client is alive, and wants to hear that its session is.
    Ping,
    /// The client has received outputs with so many [`ClientOutput::bytes`].
    Credit(u64),
    /// The connection has ended. Its session goes on, and a write that was begun may still take effect.
    Close,
}

/// An output of an ordered connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientOutput {
    /// The response to the oldest request without one. After an error the request has had no effect.
    Response(Result<ServiceResponse, RequestError>),
    /// A watch has fired.
    Event(Change),
    /// The response to a ping.
    Pong,
    /// The node has ended the connection. The requests without a response may have taken effect.
    Closed(CloseReason),
}

/// Why a node ends an ordered connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CloseReason {
    /// No leader has confirmed the session for two thirds of its timeout.
    Unconfirmed,
    /// The session has expired, or another connection has taken it up.
    Detached,
    /// The outcome of a write is unknown, so no later request may begin.
    OutcomeUnknown,
    /// Watch events were lost, or the client does not take them.
    EventsLost,
    /// A watch has fired, and the caller must log in again, or the node cannot confirm its rights.
    RightsChanged,
    /// It began without a leader, and now there is one.
    LeaderFound,
    /// This node has stopped serving.
    Stopped,
}

impl ClientOutput {
    /// The credit that it takes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Response(Ok(response)) => response.bytes(),
            Self::Event(change) => change.bytes(),
            Self::Response(Err(_)) | Self::Pong | Self::Closed(_) => size_of::<Self>() as u64,
        }
    }
}
