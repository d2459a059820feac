//! Machine-readable error causes, which clients and proxies use to decide whether and how to retry.
//!
//! etcd clients recognize an error by its code and message, so neither can be changed, and neither
//! indicates whether a write may have been applied. Every error therefore also carries its
//! [`Cause`] in the [`CAUSE`](crate::metadata::CAUSE) trailer. Error messages are parsed in only
//! two places: `texts` infers the cause of an error that has no trailer, and [`condition`] parses
//! the errors in a member's status.

pub mod condition;
mod texts;

/// Whether a failed call may have modified any keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallEffect {
    /// The call has not modified any keys, and never will.
    None,
    /// A write may have been applied, or may still be applied later.
    Unknown,
}

/// How a failed call can be retried. Whether it is safe to retry a write depends on the
/// [`CallEffect`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetryAdvice {
    /// Retrying will not help, because every member would return the same error.
    Never,
    /// Retry on another member now, or on the same member later.
    Elsewhere,
    /// Retry after a delay.
    Later,
    /// Retry with a new auth token.
    AfterLogin,
}

macro_rules! causes {
    ($($(#[$doc:meta])* $cause:ident = $name:literal, $effect:ident, $retry:ident;)+) => {
        /// The reason a call failed. An error only has a dedicated cause if some client needs to
        /// handle it specially.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum Cause {
            $($(#[$doc])* $cause,)+
        }

        impl Cause {
            /// All causes.
            pub const ALL: &[Self] = &[$(Self::$cause),+];

            /// Returns the value used in the trailer. The meaning of a name never changes once it
            /// has been released.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$cause => $name,)+
                }
            }

            /// Returns whether the call may have modified any keys.
            #[must_use]
            pub const fn effect(self) -> CallEffect {
                match self {
                    $(Self::$cause => CallEffect::$effect,)+
                }
            }

            /// Returns how the call can be retried.
            #[must_use]
            pub const fn retry(self) -> RetryAdvice {
                match self {
                    $(Self::$cause => RetryAdvice::$retry,)+
                }
            }
        }
    };
}

causes! {
    /// The member or proxy does not know the result, for example after a timeout or a leader
    /// change.
    OutcomeUnknown = "outcome-unknown", Unknown, Elsewhere;
    /// The connection failed. This error comes from the gRPC library rather than from a member or
    /// proxy.
    Transport = "transport", Unknown, Elsewhere;
    /// A large value could not be read from the member's disk or from its peers.
    ValueUnreadable = "value-unreadable", Unknown, Elsewhere;
    /// The call failed with no guarantee about its effect, for example because its deadline was
    /// exceeded.
    Failed = "failed", Unknown, Never;
    /// The member is healthy but temporarily unable to serve the call.
    Declined = "declined", None, Elsewhere;
    /// The member has no leader.
    NoLeader = "no-leader", None, Elsewhere;
    /// A read could not be served in time at any of its consistency levels.
    ConsistencyNotMet = "consistency-not-met", None, Elsewhere;
    /// A proxy could not reach any member.
    Unreachable = "unreachable", None, Elsewhere;
    /// The member has too many requests in flight.
    TooManyRequests = "too-many-requests", None, Later;
    /// The member is throttling logins.
    TooManyLogins = "too-many-logins", None, Later;
    /// The caller has used up its share of a proxy's buffers.
    OverBudget = "over-budget", None, Later;
    /// A member removal, promotion or drain is still in progress.
    ChangeUnderWay = "change-under-way", None, Later;
    /// The call has no user credentials.
    NoUser = "no-user", None, AfterLogin;
    /// The auth token is invalid or has expired.
    InvalidToken = "invalid-token", None, AfterLogin;
    /// A permission was revoked after the call was authorized.
    RightsChanged = "rights-changed", None, AfterLogin;
    /// The call was rejected for a reason that has no dedicated cause.
    Rejected = "rejected", None, Never;
    /// The user does not have the required permission.
    PermissionDenied = "permission-denied", None, Never;
    /// The cluster has no users, and is closed to this caller.
    Closed = "closed", None, Never;
    /// The user name or password is incorrect.
    LoginFailed = "login-failed", None, Never;
    /// Logging in is not possible, because authentication is disabled.
    AuthDisabled = "auth-disabled", None, Never;
    /// The `root` user does not have the `root` role.
    RootRoleMissing = "root-role-missing", None, Never;
    /// The role already exists.
    RoleExists = "role-exists", None, Never;
    /// The write's sequence number does not follow a known one, because the cluster has evicted the
    /// writer.
    SequenceGap = "sequence-gap", None, Never;
    /// The session token refers to a cluster or log that has been replaced by a restore.
    SessionObsolete = "session-obsolete", None, Never;
    /// The lease does not exist.
    LeaseNotFound = "lease-not-found", None, Never;
    /// The keyspace does not exist, or belongs to another API.
    KeyspaceNotFound = "keyspace-not-found", None, Never;
    /// The specified group is not a shard of the keyspace.
    ShardNotFound = "shard-not-found", None, Never;
    /// The call requires a single order across keys that are in different shards.
    SeveralShards = "several-shards", None, Never;
    /// A transaction has too many operations or is nested too deeply.
    TooManyOperations = "too-many-operations", None, Never;
}

impl Cause {
    /// Infers the cause of an error from its gRPC code alone.
    #[must_use]
    pub const fn of_code(code: i32) -> Self {
        match code {
            // InvalidArgument, NotFound, AlreadyExists, ResourceExhausted, FailedPrecondition, OutOfRange, Unimplemented
            3 | 5 | 6 | 8 | 9 | 11 | 12 => Self::Rejected,
            7 => Self::PermissionDenied,
            // Unavailable
            14 => Self::OutcomeUnknown,
            // Unauthenticated
            16 => Self::InvalidToken,
            _ => Self::Failed,
        }
    }

    /// Determines the cause of an error from its trailer, gRPC code and message.
    #[must_use]
    pub fn read(trailer: Option<&[u8]>, code: i32, text: &str) -> Self {
        let Some(name) = trailer else { return Self::of_text(code, text) };
        match Self::ALL.iter().find(|cause| cause.name().as_bytes() == name) {
            Some(cause) => *cause,
            // A cause added in a later release may have had any effect. Use the code to decide
            // whether to try another member.
            None if Self::of_code(code) == Self::OutcomeUnknown => Self::OutcomeUnknown,
            None => Self::Failed,
        }
    }

    /// Returns true if the call failed authentication or authorization.
    #[must_use]
    pub const fn is_denial(self) -> bool {
        use Cause::{Closed, InvalidToken, LoginFailed, NoUser, PermissionDenied, TooManyLogins};
        matches!(
            self,
            NoUser | InvalidToken | PermissionDenied | Closed | LoginFailed | TooManyLogins
        )
    }
}

#[cfg(feature = "codec")]
impl Cause {
    /// Returns the cause of `status`.
    #[must_use]
    pub fn of(status: &tonic::Status) -> Self {
        let trailer = status.metadata().get(crate::metadata::CAUSE);
        Self::read(trailer.map(|it| it.as_bytes()), status.code() as i32, status.message())
    }

    /// Creates a status with this cause in its trailer.
    #[must_use]
    pub fn status(self, code: tonic::Code, text: impl Into<String>) -> tonic::Status {
        let mut status = tonic::Status::new(code, text);
        let name = tonic::metadata::MetadataValue::from_static(self.name());
        status.metadata_mut().insert(crate::metadata::CAUSE, name);
        status
    }

    /// Creates an `Unavailable` status with this cause in its trailer.
    #[must_use]
    pub fn unavailable(self, text: impl Into<String>) -> tonic::Status {
        self.status(tonic::Code::Unavailable, text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trailer_overrules_the_text() {
        for cause in Cause::ALL {
            let trailer = Some(cause.name().as_bytes());
            assert_eq!(Cause::read(trailer, 14, "etcdserver: no leader"), *cause);
        }
    }

    #[test]
    fn an_unknown_cause_is_an_unknown_outcome_with_every_code() {
        for code in 1..=16 {
            let cause = Cause::read(Some(b"of-a-later-release"), code, "etcdserver: no leader");
            assert_eq!(cause.effect(), CallEffect::Unknown);
        }
    }

    #[test]
    fn errors_without_a_trailer_are_read_by_code_and_text() {
        for (code, text, cause) in [
            (2, "h2 protocol error: error reading a body", Cause::Transport),
            (14, "connection reset", Cause::Transport),
            (14, "etcdserver: a new error", Cause::OutcomeUnknown),
            (14, "trimaran proxy: no member is reachable: a: refused", Cause::Unreachable),
            (4, "context deadline exceeded", Cause::Failed),
            // The lock service returns this code, and may already have written its key.
            (2, "etcdserver: no leader", Cause::Failed),
            // An error may quote the request.
            (3, "trimaran: no level `etcdserver: user name is empty", Cause::Rejected),
        ] {
            assert_eq!(Cause::read(None, code, text), cause, "{text}");
        }
        let reason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
        assert_eq!(Cause::of_cancel_reason(reason), Cause::InvalidToken);
    }
}
