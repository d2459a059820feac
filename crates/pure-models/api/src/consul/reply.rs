//! HTTP responses, including the status code and message for each error. Clients depend on the
//! wording of some messages.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::limits::TXN_READ_BYTES;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use consul::{DefaultPolicy, Rejection};
use core::fmt::{self, Write};
use model::{BadRequest, Forbidden, RequestError, Unavailable};
use proto::cause::Cause;
use serde::Serialize;
use serde_json::Value as Json;

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";

/// An HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// The value of the `Content-Type` header.
    pub content_type: &'static str,
    /// Additional headers, with lowercase names.
    pub headers: Vec<(&'static str, String)>,
    /// The body, which can exceed [`TXN_READ_BYTES`] by at most a few bytes.
    pub body: Bytes,
    /// A hash that blocking queries compare instead of an index.
    pub(super) tag: Option<u64>,
}

/// An incremental JSON writer that stops once the output reaches [`TXN_READ_BYTES`].
#[derive(Default, Debug)]
pub(super) struct JsonWriter {
    bytes: Vec<u8>,
    is_full: bool,
}

/// A result whose error is the HTTP response to send.
pub(super) type Checked<T> = Result<T, Reply>;

pub(super) fn bad(text: impl Into<String>) -> Reply {
    Reply::error(400, text)
}

pub(super) fn not_supported(what: &str) -> Reply {
    Reply::error(501, format!("Trimaran does not support {what}"))
}

impl Reply {
    /// Returns a hash of the status code and body.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        base::checksum::hash64(&self.body) ^ u64::from(self.status)
    }

    /// Creates a plain text response with status 200.
    pub(super) fn text(body: impl Into<Vec<u8>>) -> Self {
        let body = Bytes::from(body.into());
        Self { status: 200, content_type: TEXT, headers: Vec::new(), body, tag: None }
    }

    /// Creates an empty response with status 200.
    #[must_use]
    pub fn done() -> Self {
        Self::text("")
    }

    /// Creates a plain text error response.
    pub fn error(status: u16, text: impl Into<String>) -> Self {
        Self::text(text.into()).with_status(status)
    }

    /// Creates the error for an oversized body of at least `bytes` bytes. OpenTofu looks for "too
    /// large" in the message to decide when to split its state.
    #[must_use]
    pub fn too_large(bytes: usize, bytes_max: usize) -> Self {
        Self::error(
            413,
            format!("Request body({bytes} bytes) too large, max size: {bytes_max} bytes"),
        )
    }

    /// Creates the response for a transaction whose results are too large to send. This is not an
    /// error, because the transaction has taken effect.
    #[must_use]
    pub fn without_results() -> Self {
        Self::json(&serde_json::json!({ "Results": null, "Errors": null }))
            .with_header("x-consul-reason", "results-too-large")
    }

    /// Adds the `X-Consul-Default-ACL-Policy` header if the policy is known.
    #[must_use]
    pub fn with_default_policy(self, policy: Option<DefaultPolicy>) -> Self {
        match policy {
            Some(policy) => self.with_header("x-consul-default-acl-policy", policy.name()),
            None => self,
        }
    }

    /// If `is_filtered` is true, adds a header telling the client that ACLs filtered the result.
    pub(super) fn with_filter_notice(self, is_filtered: bool) -> Self {
        if is_filtered { self.with_header("x-consul-results-filtered-by-acls", true) } else { self }
    }

    pub(super) fn json(value: &Json) -> Self {
        Self { content_type: JSON, ..Self::text(value.to_string()) }
    }

    /// Creates a JSON array response, serializing one item at a time to limit memory use.
    pub(super) fn list(items: impl IntoIterator<Item = impl Serialize>) -> Self {
        Self::written(|out| out.list(items, |out, item| out.value(&item)))
    }

    /// Creates a response from the JSON produced by `write`, or an error if it is too large. Use
    /// this for any response whose size grows with the state.
    pub(super) fn written(write: impl FnOnce(&mut JsonWriter)) -> Self {
        let mut out = JsonWriter::default();
        write(&mut out);
        if out.is_full {
            Rejection::TooLarge.into()
        } else {
            Self { content_type: JSON, ..Self::text(out.bytes) }
        }
    }

    pub(super) fn with_status(self, status: u16) -> Self {
        Self { status, ..self }
    }

    pub(super) fn with_header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    /// Pretty-prints a JSON response, unless it is large.
    pub(super) fn pretty(mut self) -> Self {
        let is_wanted = self.content_type == JSON && self.body.len() < 1 << 20;
        if let Some(Ok(value)) = is_wanted.then(|| serde_json::from_slice::<Json>(&self.body)) {
            // Use a bounded writer, because indenting deeply nested JSON multiplies its size.
            let mut out = JsonWriter::default();
            if writeln!(out, "{value:#}").is_ok() {
                self.body = out.bytes.into();
            }
        }
        self
    }
}

impl JsonWriter {
    /// Appends raw JSON text.
    pub(super) fn raw(&mut self, text: impl AsRef<[u8]>) {
        self.is_full |= (self.bytes.len() + text.as_ref().len()) as u64 > TXN_READ_BYTES;
        if !self.is_full {
            self.bytes.extend_from_slice(text.as_ref());
        }
    }

    /// Appends a value, which must not be larger than a single row.
    pub(super) fn value(&mut self, value: &impl Serialize) {
        self.is_full = self.is_full
            || serde_json::to_writer(&mut self.bytes, value).is_err()
            || self.bytes.len() as u64 > TXN_READ_BYTES;
    }

    /// Reserves capacity for roughly `bytes` bytes, to avoid copying the output as it grows.
    pub(super) fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes.min(TXN_READ_BYTES as usize));
    }

    /// Appends a Base64-encoded string. Base64 never needs escaping, so this skips the escaping
    /// pass, which would cost more than the encoding itself.
    pub(super) fn base64(&mut self, bytes: &[u8]) {
        self.raw("\"");
        let start = self.bytes.len();
        let end = start + bytes.len().div_ceil(3) * 4;
        self.is_full |= end as u64 > TXN_READ_BYTES;
        if !self.is_full {
            self.bytes.resize(end, 0);
            let (_, capacity) = self.bytes.split_at_mut(start);
            self.is_full = BASE64_STANDARD.encode_slice(bytes, capacity).is_err();
        }
        self.raw("\"");
    }

    /// Appends an array, calling `write` for each item.
    pub(super) fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        write: impl FnMut(&mut Self, T),
    ) {
        self.raw("[");
        self.separated(items, write);
        self.raw("]");
    }

    /// Appends an object. The field names must be unique.
    pub(super) fn object(
        &mut self,
        fields: impl IntoIterator<Item = (impl Serialize, impl Serialize)>,
    ) {
        self.raw("{");
        self.separated(fields, |out, field| {
            out.value(&field.0);
            out.raw(":");
            out.value(&field.1);
        });
        self.raw("}");
    }

    fn separated<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) {
        for (position, item) in items.into_iter().enumerate() {
            if self.is_full {
                return;
            }
            self.raw(if position == 0 { "" } else { "," });
            write(self, item);
        }
    }
}

impl Write for JsonWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.raw(text);
        if self.is_full { Err(fmt::Error) } else { Ok(()) }
    }
}

impl From<Rejection> for Reply {
    fn from(why: Rejection) -> Self {
        match why {
            Rejection::Denied => Self::error(403, "Permission denied"),
            Rejection::UnknownToken => Self::error(403, "ACL not found"),
            Rejection::AclDisabled => Self::error(401, "ACL support disabled"),
            Rejection::NoSpace => Self::error(
                507,
                "Out of space: the keyspace has reached its quota or a disk is full",
            ),
            Rejection::TooLarge => Self::error(
                413,
                format!("The response is too large, max size: {TXN_READ_BYTES} bytes"),
            ),
            Rejection::TooCostly => Self::error(413, "The request reads or writes too many rows"),
            Rejection::Missing => Self::error(404, "Not found"),
            Rejection::UnknownSession => Self::error(500, "invalid session"),
            Rejection::Conflict(text) => Self::error(500, text),
            Rejection::Stale => Self::error(409, "index is stale"),
            Rejection::Exists => Self::error(409, "the entry already exists"),
            Rejection::Locked => Self::error(409, "lock is already held"),
            Rejection::LockDelay => Self::error(409, "lock delay is still in effect"),
            Rejection::NotHolder => {
                Self::error(409, "lock isn't held, or is held by another session")
            }
        }
    }
}

impl From<RequestError> for Reply {
    /// The `X-Consul-Reason` header indicates whether the request may have taken effect. Consul
    /// clients only retry on status 500.
    fn from(why: RequestError) -> Self {
        let unavailable = |status, text: &str| {
            Self::error(status, text).with_header("x-consul-reason", "unavailable")
        };
        let unknown = || {
            Self::error(500, "The outcome of the request is unknown: it may have taken effect")
                .with_header("x-consul-reason", "unknown-outcome")
        };
        match why {
            RequestError::Forbidden(Forbidden::TokenInvalid) => Rejection::UnknownToken.into(),
            RequestError::Forbidden(_) => Rejection::Denied.into(),
            RequestError::Unavailable(Unavailable::TooManyRequests) => {
                unavailable(429, "Too many requests")
            }
            RequestError::Unavailable(Unavailable::NoSpace) => Rejection::NoSpace.into(),
            RequestError::Unavailable(Unavailable::Rebuilding) => unavailable(
                500,
                "Request not executed: the store is being rebuilt; try again later",
            ),
            RequestError::Unavailable(Unavailable::LocksDelayed) => unavailable(
                500,
                "Request not executed: the store was restored, and locks cannot be acquired \
                 until earlier sessions have expired",
            ),
            RequestError::Unavailable(Unavailable::ConsistencyNotMet) => unavailable(
                500,
                "Request timed out: the server is overloaded, or is behind its leader",
            ),
            RequestError::Unavailable(
                Unavailable::RightsChanged | Unavailable::RightsUnconfirmed,
            ) => unavailable(
                500,
                "Request not executed: the caller's permissions could not be confirmed; try again",
            ),
            RequestError::Unavailable(_) | RequestError::Bad(BadRequest::NoSuchKeyspace) => {
                unavailable(500, "No cluster leader")
                    .with_header(proto::metadata::CAUSE, Cause::NoLeader.name())
            }
            RequestError::Bad(BadRequest::TooLarge) => Self::error(413, "Request too large"),
            RequestError::Unknown(_) | RequestError::Bad(BadRequest::SequenceOld) => unknown(),
            RequestError::Bad(BadRequest::SequenceGap) => {
                bad("The request's sequence number does not follow the client's previous one")
                    .with_header("x-consul-reason", Cause::SequenceGap.name())
            }
            RequestError::Bad(BadRequest::NeedsUpgrade) => {
                bad("Bad request: this request requires a higher cluster version; see `trimaran \
                     upgrade status`")
            }
            RequestError::Bad(_) | RequestError::SeveralShards(_) => {
                bad("Bad request: the request is not valid for this keyspace")
            }
        }
    }
}
