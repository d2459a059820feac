//! Classifies the failure of an attempt, and of a whole call, by the effect that it may have had.

use super::plan::Repeat;
use alloc::string::String;
use proto::cause::{CallEffect, Cause, RetryAdvice};

/// The start of a proxy's error for a call that reached no member.
pub const UNREACHABLE: &str = "trimaran proxy: no member is reachable";

/// The error of a member without a leader. Other members may have one.
pub const NO_LEADER: &str = "etcdserver: no leader";

/// The gRPC codes that matter here.
const DEADLINE_EXCEEDED: i32 = 4;
const UNAVAILABLE: i32 = 14;

/// A driver's error, which a call keeps for its caller.
pub trait AttemptError {
    /// Why the attempt has failed.
    fn cause(&self) -> Cause;
    /// The gRPC code.
    fn code(&self) -> i32;
    /// The message, for people.
    fn text(&self) -> &str;
    /// The error for an attempt without a response.
    fn silence(text: String) -> Self;
}

/// Why an attempt failed.
#[derive(Debug)]
pub enum Failure<E> {
    /// The member did not get the call.
    Unsent(String),
    /// The same, because the TLS handshake failed.
    Handshake(String),
    /// The call had no effect, and another member may serve it.
    Declined(E),
    /// The call may have had its effect.
    Unknown(E),
    /// The same, and no response came in time.
    Silent,
    /// The member had been serving a blocking query when it failed, so earlier failures no longer count.
    Interrupted(E),
    /// Every member would respond like this.
    Final(E),
}

/// Why a call failed.
#[derive(Debug)]
pub enum CallFailure<E> {
    /// No member got the call.
    Unreachable {
        /// Why, for each of them.
        tried: String,
        /// Whether the TLS handshake with one of them failed.
        has_tls_failure: bool,
    },
    /// The call was a read, or had no effect.
    Refused(E),
    /// The call was a write, and may have had its effect.
    Unknown {
        /// The last member that may have applied it.
        member: String,
        /// The last error.
        status: E,
    },
}

impl<E: AttemptError> From<E> for Failure<E> {
    /// For an error that a member or a proxy has sent.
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
    /// For an error from a gRPC library, which may stand for a broken connection whatever its code is. A write is
    /// therefore refused only by a cause that says so.
    pub fn of_library(error: E, repeat: Repeat) -> Self {
        let cause = error.cause();
        // The proxy itself runs, and its members may be back soon.
        if cause == Cause::Unreachable && repeat.is_idempotent() {
            return Self::Declined(error);
        }
        let may_have_written = repeat.is_write() && cause.effect() == CallEffect::Unknown;
        let is_uncertain = may_have_written
            || error.code() != UNAVAILABLE && cause.retry() == RetryAdvice::Elsewhere;
        if is_uncertain { Self::Unknown(error) } else { error.into() }
    }

    /// For the error of the login with which an attempt began. The call itself had no effect.
    pub fn of_login(error: E) -> Self {
        if error.cause().retry() == RetryAdvice::Elsewhere {
            Self::Declined(error)
        } else {
            Self::Final(error)
        }
    }

    /// Whether it counts against the member. A caller must not be able to eject members by asking for what none can do.
    pub(super) fn is_members_fault(&self) -> bool {
        match self {
            Self::Final(_) => false,
            Self::Declined(error) => error.cause() == Cause::NoLeader,
            Self::Unknown(error) => {
                error.cause() != Cause::Failed || error.code() == DEADLINE_EXCEEDED
            }
            Self::Unsent(_) | Self::Handshake(_) | Self::Silent | Self::Interrupted(_) => true,
        }
    }
}

impl<E: AttemptError> CallFailure<E> {
    /// The cause of the whole call. That of its last error says nothing about earlier attempts of a write.
    pub fn cause(&self) -> Cause {
        match self {
            Self::Unreachable { .. } => Cause::Unreachable,
            Self::Refused(error) => error.cause(),
            Self::Unknown { .. } => Cause::OutcomeUnknown,
        }
    }
}

/// For a driver that shows no texts.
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
