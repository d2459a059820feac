//! Classifies failed attempts and calls by whether they may have taken effect.

use super::plan::Repeat;
use alloc::string::String;
use proto::cause::{CallEffect, Cause, RetryAdvice};

/// The prefix of the error that a proxy returns when it cannot reach any member.
pub const UNREACHABLE: &str = "trimaran proxy: no member is reachable";

/// The error returned by a member that has no leader. Other members may still have one.
pub const NO_LEADER: &str = "etcdserver: no leader";

/// The gRPC status codes used in this module.
const DEADLINE_EXCEEDED: i32 = 4;
const UNAVAILABLE: i32 = 14;

/// The driver's error type. A call stores the error in order to return it to the caller.
pub trait AttemptError {
    /// Returns the cause of the failure.
    fn cause(&self) -> Cause;
    /// Returns the gRPC status code.
    fn code(&self) -> i32;
    /// Returns the human-readable message.
    fn text(&self) -> &str;
    /// Creates the error for an attempt that received no response.
    fn silence(text: String) -> Self;
}

/// The reason an attempt failed.
#[derive(Debug)]
pub enum Failure<E> {
    /// The request never reached the member.
    Unsent(String),
    /// The request never reached the member, because the TLS handshake failed.
    Handshake(String),
    /// The request had no effect, and another member may be able to serve it.
    Declined(E),
    /// The request may have taken effect.
    Unknown(E),
    /// The attempt timed out. The request may have taken effect.
    Unresponsive,
    /// The member failed while it was serving a blocking query. This resets the call's count of
    /// earlier failures.
    Interrupted(E),
    /// The error is not retryable, because every member would return it.
    Final(E),
}

/// The reason a call failed.
#[derive(Debug)]
pub enum CallFailure<E> {
    /// The request did not reach any member.
    Unreachable {
        /// The error for each member that was tried.
        tried: String,
        /// Whether the TLS handshake failed with at least one member.
        has_tls_failure: bool,
    },
    /// The call had no effect, either because it was a read or because it was rejected.
    Rejected(E),
    /// The call was a write that may have been applied.
    Unknown {
        /// The last member that may have applied it.
        member: String,
        /// The most recent error.
        status: E,
    },
}

impl<E: AttemptError> From<E> for Failure<E> {
    /// Classifies an error that was sent by a member or a proxy.
    fn from(error: E) -> Self {
        let cause = error.cause();
        if error.code() != UNAVAILABLE || cause.retry() != RetryAdvice::Elsewhere {
            Self::Final(error)
        } else if cause == Cause::Unreachable {
            let why = error.text().trim_start_matches(UNREACHABLE);
            Self::Unsent(why.trim_start_matches(": ").into())
        } else if cause.effect() == CallEffect::None {
            Self::Declined(error)
        } else {
            Self::Unknown(error)
        }
    }
}

impl<E: AttemptError> Failure<E> {
    /// Classifies an error returned by the gRPC library. Any status code may indicate a broken
    /// connection here, so a write counts as rejected only if the cause guarantees that it had no
    /// effect.
    pub fn of_library(error: E, repeat: Repeat) -> Self {
        let cause = error.cause();
        // The proxy itself is running, and its members may be back soon.
        if cause == Cause::Unreachable && repeat.is_idempotent() {
            return Self::Declined(error);
        }
        let may_have_written = repeat.is_write() && cause.effect() == CallEffect::Unknown;
        let is_uncertain = may_have_written
            || error.code() != UNAVAILABLE && cause.retry() == RetryAdvice::Elsewhere;
        if is_uncertain { Self::Unknown(error) } else { error.into() }
    }

    /// Classifies an error from the login at the start of an attempt. The request itself was not
    /// sent.
    pub fn of_login(error: E) -> Self {
        if error.cause().retry() == RetryAdvice::Elsewhere {
            Self::Declined(error)
        } else {
            Self::Final(error)
        }
    }

    /// Returns true if the failure counts against the member. A caller must not be able to get
    /// members ejected by sending requests that no member can serve.
    pub(super) fn is_members_fault(&self) -> bool {
        match self {
            Self::Final(_) => false,
            Self::Declined(error) => error.cause() == Cause::NoLeader,
            Self::Unknown(error) => {
                error.cause() != Cause::Failed || error.code() == DEADLINE_EXCEEDED
            }
            Self::Unsent(_) | Self::Handshake(_) | Self::Unresponsive | Self::Interrupted(_) => {
                true
            }
        }
    }
}

impl<E: AttemptError> CallFailure<E> {
    /// Returns the cause of the call as a whole. This can differ from the cause of the last error,
    /// which does not account for earlier attempts of a write.
    pub fn cause(&self) -> Cause {
        match self {
            Self::Unreachable { .. } => Cause::Unreachable,
            Self::Rejected(error) => error.cause(),
            Self::Unknown { .. } => Cause::OutcomeUnknown,
        }
    }
}

/// Lets a driver that does not display messages use a bare `Cause` as its error type.
impl AttemptError for Cause {
    fn cause(&self) -> Cause {
        *self
    }

    fn code(&self) -> i32 {
        UNAVAILABLE
    }

    fn text(&self) -> &str {
        self.name()
    }

    fn silence(_: String) -> Self {
        Self::OutcomeUnknown
    }
}

#[cfg(feature = "grpc")]
impl AttemptError for tonic::Status {
    fn cause(&self) -> Cause {
        Cause::of(self)
    }

    fn code(&self) -> i32 {
        self.code() as i32
    }

    fn text(&self) -> &str {
        self.message()
    }

    fn silence(text: String) -> Self {
        Cause::OutcomeUnknown.unavailable(text)
    }
}
