//! Classifies client errors by their effect on the store.

use client_core::CallFailure;
use proto::cause::{CallEffect, Cause, RetryAdvice};
use tonic::{Code as Grpc, Status};

/// Why a server rejected a call: the status codes of gRPC that mean that nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Code {
    /// The request is malformed or too large.
    InvalidArgument,
    /// A lease, member or keyspace does not exist.
    NotFound,
    /// It exists already.
    AlreadyExists,
    /// The user lacks a permission.
    PermissionDenied,
    /// The store is full, or the node is overloaded.
    ResourceExhausted,
    /// The state of the cluster does not allow the call.
    FailedPrecondition,
    /// A revision is compacted or in the future, or a TTL is too long.
    OutOfRange,
    /// The server does not have this call.
    Unimplemented,
    /// The caller's token is not valid.
    Unauthenticated,
}

/// Why a call failed. After every error but [`Error::UnknownOutcome`], no key was changed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The address of a member cannot be used. Nothing was sent.
    #[error("endpoint {endpoint:?}: {why}")]
    BadEndpoint {
        /// What was given.
        endpoint: String,
        /// What is wrong with it.
        why: String,
    },
    /// A TLS file or the name of a keyspace cannot be used. Nothing was sent.
    #[error("{text}")]
    BadSetting {
        /// What is wrong.
        text: String,
    },
    /// No member could be connected to. Nothing was sent.
    #[error("no endpoint can be reached: {tried}")]
    Unreachable {
        /// Each endpoint with what happened there.
        tried: String,
        /// Whether the TLS handshake with one of them failed, usually for a certificate.
        has_tls_failure: bool,
    },
    /// The server rejected the call. Nothing was changed.
    #[error("{text}")]
    Rejected {
        /// The kind of rejection.
        code: Code,
        /// The reason, for programs.
        cause: Cause,
        /// The server's message.
        text: String,
    },
    /// Authentication failed. Nothing was changed.
    #[error("{text}")]
    Login {
        /// The server's message.
        text: String,
    },
    /// The call timed out or got only retryable errors, and changed nothing.
    #[error("{text}")]
    Unavailable {
        /// The cause of the last error.
        cause: Cause,
        /// The last error.
        text: String,
    },
    /// A read got none of the levels that it accepts in time.
    #[error("{text}")]
    ConsistencyNotMet {
        /// The server's message.
        text: String,
    },
    /// A write was sent and no answer came: it may have happened or may yet
    /// happen. Read before you write again.
    #[error("unknown outcome: the write was sent to {endpoint} and may have happened ({text})")]
    UnknownOutcome {
        /// Where it was sent.
        endpoint: String,
        /// The error that occurred.
        text: String,
    },
    /// A lease has ended, or may have because no renewal succeeded for a whole TTL.
    #[error("the lease has expired or was revoked")]
    LeaseLost,
    /// The keys of a lock or election span several shards, which have no common order. Nothing was queued.
    #[error("a lock or election needs all keys below its name in one shard")]
    Scattered,
    /// A watch over shards cannot begin where it was told to. Nothing was watched.
    #[error("cannot resume the watch: {why}")]
    BadWatchToken {
        /// What is wrong with the token.
        why: &'static str,
    },
    /// A watch asked for history that is no longer kept.
    #[error("etcdserver: mvcc: required revision has been compacted (kept from {oldest} on)")]
    Compacted {
        /// The oldest revision that is kept.
        oldest: i64,
    },
}

impl Error {
    /// Whether the call was rejected, or was unavailable, with this cause.
    #[must_use]
    pub fn has_cause(&self, wanted: Cause) -> bool {
        matches!(self, Self::Rejected { cause, .. } | Self::Unavailable { cause, .. } if *cause == wanted)
    }

    /// The cause by which the client core decides about another call.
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

    /// A read or watch has failed in the client itself.
    pub(crate) fn unavailable(text: impl Into<String>) -> Self {
        Self::Unavailable { cause: Cause::Failed, text: text.into() }
    }

    /// Whether the member does not implement the call.
    #[must_use]
    pub fn unimplemented(&self) -> bool {
        matches!(self, Self::Rejected { code: Code::Unimplemented, .. })
    }

    /// Whether authentication or authorization failed.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Login { .. } | Self::Rejected { code: Code::PermissionDenied, .. })
            || self.has_cause(Cause::NoUser)
    }
}

/// Whether the request certainly never left: the connection could not be opened.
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

/// Whether another member, or the same one later, may answer.
pub(crate) fn try_elsewhere(status: &Status) -> bool {
    Cause::of(status).retry() == RetryAdvice::Elsewhere
}

/// Whether the server rejected the request without applying it.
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
        // etcd refuses a change of members that would lose the quorum with the code `Unavailable`.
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
            CallFailure::Refused(status) => Self::of(status),
            CallFailure::Unknown { member, status } => {
                Self::UnknownOutcome { endpoint: member, text: status.message().to_owned() }
            }
        }
    }
}

impl Error {
    /// For a call that changes nothing, or whose refusal is certain.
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
