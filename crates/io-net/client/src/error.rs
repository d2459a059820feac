//! Defines the client's errors, classified by their effect on the store.

use client_core::CallFailure;
use proto::cause::{CallEffect, Cause, RetryAdvice};
use tonic::{Code as Grpc, Status};

/// The reason a server rejected a call. These are the gRPC status codes that guarantee that nothing
/// was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Code {
    /// The request is malformed or too large.
    InvalidArgument,
    /// A lease, member or keyspace does not exist.
    NotFound,
    /// The object to be created already exists.
    AlreadyExists,
    /// The user does not have the required permission.
    PermissionDenied,
    /// The store is full, or the member is overloaded.
    ResourceExhausted,
    /// The call is not allowed in the current state of the cluster.
    FailedPrecondition,
    /// A revision has been compacted or is in the future, or a TTL is too long.
    OutOfRange,
    /// The server does not implement this call.
    Unimplemented,
    /// The auth token is invalid.
    Unauthenticated,
}

/// An error returned by the client.
///
/// [`Error::UnknownOutcome`] means that a write may have been applied. All other errors guarantee
/// that no keys were changed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An endpoint is invalid. No request was sent.
    #[error("invalid endpoint {endpoint:?}: {why}")]
    BadEndpoint {
        /// The endpoint as it was given.
        endpoint: String,
        /// The reason the endpoint is invalid.
        why: String,
    },
    /// A setting such as a TLS file or keyspace name is invalid. No request was sent.
    #[error("{text}")]
    BadSetting {
        /// A description of the problem.
        text: String,
    },
    /// The client could not connect to any member. No request was sent.
    #[error("no endpoint can be reached: {tried}")]
    Unreachable {
        /// The endpoints that were tried, each with its error.
        tried: String,
        /// Whether the TLS handshake failed with at least one endpoint, usually because of a
        /// certificate problem.
        has_tls_failure: bool,
    },
    /// The server rejected the call. Nothing was changed.
    #[error("{text}")]
    Rejected {
        /// The gRPC status code.
        code: Code,
        /// The machine-readable reason.
        cause: Cause,
        /// The error message from the server.
        text: String,
    },
    /// Authentication failed. Nothing was changed.
    #[error("{text}")]
    Login {
        /// The error message from the server.
        text: String,
    },
    /// The call timed out or kept failing with retryable errors. Nothing was changed.
    #[error("{text}")]
    Unavailable {
        /// The cause of the last error.
        cause: Cause,
        /// The message of the last error.
        text: String,
    },
    /// A read could not be served in time at any of the requested consistency levels.
    #[error("{text}")]
    ConsistencyNotMet {
        /// The error message from the server.
        text: String,
    },
    /// A write was sent, but its result is unknown. It may have been applied, or may still be
    /// applied later. Read the key before retrying the write.
    #[error("unknown outcome: the write was sent to {endpoint} and may have been applied ({text})")]
    UnknownOutcome {
        /// The endpoint that the write was sent to.
        endpoint: String,
        /// The message of the underlying error.
        text: String,
    },
    /// A lease has expired or was revoked, or may have expired because no renewal succeeded within
    /// its TTL.
    #[error("the lease has expired or was revoked")]
    LeaseLost,
    /// The keys of a lock or election span multiple shards, so they cannot be ordered. The client
    /// did not join the queue.
    #[error("all keys of a lock or election must be in the same shard")]
    Scattered,
    /// A multi-shard watch cannot start from the requested position.
    #[error("cannot resume the watch: {why}")]
    BadWatchToken {
        /// The reason the position is invalid.
        why: &'static str,
    },
    /// A watch needs a revision that has been compacted.
    #[error(
        "etcdserver: mvcc: required revision has been compacted (the oldest available revision \
         is {oldest})"
    )]
    Compacted {
        /// The oldest revision that is still available.
        oldest: i64,
    },
}

impl Error {
    /// Returns true if this is an [`Error::Rejected`] or [`Error::Unavailable`] with the given
    /// cause.
    #[must_use]
    pub fn has_cause(&self, wanted: Cause) -> bool {
        matches!(self, Self::Rejected { cause, .. } | Self::Unavailable { cause, .. } if *cause == wanted)
    }

    /// Returns the cause that `client_core` uses to decide whether to retry the call.
    #[doc(hidden)]
    #[must_use]
    pub const fn call_cause(&self) -> Cause {
        match self {
            Self::Rejected { cause, .. } | Self::Unavailable { cause, .. } => *cause,
            Self::Unreachable { .. } => Cause::Unreachable,
            Self::UnknownOutcome { .. } => Cause::OutcomeUnknown,
            _ => Cause::Rejected,
        }
    }

    /// Maps a cross-shard error on a queue to [`Error::Scattered`].
    pub(crate) fn of_queue(self) -> Self {
        if self.has_cause(Cause::SeveralShards) { Self::Scattered } else { self }
    }

    /// Maps the rejection of a missing lease to [`Error::LeaseLost`].
    pub(crate) fn of_lease(self) -> Self {
        if self.has_cause(Cause::LeaseNotFound) { Self::LeaseLost } else { self }
    }

    /// Creates an error for a read or watch that failed on the client side.
    pub(crate) fn unavailable(text: impl Into<String>) -> Self {
        Self::Unavailable { cause: Cause::Failed, text: text.into() }
    }

    /// Returns true if the server does not implement the call.
    #[must_use]
    pub fn unimplemented(&self) -> bool {
        matches!(self, Self::Rejected { code: Code::Unimplemented, .. })
    }

    /// Returns true if authentication or authorization failed.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Login { .. } | Self::Rejected { code: Code::PermissionDenied, .. })
            || self.has_cause(Cause::NoUser)
    }
}

/// Returns true if the request was definitely not sent, because the connection could not be opened.
pub(crate) fn never_sent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Returns true if the call may succeed on another member, or on the same member later.
pub(crate) fn try_elsewhere(status: &Status) -> bool {
    Cause::of(status).retry() == RetryAdvice::Elsewhere
}

/// Returns true if the server rejected the request without applying it.
pub(crate) fn is_rejection(status: &Status) -> bool {
    Cause::of(status).effect() == CallEffect::None && !try_elsewhere(status)
}

fn rejection(status: &Status) -> Option<Code> {
    Some(match status.code() {
        Grpc::InvalidArgument => Code::InvalidArgument,
        Grpc::NotFound => Code::NotFound,
        Grpc::AlreadyExists => Code::AlreadyExists,
        Grpc::PermissionDenied => Code::PermissionDenied,
        Grpc::ResourceExhausted => Code::ResourceExhausted,
        Grpc::FailedPrecondition => Code::FailedPrecondition,
        Grpc::OutOfRange => Code::OutOfRange,
        Grpc::Unimplemented => Code::Unimplemented,
        Grpc::Unauthenticated => Code::Unauthenticated,
        // etcd uses the `Unavailable` code to reject a membership change that would break quorum.
        _ if is_rejection(status) => Code::FailedPrecondition,
        _ => return None,
    })
}

impl From<CallFailure<Status>> for Error {
    fn from(failure: CallFailure<Status>) -> Self {
        match failure {
            CallFailure::Unreachable { tried, has_tls_failure } => {
                Self::Unreachable { tried, has_tls_failure }
            }
            CallFailure::Rejected(status) => Self::of(status),
            CallFailure::Unknown { member, status } => {
                Self::UnknownOutcome { endpoint: member, text: status.message().to_owned() }
            }
        }
    }
}

impl Error {
    /// Converts the status of a call that is known to have had no effect.
    pub(crate) fn of(status: Status) -> Self {
        let text = status.message().to_owned();
        let cause = Cause::of(&status);
        match (cause, rejection(&status)) {
            // etcd's client formats unrecognized errors this way.
            (Cause::LoginFailed, _) if status.code() == Grpc::Unknown => {
                Self::Login { text: format!("rpc error: code = Unknown desc = {text}") }
            }
            (Cause::LoginFailed, _) => Self::Login { text },
            (Cause::ConsistencyNotMet, _) => Self::ConsistencyNotMet { text },
            (_, Some(code)) => Self::Rejected { code, cause, text },
            _ if text.is_empty() => Self::Unavailable { cause, text: status.code().to_string() },
            _ => Self::Unavailable { cause, text },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_are_final_and_transport_or_leader_errors_are_retried() {
        let rejection = Status::invalid_argument("etcdserver: key is not provided");
        assert!(is_rejection(&rejection) && !try_elsewhere(&rejection));
        assert!(is_rejection(&Status::unavailable("etcdserver: unhealthy cluster")));
        let later = Status::unavailable("etcdserver: no leader");
        assert!(!is_rejection(&later) && try_elsewhere(&later));
        let broken = Status::unknown("h2 protocol error: error reading a body");
        assert!(!is_rejection(&broken) && try_elsewhere(&broken));
        let worded =
            Status::unknown("etcdserver: request timed out, leader transfer took too long");
        assert!(!try_elsewhere(&worded));
    }

    #[test]
    fn a_status_without_a_connect_error_may_have_been_sent() {
        assert!(!never_sent(&Status::unavailable("connection refused")));
    }
}
