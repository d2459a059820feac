//! HTTP responses, and the status and text of each error. Clients read some of the texts.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::limits::TXN_READ_BYTES;
use consul::Refusal;
use model::{BadRequest, Forbidden, RequestError, Unavailable};
use serde::Serialize;
use serde_json::Value as Json;

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";

/// An HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// The type of the body.
    pub content_type: &'static str,
    /// Further headers. Their names are in lower case.
    pub headers: Vec<(&'static str, String)>,
    /// At most a little more than [`TXN_READ_BYTES`].
    pub body: Vec<u8>,
    /// A hash that blocking queries compare in place of an index.
    pub(super) tag: Option<u64>,
}

/// A result whose error is the response to send.
pub(super) type Checked<T> = Result<T, Reply>;

pub(super) fn bad(text: impl Into<String>) -> Reply {
    Reply::error(400, text)
}

pub(super) fn left_out(what: &str) -> Reply {
    Reply::error(501, format!("Trimaran does not support {what}"))
}

impl Reply {
    /// Status 200 with this text.
    pub(super) fn text(body: impl Into<Vec<u8>>) -> Self {
        Self { status: 200, content_type: TEXT, headers: Vec::new(), body: body.into(), tag: None }
    }

    /// An error with this text.
    pub fn error(status: u16, text: impl Into<String>) -> Self {
        Self::text(text.into()).with_status(status)
    }

    /// The error for a body of at least so many bytes. OpenTofu splits its state when it reads "too large".
    #[must_use]
    pub fn too_large(bytes: usize, bytes_max: usize) -> Self {
        Self::error(
            413,
            format!("Request body({bytes} bytes) too large, max size: {bytes_max} bytes"),
        )
    }

    pub(super) fn json(value: &Json) -> Self {
        Self { content_type: JSON, ..Self::text(value.to_string()) }
    }

    /// A JSON array, of which only one item at a time is in memory beside it.
    pub(super) fn list(items: impl IntoIterator<Item = impl Serialize>) -> Self {
        let mut body = Vec::from(*b"[");
        for item in items {
            if body.len() as u64 > TXN_READ_BYTES {
                return Refusal::TooLarge.into();
            }
            body.extend((body.len() > 1).then_some(b','));
            body.extend(serde_json::to_vec(&item).unwrap_or_default());
        }
        body.push(b']');
        Self { content_type: JSON, ..Self::text(body) }
    }

    pub(super) fn with_status(self, status: u16) -> Self {
        Self { status, ..self }
    }

    pub(super) fn with_header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    /// Indents JSON, unless it is large.
    pub(super) fn pretty(mut self) -> Self {
        let is_wanted = self.content_type == JSON && self.body.len() < 1 << 20;
        if let Some(Ok(value)) = is_wanted.then(|| serde_json::from_slice::<Json>(&self.body)) {
            self.body = format!("{value:#}\n").into();
        }
        self
    }
}

impl From<Refusal> for Reply {
    fn from(why: Refusal) -> Self {
        match why {
            Refusal::Denied => Self::error(403, "Permission denied"),
            Refusal::UnknownToken => Self::error(403, "ACL not found"),
            Refusal::AclDisabled => Self::error(401, "ACL support disabled"),
            Refusal::NoSpace => Self::error(507, "The keyspace or a disk is full"),
            Refusal::TooLarge => Self::error(
                413,
                format!("The response is too large, max size: {TXN_READ_BYTES} bytes"),
            ),
            Refusal::Missing => Self::error(404, "Not found"),
            Refusal::UnknownSession => Self::error(500, "invalid session"),
            Refusal::Conflict(text) => Self::error(500, text),
            Refusal::Stale => Self::error(409, "index is stale"),
            Refusal::Exists => Self::error(409, "it exists already"),
            Refusal::Locked => Self::error(409, "lock is already held"),
            Refusal::LockDelay => Self::error(409, "lock delay has not passed"),
            Refusal::NotHolder => {
                Self::error(409, "lock isn't held, or is held by another session")
            }
        }
    }
}

impl From<RequestError> for Reply {
    /// `X-Consul-Reason` tells whether the request may have had an effect. Consul's clients retry only on 500.
    fn from(why: RequestError) -> Self {
        let unavailable = |status, text: &str| {
            Self::error(status, text).with_header("x-consul-reason", "unavailable")
        };
        let unknown = || {
            Self::error(500, "The outcome of the request is unknown: it may have taken effect")
                .with_header("x-consul-reason", "unknown-outcome")
        };
        match why {
            RequestError::Forbidden(Forbidden::TokenInvalid) => Refusal::UnknownToken.into(),
            RequestError::Forbidden(_) => Refusal::Denied.into(),
            RequestError::Unavailable(Unavailable::TooManyRequests) => {
                unavailable(429, "Too many requests")
            }
            RequestError::Unavailable(Unavailable::NoSpace) => Refusal::NoSpace.into(),
            RequestError::Unavailable(_) | RequestError::Bad(BadRequest::NoSuchKeyspace) => {
                unavailable(500, "No cluster leader")
            }
            RequestError::Bad(BadRequest::TooLarge) => Self::error(413, "Request too large"),
            RequestError::Unknown(_) | RequestError::Bad(BadRequest::SequenceOld) => unknown(),
            RequestError::Bad(BadRequest::SequenceGap) => {
                bad("The request's number does not follow the last one")
                    .with_header("x-consul-reason", "sequence-gap")
            }
            RequestError::Bad(_) | RequestError::SeveralShards(_) => {
                bad(format!("Bad request: {why:?}"))
            }
        }
    }
}
