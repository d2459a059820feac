//! All errors returned by the etcd API, each with its gRPC code, exact message and cause.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::consistency::ConsistencyError;
use base::mutant;
use etcd::KvError;
use model::{BadRequest, Forbidden, RequestError, SeveralShards, Unavailable, UnknownOutcome};
use proto::cause::Cause;

/// The gRPC status codes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names match the gRPC specification")]
pub enum Code {
    Ok = 0,
    Canceled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Aborted = 10,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

/// An error as seen by the client. etcd clients identify errors by their message, so its exact
/// spelling and case are part of the API.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The gRPC status code.
    pub code: Code,
    /// The machine-readable cause, used by Trimaran clients and the audit log.
    pub cause: Cause,
    /// The message, used by etcd clients and shown to users.
    pub text: Cow<'static, str>,
}

/// Defines errors whose messages share a prefix. The cause is derived from the code unless it is
/// given with `as`.
macro_rules! statuses {
    (@cause $code:ident) => { Cause::of_code(Code::$code as i32) };
    (@cause $code:ident $cause:ident) => { Cause::$cause };
    ($list:ident, $prefix:literal; $($(#[$doc:meta])* $name:ident = $code:ident $(as $cause:ident)?, $text:literal;)+) => {
        impl Status {
            $($(#[$doc])* pub const $name: Self = Self {
                code: Code::$code,
                cause: statuses!(@cause $code $($cause)?),
                text: Cow::Borrowed(concat!($prefix, $text)),
            };)+
        }
        #[cfg(test)]
        const $list: &[Status] = &[$(Status::$name),+];
    };
}

statuses! {
    ETCD, "etcdserver: ";
    /// A key is empty.
    EMPTY_KEY = InvalidArgument, "key is not provided";
    /// A required key does not exist. Also returned for an empty transaction operation.
    KEY_NOT_FOUND = InvalidArgument, "key not found";
    /// A put sets `ignore_value` and has a value.
    VALUE_PROVIDED = InvalidArgument, "value is provided";
    /// A put sets `ignore_lease` and has a lease.
    LEASE_PROVIDED = InvalidArgument, "lease is provided";
    /// A transaction is too large or too deeply nested.
    TOO_MANY_OPS = InvalidArgument as TooManyOperations, "too many operations in txn request";
    /// A transaction would read or copy more data than is allowed for one log entry. Not in etcd.
    TXN_TOO_EXPENSIVE = InvalidArgument, "txn request reads too much data, split it into smaller ones";
    /// A range that cannot be streamed contains more than 512 MiB of large values. Not in etcd.
    RANGE_TOO_LARGE = InvalidArgument, "range request reads too much data at once, use a limit or a smaller range";
    /// A transaction branch writes the same key twice, or both writes and deletes it.
    DUPLICATE_KEY = InvalidArgument, "duplicate key given in txn request";
    /// The sort order or target is unknown.
    INVALID_SORT = InvalidArgument, "invalid sort option";
    /// The request exceeds the maximum size of a log entry.
    TOO_LARGE = InvalidArgument, "request is too large";
    /// The comparison is unknown. etcd treats this as true, but an unknown condition must not allow
    /// a write.
    INVALID_COMPARE = InvalidArgument, "invalid comparison in txn request";
    /// The revision has been compacted.
    COMPACTED = OutOfRange, "mvcc: required revision has been compacted";
    /// The revision does not exist yet.
    FUTURE_REVISION = OutOfRange, "mvcc: required revision is a future revision";
    /// The lease does not exist.
    LEASE_NOT_FOUND = NotFound as LeaseNotFound, "requested lease not found";
    /// The lease already exists.
    LEASE_EXISTS = FailedPrecondition, "lease already exists";
    /// The TTL exceeds the maximum.
    LEASE_TTL_TOO_LARGE = OutOfRange, "too large lease TTL";
    /// The command needs more space than is available.
    NO_SPACE = ResourceExhausted, "mvcc: database space exceeded";
    /// The command was already applied, and its response is no longer cached. Not in etcd.
    SEQUENCE_OLD = FailedPrecondition as Failed, "sequence number is old";
    /// An earlier sequence number is missing, or the client was evicted. Not in etcd.
    SEQUENCE_GAP = FailedPrecondition as SequenceGap, "sequence number has a gap";
    /// The sequence number in the request metadata is malformed. Not in etcd.
    BAD_NUMBER = InvalidArgument, "trimaran-number must have the format CLIENT.SEQUENCE";
    /// The keyspace does not exist. Not in etcd.
    KEYSPACE_NOT_FOUND = NotFound as KeyspaceNotFound, "requested keyspace not found";
    /// A request specifies a keyspace, but was sent to a listener dedicated to a different one. Not
    /// in etcd.
    OTHER_KEYSPACE = InvalidArgument,
        "this port serves one keyspace, but the request specifies a different one: omit the \
         keyspace, or connect to a port in --listen-client-urls";
    /// The group in the request metadata is malformed, or is not a shard of the keyspace. Not in
    /// etcd.
    SHARD_NOT_FOUND = NotFound as ShardNotFound,
        "trimaran-group is no shard of this keyspace: the shards may have changed, so list them \
         and read the keys again";
    /// A request that may create keys specifies a shard. Not in etcd.
    SHARD_CHOSEN = InvalidArgument, "a put is routed by its key and cannot specify a shard: send it without trimaran-group";
    /// The client requested an etcd-format snapshot of a sharded keyspace, or a native snapshot on
    /// a keyspace's dedicated port. Not in etcd.
    SNAPSHOT_OF_SHARDS = FailedPrecondition,
        "this port only supports etcd-format snapshots of a single shard: run `trimaran \
         snapshot save` against a port in --listen-client-urls";
    /// The request uses the placeholder revision of a multi-shard response. Not in etcd.
    REVISION_OF_SEVERAL = InvalidArgument,
        "this revision is a placeholder from a response that spans several shards: use the \
         revision from a response for this key only";
    /// The client specified a lease ID in a sharded keyspace. Not in etcd.
    LEASE_ID = InvalidArgument, "this keyspace assigns lease IDs automatically: request ID 0 instead";
    /// None of the members that hold the shard responded in time.
    ELSEWHERE = Unavailable, "no member that holds the shard is reachable";
    /// Too many requests are in flight. The etcd server sends this message with code `Unknown`, but
    /// its clients expect this code.
    TOO_MANY_REQUESTS = ResourceExhausted as TooManyRequests, "too many requests";
    /// The member has no memory or file descriptor for another connection. Not in etcd.
    TOO_MANY_CONNECTIONS = Unavailable as Declined, "too many connections: this member is at its limit; retry later or use another member";
    /// No leader is known.
    NO_LEADER = Unavailable as NoLeader, "no leader";
    /// This member cannot confirm that its permissions are up to date. Not in etcd. The etcd Go
    /// client abandons a watch on "no leader", but resumes it after this error.
    RIGHTS_UNCONFIRMED = Unavailable as Declined, "member cannot confirm permissions";
    /// Too many events are queued for a stream's client. Clients resume their watches after this
    /// error. Not in etcd.
    WATCH_OVERFLOW = Unavailable, "watch stream closed because the client is not keeping up with events";
    /// The leader changed while the request was in flight.
    LEADER_CHANGED = Unavailable, "leader changed";
    /// The request did not complete in time.
    TIMED_OUT = Unavailable, "request timed out";
    /// The response was lost between members.
    OUTCOME_LOST = Unavailable, "request timed out, possibly due to connection lost";
    /// The request must be sent to the leader, and this member is not the leader.
    NOT_LEADER = FailedPrecondition, "not leader";
    /// Leadership cannot be transferred to the requested member.
    BAD_TRANSFEREE = FailedPrecondition, "bad leader transferee";
    /// The member's URLs are missing or invalid.
    MEMBER_URLS = InvalidArgument, "given member URLs are invalid";
    /// The member does not exist.
    MEMBER_NOT_FOUND = NotFound, "member not found";
    /// The ID is used by a current or former member.
    MEMBER_ID_TAKEN = FailedPrecondition, "member ID already exist";
    /// The peer URLs are used by another member.
    PEER_URLS_TAKEN = FailedPrecondition, "Peer URLs already exists";
    /// The member is already a voter.
    NOT_LEARNER = FailedPrecondition, "can only promote a learner member";
    /// The learner has not caught up.
    LEARNER_BEHIND =
        FailedPrecondition, "can only promote a learner member which is in sync with leader";
    /// The maximum number of learners has been reached.
    TOO_MANY_LEARNERS = FailedPrecondition, "too many learner members in cluster";
    /// The maximum number of members has been reached. Not in etcd.
    TOO_MANY_MEMBERS = FailedPrecondition, "too many members in cluster";
    /// No voters would remain, or too few members have started to add another one.
    LAST_VOTER =
        FailedPrecondition, "re-configuration failed due to not enough started members";
    /// A shard would lose its last replica. Not in etcd.
    LAST_COPY = FailedPrecondition, "this member holds the only replica of a shard";
    /// The member's shards have to move before it can be removed. Not in etcd.
    HOLDS_SHARDS = FailedPrecondition as ChangeUnderWay,
        "member still holds shards that are being moved to other members: retry the removal \
         once they have moved";
    /// Too few members would remain to hold all replicas. Not in etcd.
    TOO_FEW_HOLDERS = FailedPrecondition,
        "too few members would remain to hold all shard replicas: add a member first, or reduce \
         the number of replicas";
    /// The member's drain was cancelled. Not in etcd.
    REMOVAL_CANCELLED = FailedPrecondition, "the drain or removal was cancelled, so the member can hold shards again";
    /// A shard has no quorum without the unreachable member. Not in etcd.
    NO_MAJORITY = FailedPrecondition,
        "member is unreachable, and a shard has no majority without it: restart the member";
    /// Some group has not yet committed this membership change or the previous one. Not in etcd.
    CHANGE_UNDER_WAY = FailedPrecondition as ChangeUnderWay,
        "the change of members is under way: do not stop any member yet, and retry the request \
         until it succeeds";
    /// The cluster version cannot be raised yet.
    NOT_UPGRADED = FailedPrecondition, "not every member supports this cluster version";
    /// The server list does not have the version that the change expects.
    LIST_CHANGED = FailedPrecondition, "the server list has changed";
    /// A previous change to the server list has not completed.
    LIST_CHANGING = FailedPrecondition, "a previous change to the server list is still in progress";
    /// The new server list would not have a quorum.
    LIST_WITHOUT_QUORUM = FailedPrecondition, "a majority of the participants in the new server list must be running";
    /// Changing the peer URLs would result in a loss of quorum.
    URLS_WITHOUT_QUORUM = FailedPrecondition,
        "a majority of voters would be unreachable at their peer URLs; make the member listen \
         on the new URLs first, and start the other members or correct their URLs \
         (--strict-reconfig-check=false skips this check)";
    /// The request requires a newer cluster version.
    NEEDS_UPGRADE = FailedPrecondition,
        "this request requires a higher cluster version: see `trimaran upgrade status`";
    /// Too few of the remaining members are reachable.
    UNHEALTHY = Unavailable as Rejected, "unhealthy cluster";
    /// Authentication is enabled but the caller is not authenticated, or a new user has an empty
    /// name.
    USER_EMPTY = InvalidArgument as NoUser, "user name is empty";
    /// The caller does not have the required permission.
    PERMISSION_DENIED = PermissionDenied, "permission denied";
    /// The auth token is invalid or expired.
    INVALID_TOKEN = Unauthenticated, "invalid auth token";
    /// A permission was revoked after the request was authorized. The caller should retry.
    AUTH_OLD_REVISION = InvalidArgument as RightsChanged, "revision of auth store is old";
    /// The credentials of a watch stream are no longer valid. etcd clients only reopen a stream, and
    /// log in again, after a transient error.
    LOG_IN_AGAIN = Unavailable as RightsChanged, "the credentials of this watch are no longer valid; log in and watch again";
    /// The user does not exist, or the password is wrong.
    AUTH_FAILED = InvalidArgument as LoginFailed, "authentication failed, invalid user ID or password";
    /// The password hash supplied by the client is invalid. Not in etcd.
    BAD_PASSWORD_HASH = InvalidArgument, "hashedPassword must be a base64-encoded bcrypt hash with a cost between 4 and 14";
    /// Clients cannot log in while authentication is disabled.
    AUTH_NOT_ENABLED = FailedPrecondition as AuthDisabled, "authentication is not enabled";
    /// Enabling authentication requires the `root` user to exist.
    ROOT_USER_MISSING = FailedPrecondition, "root user does not exist";
    /// The `root` user does not have the `root` role.
    ROOT_ROLE_MISSING = FailedPrecondition as RootRoleMissing, "root user does not have root role";
    /// The user already exists.
    USER_EXISTS = FailedPrecondition, "user name already exists";
    /// The user does not exist.
    USER_NOT_FOUND = FailedPrecondition, "user name not found";
    /// A new role has an empty name.
    ROLE_EMPTY = InvalidArgument, "role name is empty";
    /// The role already exists.
    ROLE_EXISTS = FailedPrecondition as RoleExists, "role name already exists";
    /// The role does not exist.
    ROLE_NOT_FOUND = FailedPrecondition, "role name not found";
    /// The user does not have the given role.
    ROLE_NOT_GRANTED = FailedPrecondition, "role is not granted to the user";
    /// The role does not have the given permission.
    PERMISSION_NOT_GRANTED = FailedPrecondition, "permission is not granted to the role";
    /// The request does not specify a permission.
    PERMISSION_NOT_GIVEN = InvalidArgument, "permission not given";
    /// The range is invalid, or the change would leave no administrator.
    INVALID_AUTH_MANAGEMENT = InvalidArgument, "invalid auth management";
    /// The size limit for users and roles has been reached. Not in etcd.
    TOO_MANY_USERS = ResourceExhausted, "too many users, roles or permissions, or a name is too long";
    /// Logins are being throttled because of password guessing or too many concurrent logins. Not
    /// in etcd.
    TOO_MANY_LOGINS = ResourceExhausted as TooManyLogins, "too many logins, try again later";
    /// The downgrade version is malformed.
    DOWNGRADE_VERSION_FORMAT = InvalidArgument, "wrong downgrade target version format";
    /// The downgrade target is not the previous minor version.
    DOWNGRADE_TARGET = InvalidArgument, "invalid downgrade target version";
    /// There is no downgrade to cancel.
    NO_DOWNGRADE = FailedPrecondition, "no inflight downgrade job";
    /// The cluster does not support the operation.
    NOT_CAPABLE = FailedPrecondition, "not capable";
    /// The requested action is unknown.
    UNKNOWN_METHOD = Unknown, "unknown method";
    /// This server has stopped or is stopping.
    STOPPED = Unavailable, "server stopped";
    /// The members' data is inconsistent or damaged.
    CORRUPT = DataLoss, "corrupt cluster";
    /// The response type does not match the request, which is a server bug.
    WRONG_RESPONSE = Internal, "response does not match the request";
}

// Errors related to storage, rebuilds, consistency levels and closed clusters. None of these exist
// in etcd.
statuses! {
    OWN, "trimaran: ";
    /// A large value is damaged in every copy that this member can reach
    /// (docs/recover/damaged-disk.md).
    VALUE_UNREADABLE = Unavailable as ValueUnreadable,
        "a value cannot be read from a replica's disk or from its peers; see `trimaran doctor`";
    /// The replica was removed from this member while a read was waiting for the disk.
    MOVED = Unavailable as Declined, "not done: the shard has moved off this member; try again";
    /// The keyspace is being rebuilt. The request had no effect, and will succeed once the new
    /// shards are ready.
    REBUILDING = Unavailable as Declined,
        "not done: the keyspace is being copied into new shards; try again";
    /// Writes with a lease are delayed after a restore or recovery. The request had no effect.
    LOCKS_DELAYED = Unavailable as Declined,
        "not done: the keyspace was restored, and keys cannot be attached to leases until \
         earlier leases have expired; see `trimaran keyspace list`";
    /// An uploaded page cannot be imported.
    INVALID_ITEM = InvalidArgument, "the uploaded data is not valid";
    /// None of the read's consistency levels could be satisfied in time.
    CONSISTENCY_NOT_MET = Unavailable as ConsistencyNotMet,
        "consistency not met: this member could not confirm in time that its data is recent \
         enough; try another member, a longer time limit or a weaker level";
    /// The read request conflicts with its consistency metadata.
    CONSISTENCY_CONFLICT = InvalidArgument,
        "the read is marked serializable, but its consistency metadata requires a linearizable read";
    /// See [`Forbidden::Closed`].
    CLOSED = PermissionDenied as Closed,
        "the cluster is closed to unauthenticated administration. Run this command on a \
         member's machine, as root or as the user that runs the member, with --endpoints \
         unix://DATA_DIR/member/trimaran.sock; or enable authentication from there";
    /// The cluster cannot be opened.
    CLOSED_BY_MEMBER = FailedPrecondition,
        "cannot open the cluster because a member's configuration closes it or is unknown. \
         First restart every member that serves the ZooKeeper API or has Consul ACL or client \
         certificate settings with --open or TRIMARAN_OPEN=true, and start or remove any \
         members that are down";
    /// The session token belongs to a different keyspace.
    SESSION_OF_OTHER_KEYSPACE = InvalidArgument,
        "the session token belongs to another keyspace; start a new session";
    /// The session token belongs to a different cluster, such as the one that this cluster's backup
    /// was taken from.
    SESSION_OF_OTHER_CLUSTER = InvalidArgument as SessionObsolete,
        "the session token belongs to another cluster; start a new session";
    /// The session token refers to a log position that was never committed.
    SESSION_FROM_FUTURE = InvalidArgument as SessionObsolete,
        "the session token names writes that this cluster does not have; start a new session";
}

// Login, lock and election errors, for which etcd omits its usual prefix.
statuses! {
    BARE, "";
    /// The user has no password and must authenticate with a certificate.
    NO_PASSWORD_USER = Unknown as LoginFailed,
        "auth: authentication failed, password was given for no password user";
    /// The password is too long. The message comes from the bcrypt library used by etcd.
    PASSWORD_TOO_LONG = Unknown, "bcrypt: password length exceeds 72 bytes";
    /// The caller lost its position in the lock queue.
    LOCK_LOST = Unknown, "mutex: session is expired";
    /// The caller lost its position in the election queue. etcd reports success in this case.
    CAMPAIGN_LOST = Unknown, "election: session is expired";
    /// The election has no leader.
    NO_ELECTION_LEADER = Unknown, "election: no leader";
    /// The caller is not the election's current leader.
    NOT_ELECTED = Unknown, "election: not leader";
    /// The request has no leader key.
    LEADER_MISSING = Unknown, "\"leader\" field must be provided";
    /// The caller cancelled the call.
    CALLER_GONE = Canceled, "context canceled";
}

/// The cancel reason for a duplicate watch ID. etcd sends cancel reasons inside a response, without
/// its usual prefix.
pub const WATCH_DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";

/// The cancel reason for a watch on an empty range.
pub const WATCH_EMPTY_RANGE: &str = "mvcc: watcher range is empty";

impl From<ConsistencyError> for Status {
    fn from(why: ConsistencyError) -> Self {
        Self::new(Code::InvalidArgument, format!("trimaran: {why}"))
    }
}

impl Status {
    /// Creates an error whose cause is derived from its code.
    pub fn new(code: Code, text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, cause: Cause::of_code(code as i32), text: text.into() }
    }
}

/// The message includes the shards involved and a suggested fix, because clients display nothing
/// but the message.
impl From<SeveralShards> for Status {
    fn from(shards: SeveralShards) -> Self {
        let hint = match shards {
            SeveralShards::Keys { .. } => {
                "send a separate request to each shard, or keep related keys in one shard with \
                 `trimaran keyspace create --partition`"
            }
            SeveralShards::Range(_) => {
                "narrow the range to one partition, or access each shard separately with \
                 `trimaran del --each-shard`, `trimaran watch --each-shard` or the \
                 trimaran-group metadata"
            }
            SeveralShards::Keyspace(_) => {
                "use a keyspace with a single shard for this request; shards compact their \
                 history automatically, and `trimaran shard list` shows their state"
            }
        };
        Self::of_shards(shards, hint)
    }
}

impl Status {
    /// Creates the error for a request that spans several shards. Not in etcd.
    pub(crate) fn of_shards(shards: SeveralShards, hint: &str) -> Self {
        let named = match shards {
            SeveralShards::Keys { count, lowest } => {
                let lowest = lowest.iter().take(count.into()).map(ToString::to_string);
                let mut all: Vec<String> = lowest.collect();
                let last = match usize::from(count) - all.len() {
                    0 => all.pop().unwrap_or_default(),
                    more => format!("{more} more"),
                };
                format!("{} and {last}", all.join(", "))
            }
            SeveralShards::Range(count) | SeveralShards::Keyspace(count) => {
                format!("0 to {}", count.saturating_sub(1))
            }
        };
        let text = format!(
            "etcdserver: keys are in several shards of this keyspace (shards {named}), and \
             operations are not ordered across shards: {hint}"
        );
        Self { code: Code::FailedPrecondition, cause: Cause::SeveralShards, text: text.into() }
    }
}

impl From<KvError> for Status {
    fn from(error: KvError) -> Self {
        match error {
            KvError::EmptyKey => Self::EMPTY_KEY,
            KvError::KeyNotFound => Self::KEY_NOT_FOUND,
            KvError::LeaseNotFound => Self::LEASE_NOT_FOUND,
            KvError::TooManyOps => Self::TOO_MANY_OPS,
            KvError::TxnTooExpensive => Self::TXN_TOO_EXPENSIVE,
            KvError::RangeTooLarge => Self::RANGE_TOO_LARGE,
            KvError::DuplicateKey => Self::DUPLICATE_KEY,
            KvError::Compacted { .. } => Self::COMPACTED,
            KvError::FutureRevision => Self::FUTURE_REVISION,
            KvError::LeaseExists => Self::LEASE_EXISTS,
            KvError::LeaseTtlTooLarge => Self::LEASE_TTL_TOO_LARGE,
            KvError::NoSpace => Self::NO_SPACE,
            KvError::Corrupt => Self::CORRUPT,
        }
    }
}

/// Clients never retry a write automatically after any of these errors, which leaves it to the
/// application to handle an unknown outcome.
impl From<RequestError> for Status {
    fn from(why: RequestError) -> Self {
        match why {
            RequestError::Bad(why) => match why {
                BadRequest::SequenceOld => Self::SEQUENCE_OLD,
                BadRequest::SequenceGap => Self::SEQUENCE_GAP,
                BadRequest::SessionFromFuture => Self::SESSION_FROM_FUTURE,
                BadRequest::TooLarge => Self::TOO_LARGE,
                BadRequest::NoSuchKeyspace => Self::KEYSPACE_NOT_FOUND,
                BadRequest::NoSuchShard => Self::SHARD_NOT_FOUND,
                BadRequest::ShardChosen => Self::SHARD_CHOSEN,
                BadRequest::SessionIdChosen => Self::LEASE_ID,
                BadRequest::BadTransferee => Self::BAD_TRANSFEREE,
                BadRequest::NeedsUpgrade => Self::NEEDS_UPGRADE,
                BadRequest::InvalidItem => Self::INVALID_ITEM,
            },
            RequestError::SeveralShards(shards) => shards.into(),
            RequestError::Forbidden(why) => match why {
                Forbidden::Unauthenticated => Self::USER_EMPTY,
                Forbidden::Denied => Self::PERMISSION_DENIED,
                Forbidden::TokenInvalid => Self::INVALID_TOKEN,
                Forbidden::Closed => Self::CLOSED,
            },
            RequestError::Unavailable(why) => match why {
                Unavailable::NoLeader => Self::NO_LEADER,
                Unavailable::TooManyRequests => Self::TOO_MANY_REQUESTS,
                Unavailable::NoSpace => Self::NO_SPACE,
                Unavailable::Elsewhere => Self::ELSEWHERE,
                Unavailable::NotLeader => Self::NOT_LEADER,
                Unavailable::AtRisk => Self::UNHEALTHY,
                Unavailable::LearnerBehind => Self::LEARNER_BEHIND,
                Unavailable::RightsChanged => Self::AUTH_OLD_REVISION,
                Unavailable::RightsUnconfirmed => Self::RIGHTS_UNCONFIRMED,
                Unavailable::ConsistencyNotMet => Self::CONSISTENCY_NOT_MET,
                Unavailable::ValueUnreadable => Self::VALUE_UNREADABLE,
                Unavailable::Moved => Self::MOVED,
                Unavailable::Rebuilding => Self::REBUILDING,
                Unavailable::LocksDelayed => Self::LOCKS_DELAYED,
            },
            RequestError::Unknown(why) => match why {
                UnknownOutcome::LeaderChanged => {
                    mutant!(UnknownOutcomeReportedAsFailure, Self::LEADER_CHANGED, Self::NO_LEADER)
                }
                UnknownOutcome::TimedOut => Self::TIMED_OUT,
                UnknownOutcome::OutcomeLost => Self::OUTCOME_LOST,
                UnknownOutcome::Stopped => Self::STOPPED,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Revision;

    fn seen(status: impl Into<Status>) -> (u8, String) {
        let status = status.into();
        (status.code as u8, status.text.into_owned())
    }

    /// Proxies and members running release 0.1 send the same messages without a cause.
    #[test]
    fn message_table_matches_the_cause_of_every_error() {
        let made = [SeveralShards::Range(2).into(), crate::etcd::lease::elsewhere("other")];
        for status in ETCD.iter().chain(OWN).chain(BARE).chain(&made) {
            // Without a prefix, only the trailer distinguishes an error from a broken connection.
            let is_ambiguous = BARE.contains(status) && status.cause == Cause::Failed;
            let expected = if is_ambiguous { Cause::Transport } else { status.cause };
            assert_eq!(Cause::read(None, status.code as i32, &status.text), expected, "{status:?}");
        }
    }

    #[test]
    fn unknown_outcomes_map_to_causes_with_unknown_effect() {
        let unknown = RequestError::all().filter(|why| matches!(why, RequestError::Unknown(_)));
        // An old sequence number means that the write was applied, so it must not look rejected.
        for why in unknown.chain([BadRequest::SequenceOld.into()]) {
            assert_eq!(Status::from(why).cause.effect(), proto::cause::CallEffect::Unknown);
        }
    }

    #[test]
    fn kv_errors_map_to_etcd_codes_and_messages() {
        let oldest = Revision(5);
        let table = [
            (KvError::EmptyKey, 3, "etcdserver: key is not provided"),
            (KvError::KeyNotFound, 3, "etcdserver: key not found"),
            (KvError::LeaseNotFound, 5, "etcdserver: requested lease not found"),
            (KvError::TooManyOps, 3, "etcdserver: too many operations in txn request"),
            (KvError::DuplicateKey, 3, "etcdserver: duplicate key given in txn request"),
            (
                KvError::Compacted { oldest },
                11,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (
                KvError::FutureRevision,
                11,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            (KvError::LeaseExists, 9, "etcdserver: lease already exists"),
            (KvError::LeaseTtlTooLarge, 11, "etcdserver: too large lease TTL"),
            (KvError::NoSpace, 8, "etcdserver: mvcc: database space exceeded"),
            (KvError::Corrupt, 15, "etcdserver: corrupt cluster"),
        ];
        for (error, code, text) in table {
            assert_eq!(seen(error), (code, text.into()));
        }
    }

    #[test]
    fn request_errors_map_to_etcd_codes_and_messages() {
        let table = [
            (RequestError::Unavailable(Unavailable::NoLeader), 14, "etcdserver: no leader"),
            (
                RequestError::Unknown(UnknownOutcome::LeaderChanged),
                14,
                "etcdserver: leader changed",
            ),
            (RequestError::Unknown(UnknownOutcome::TimedOut), 14, "etcdserver: request timed out"),
            (
                RequestError::Unknown(UnknownOutcome::OutcomeLost),
                14,
                "etcdserver: request timed out, possibly due to connection lost",
            ),
            (
                RequestError::Unavailable(Unavailable::TooManyRequests),
                8,
                "etcdserver: too many requests",
            ),
            (RequestError::Bad(BadRequest::TooLarge), 3, "etcdserver: request is too large"),
            (RequestError::Unknown(UnknownOutcome::Stopped), 14, "etcdserver: server stopped"),
            (
                RequestError::Bad(BadRequest::SessionIdChosen),
                3,
                "etcdserver: this keyspace assigns lease IDs automatically: request ID 0 instead",
            ),
            (
                RequestError::Unavailable(Unavailable::Elsewhere),
                14,
                "etcdserver: no member that holds the shard is reachable",
            ),
            (
                RequestError::Bad(BadRequest::NoSuchKeyspace),
                5,
                "etcdserver: requested keyspace not found",
            ),
            (
                RequestError::Unavailable(Unavailable::NoSpace),
                8,
                "etcdserver: mvcc: database space exceeded",
            ),
            (RequestError::Unavailable(Unavailable::NotLeader), 9, "etcdserver: not leader"),
            (RequestError::Bad(BadRequest::BadTransferee), 9, "etcdserver: bad leader transferee"),
            (RequestError::Unavailable(Unavailable::AtRisk), 14, "etcdserver: unhealthy cluster"),
            (
                RequestError::Unavailable(Unavailable::LearnerBehind),
                9,
                "etcdserver: can only promote a learner member which is in sync with leader",
            ),
        ];
        for (error, code, text) in table {
            assert_eq!(seen(error), (code, text.into()));
        }
    }

    #[test]
    fn cross_shard_error_names_the_shards_and_a_workaround() {
        let keys = |count| SeveralShards::Keys { count, lowest: [1, 3, 7, 9] };
        for (shards, named, hint) in [
            (keys(2), "(shards 1 and 3)", "--partition"),
            (keys(4), "(shards 1, 3, 7 and 9)", "--partition"),
            (keys(6), "(shards 1, 3, 7, 9 and 2 more)", "--partition"),
            (SeveralShards::Range(12), "(shards 0 to 11)", "--each-shard"),
            (SeveralShards::Keyspace(2), "(shards 0 to 1)", "a keyspace with a single shard"),
        ] {
            let (code, text) = seen(RequestError::from(shards));
            assert!(code == 9 && text.contains(named) && text.contains(hint), "{text}");
        }
    }

    #[test]
    fn validation_errors_map_to_etcd_codes_and_messages() {
        let table = [
            (Status::VALUE_PROVIDED, 3, "etcdserver: value is provided"),
            (Status::LEASE_PROVIDED, 3, "etcdserver: lease is provided"),
            (Status::INVALID_SORT, 3, "etcdserver: invalid sort option"),
            (Status::DOWNGRADE_TARGET, 3, "etcdserver: invalid downgrade target version"),
            (
                Status::DOWNGRADE_VERSION_FORMAT,
                3,
                "etcdserver: wrong downgrade target version format",
            ),
            (Status::NO_DOWNGRADE, 9, "etcdserver: no inflight downgrade job"),
            (Status::NOT_CAPABLE, 9, "etcdserver: not capable"),
            (Status::UNKNOWN_METHOD, 2, "etcdserver: unknown method"),
        ];
        for (status, code, text) in table {
            assert_eq!(seen(status), (code, text.into()));
        }
    }
}
