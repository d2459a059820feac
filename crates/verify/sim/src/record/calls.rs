//! The requests that a scenario spells out, and what the client was told about each.

use base::Time;
use base::consistency::Level;
use core::fmt;

/// A request from a scenario.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum ClientRequest {
    /// Writes a key.
    Put { key: String, value: String },
    /// Reads a key at a consistency level.
    Get { key: String, level: Level },
    /// Tries once to acquire the lock. On success, the client keeps renewing its lease.
    Lock { client: String },
    /// Stops the client from renewing its lease, as a long garbage collection pause would. The
    /// client still believes that it holds the lock.
    Stall { client: String },
    /// Writes the key `file` on behalf of a lock holder. A fenced write only succeeds if the
    /// client's fencing token is still current.
    Store { client: String, value: String, is_fenced: bool },
}

impl fmt::Display for ClientRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put { key, value } => write!(f, "put {key}={value}"),
            Self::Get { key, level: Level::Linearizable } => write!(f, "get {key}"),
            Self::Get { key, level } => write!(f, "get {key} ({level})"),
            Self::Lock { client } => write!(f, "{client} requests the lock"),
            Self::Stall { client } => write!(f, "{client} stalls"),
            Self::Store { client, value, is_fenced } => {
                let fence = if *is_fenced { "with" } else { "without" };
                write!(f, "{client} writes file={value} {fence} a token")
            }
        }
    }
}

/// What the client learned about a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CallOutcome {
    /// The request succeeded. Contains a description of the result.
    Ok(String),
    /// A read succeeded. Contains the value, or `None` if the key does not exist.
    Read(Option<String>),
    /// The request had no effect, for this reason.
    Failed(String),
    /// The request may or may not take effect, for this reason.
    Unknown(String),
}

/// A request from a scenario, and its outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScenarioCall {
    /// The node that received the request.
    pub node: usize,
    /// The time when the request was sent.
    pub at: Time,
    /// The request.
    pub request: ClientRequest,
    /// The outcome and the time when the client learned it, or `None` if the run ended first.
    pub end: Option<(Time, CallOutcome)>,
}
