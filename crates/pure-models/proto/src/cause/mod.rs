//! The causes of errors, by which clients and proxies decide what to do next.
//!
//! etcd's clients recognize an error by its code and text, so neither may change, and neither says whether a write may
//! have happened. An error therefore also names its [`Cause`] in the trailer [`CAUSE`](crate::metadata::CAUSE). No
//! decision reads a text: `texts` finds the cause of an error that arrives without the trailer, and [`condition`]
//! reads the errors in a member's status.

pub mod condition;
mod texts;

/// What a failed call has done to the keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallEffect {
    /// It has changed none, and never will.
    None,
    /// A write may have happened, or may yet happen.
    Unknown,
}

/// What may make a failed call succeed. Whether it is safe to repeat a write depends on the [`CallEffect`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetryAdvice {
    /// Every member would respond like this.
    Never,
    /// Another member may serve the call now, or this one later.
    Elsewhere,
    /// The caller may repeat the call after a pause.
    Later,
    /// A new auth token may help.
    AfterLogin,
}

macro_rules! causes {
    ($($(#[$doc:meta])* $cause:ident = $name:literal, $effect:ident, $retry:ident;)+) => {
        /// Why a call has failed. An error has a cause of its own only if some program decides by it.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum Cause {
            $($(#[$doc])* $cause,)+
        }

        impl Cause {
            /// Every cause.
            pub const ALL: &[Self] = &[$(Self::$cause),+];

            /// The value of the trailer. A released name keeps its meaning.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$cause => $name,)+
                }
            }

            /// What the call has done.
            #[must_use]
            pub const fn effect(self) -> CallEffect {
                match self {
                    $(Self::$cause => CallEffect::$effect,)+
                }
            }

            /// What may make the call succeed.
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
    /// The member or proxy has not learned the result, for example after a timeout or a change of the leader.
    OutcomeUnknown = "outcome-unknown", Unknown, Elsewhere;
    /// The connection has failed. The error comes from the gRPC library, not from a member or proxy.
    Transport = "transport", Unknown, Elsewhere;
    /// Neither the disk of the member nor its peers give a large value.
    ValueUnreadable = "value-unreadable", Unknown, Elsewhere;
    /// The call has failed in a way that promises nothing, for example at its deadline.
    Failed = "failed", Unknown, Never;
    /// The member cannot serve the call now, and is not faulty.
    Declined = "declined", None, Elsewhere;
    /// The member knows no leader.
    NoLeader = "no-leader", None, Elsewhere;
    /// A read got none of its consistency levels in time.
    ConsistencyNotMet = "consistency-not-met", None, Elsewhere;
    /// A proxy has reached no member.
    Unreachable = "unreachable", None, Elsewhere;
    /// Too many requests are in flight at the member.
    TooManyRequests = "too-many-requests", None, Later;
    /// The member throttles logins.
    TooManyLogins = "too-many-logins", None, Later;
    /// The caller has used up its share of a proxy's buffers.
    OverBudget = "over-budget", None, Later;
    /// A removal, promotion or drain has begun and is not complete.
    ChangeUnderWay = "change-under-way", None, Later;
    /// The call names no user.
    NoUser = "no-user", None, AfterLogin;
    /// The auth token is invalid or has expired.
    InvalidToken = "invalid-token", None, AfterLogin;
    /// A permission was revoked after the call was authorized.
    RightsChanged = "rights-changed", None, AfterLogin;
    /// The call was refused for a reason that has no cause of its own.
    Rejected = "rejected", None, Never;
    /// The user lacks a permission.
    PermissionDenied = "permission-denied", None, Never;
    /// The cluster has no users, and is closed to this caller.
    Closed = "closed", None, Never;
    /// The user or the password is wrong.
    LoginFailed = "login-failed", None, Never;
    /// There is no login while authentication is disabled.
    AuthDisabled = "auth-disabled", None, Never;
    /// The user `root` lacks the role `root`.
    RootRoleMissing = "root-role-missing", None, Never;
    /// The role exists already.
    RoleExists = "role-exists", None, Never;
    /// An earlier write number is missing, because the cluster has evicted the writer.
    SequenceGap = "sequence-gap", None, Never;
    /// The session token is of a cluster or a log that a restore has replaced.
    SessionObsolete = "session-obsolete", None, Never;
    /// The lease does not exist.
    LeaseNotFound = "lease-not-found", None, Never;
    /// The keyspace does not exist, or belongs to another API.
    KeyspaceNotFound = "keyspace-not-found", None, Never;
    /// The named group is no shard of the keyspace.
    ShardNotFound = "shard-not-found", None, Never;
    /// The call needs one order of keys that are in several shards.
    SeveralShards = "several-shards", None, Never;
    /// A transaction is too large or too deep.
    TooManyOperations = "too-many-operations", None, Never;
}

impl Cause {
    /// The cause of an error about which only its gRPC code is known.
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

    /// The cause of an error that has arrived with this trailer, gRPC code and text.
    #[must_use]
    pub fn read(trailer: Option<&[u8]>, code: i32, text: &str) -> Self {
        let Some(name) = trailer else { return Self::of_text(code, text) };
        match Self::ALL.iter().find(|cause| cause.name().as_bytes() == name) {
            Some(cause) => *cause,
            // A cause of a later release may have had any effect. The code says whether to try another member.
            None if Self::of_code(code) == Self::OutcomeUnknown => Self::OutcomeUnknown,
            None => Self::Failed,
        }
    }

    /// Whether the caller was refused for who it is, or for who it failed to prove to be.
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
    /// The cause of this error.
    #[must_use]
    pub fn of(status: &tonic::Status) -> Self {
        let trailer = status.metadata().get(crate::metadata::CAUSE);
        Self::read(trailer.map(|it| it.as_bytes()), status.code() as i32, status.message())
    }

    /// An error with this cause in its trailer.
    #[must_use]
    pub fn status(self, code: tonic::Code, text: impl Into<String>) -> tonic::Status {
        let mut status = tonic::Status::new(code, text);
        let name = tonic::metadata::MetadataValue::from_static(self.name());
        status.metadata_mut().insert(crate::metadata::CAUSE, name);
        status
    }

    /// An error with this cause and the code `Unavailable`.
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
            // The lock service has this code, and may have written its key before.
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
