//! Every error of the etcd API: its gRPC code, its exact text and its cause.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::consistency::ConsistencyError;
use base::mutant;
use etcd::KvError;
use model::{BadRequest, Forbidden, RequestError, SeveralShards, Unavailable, UnknownOutcome};
use proto::cause::Cause;

/// The codes of gRPC, by their numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names are those of gRPC")]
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

/// An error as the client sees it. etcd clients identify errors by their text, so spelling and case are part of the
/// interface.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The kind, for gRPC.
    pub code: Code,
    /// The reason, for Trimaran's own clients and for the audit log.
    pub cause: Cause,
    /// The text, for etcd's clients and for people.
    pub text: Cow<'static, str>,
}

/// Defines errors whose texts share a prefix. The cause of each follows from its code, unless `as` names one.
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
    /// A key must exist and does not; also an operation that names nothing to do.
    KEY_NOT_FOUND = InvalidArgument, "key not found";
    /// A put sets `ignore_value` and has a value.
    VALUE_PROVIDED = InvalidArgument, "value is provided";
    /// A put sets `ignore_lease` and has a lease.
    LEASE_PROVIDED = InvalidArgument, "lease is provided";
    /// A transaction is too large or too deep.
    TOO_MANY_OPS = InvalidArgument as TooManyOperations, "too many operations in txn request";
    /// A transaction would read or copy more than a replica may spend on one entry. Not in etcd.
    TXN_TOO_COSTLY = InvalidArgument, "txn request reads too much data, split it into smaller ones";
    /// A range that cannot be streamed has more than 512 MiB of large values. Not in etcd.
    RANGE_TOO_LARGE = InvalidArgument, "range request reads too much data at once, use a limit or a smaller range";
    /// One branch writes a key twice, or writes one that it also deletes.
    DUPLICATE_KEY = InvalidArgument, "duplicate key given in txn request";
    /// A sort order or target that does not exist.
    INVALID_SORT = InvalidArgument, "invalid sort option";
    /// The request is larger than a log entry may be.
    TOO_LARGE = InvalidArgument, "request is too large";
    /// An unknown comparison. etcd treats it as true, but an unknown condition must not let a write through.
    INVALID_COMPARE = InvalidArgument, "invalid comparison in txn request";
    /// The revision is no longer kept.
    COMPACTED = OutOfRange, "mvcc: required revision has been compacted";
    /// The revision does not exist yet.
    FUTURE_REVISION = OutOfRange, "mvcc: required revision is a future revision";
    /// The lease does not exist.
    LEASE_NOT_FOUND = NotFound as LeaseNotFound, "requested lease not found";
    /// The lease exists already.
    LEASE_EXISTS = FailedPrecondition, "lease already exists";
    /// The TTL exceeds the maximum.
    LEASE_TTL_TOO_LARGE = OutOfRange, "too large lease TTL";
    /// The space is used up and the command would take more.
    NO_SPACE = ResourceExhausted, "mvcc: database space exceeded";
    /// The command was already applied and its response is no longer cached. etcd lacks this error and the next.
    SEQUENCE_OLD = FailedPrecondition, "sequence number is old";
    /// An earlier sequence number is missing, or the client was evicted.
    SEQUENCE_GAP = FailedPrecondition as SequenceGap, "sequence number has a gap";
    /// The sequence number in the metadata is malformed. Not in etcd.
    BAD_NUMBER = InvalidArgument, "trimaran-number is not CLIENT.SEQUENCE";
    /// The keyspace does not exist. Not in etcd.
    KEYSPACE_NOT_FOUND = NotFound as KeyspaceNotFound, "requested keyspace not found";
    /// A call names a keyspace at the listener of another one. Not in etcd.
    OTHER_KEYSPACE = InvalidArgument,
        "this port serves one keyspace, and the call names another one: name none, or connect to a \
         port of --listen-client-urls";
    /// The group in the metadata is malformed, or no shard of the keyspace. Not in etcd.
    SHARD_NOT_FOUND = NotFound as ShardNotFound,
        "trimaran-group is no shard of this keyspace, which may have new shards: read their list and the keys again";
    /// A call that may create keys names a shard. Not in etcd.
    SHARD_CHOSEN = InvalidArgument, "a put goes to the shard of its key, send it without trimaran-group";
    /// A snapshot in etcd's format of a keyspace with several shards, or one in our format at a keyspace's port. Not in etcd.
    SNAPSHOT_OF_SHARDS = FailedPrecondition,
        "this port gives only a snapshot of one shard in etcd's format: run `trimaran \
         snapshot save` at a port of --listen-client-urls";
    /// The request uses the placeholder revision of a multi-shard response. Not in etcd.
    REVISION_OF_SEVERAL = InvalidArgument,
        "this revision comes from a response of several shards, which share no revision: use \
         the revision of a response about this key alone";
    /// The client chose a lease id in a keyspace of several shards. Not in etcd.
    LEASE_ID = InvalidArgument, "this keyspace assigns lease IDs itself, request ID 0";
    /// No member that holds the shard has answered in time.
    ELSEWHERE = Unavailable, "no member that holds the shard is reachable";
    /// Too many requests are in flight. (etcd's server sends this text as `Unknown`; its clients expect this code.)
    TOO_MANY_REQUESTS = ResourceExhausted as TooManyRequests, "too many requests";
    /// No leader is known.
    NO_LEADER = Unavailable as NoLeader, "no leader";
    /// Not in etcd. etcd's Go client abandons a watch on "no leader", but resumes it after this error.
    RIGHTS_UNCONFIRMED = Unavailable as Declined, "member cannot confirm permissions";
    /// Not in etcd. Too many events wait for the client of a stream. Clients resume their watches after this error.
    WATCH_OVERFLOW = Unavailable, "watch stream is too slow for its events";
    /// Leadership moved while the request was under way.
    LEADER_CHANGED = Unavailable, "leader changed";
    /// No decision came in time.
    TIMED_OUT = Unavailable, "request timed out";
    /// The answer was lost on its way between members.
    OUTCOME_LOST = Unavailable, "request timed out, possibly due to connection lost";
    /// Only the leader can do that, and this member is not the leader.
    NOT_LEADER = FailedPrecondition, "not leader";
    /// Leadership cannot go to that member.
    BAD_TRANSFEREE = FailedPrecondition, "bad leader transferee";
    /// The member's URLs are missing or invalid.
    MEMBER_URLS = InvalidArgument, "given member URLs are invalid";
    /// There is no such member.
    MEMBER_NOT_FOUND = NotFound, "member not found";
    /// A current or former member has this id.
    MEMBER_ID_TAKEN = FailedPrecondition, "member ID already exist";
    /// Another member has these peer URLs.
    PEER_URLS_TAKEN = FailedPrecondition, "Peer URLs already exists";
    /// The member is already a voter.
    NOT_LEARNER = FailedPrecondition, "can only promote a learner member";
    /// The learner has not caught up.
    LEARNER_BEHIND =
        FailedPrecondition, "can only promote a learner member which is in sync with leader";
    /// The learner limit is reached.
    TOO_MANY_LEARNERS = FailedPrecondition, "too many learner members in cluster";
    /// The member limit is reached. Not in etcd.
    TOO_MANY_MEMBERS = FailedPrecondition, "too many members in cluster";
    /// No voter would remain, or too few members have started for one more.
    LAST_VOTER =
        FailedPrecondition, "re-configuration failed due to not enough started members";
    /// A shard would lose its last replica. Not in etcd.
    LAST_COPY = FailedPrecondition, "this member holds the only replica of a shard";
    /// The member's shards must move before it is removed. etcd lacks this error and the next three.
    HOLDS_SHARDS = FailedPrecondition as ChangeUnderWay,
        "member still holds shards, which are moving to other members: retry to remove it when they have moved";
    /// Too few members would remain for all replicas.
    TOO_FEW_HOLDERS = FailedPrecondition,
        "too few members would remain for all replicas of the shards: add a member first, or \
         lower the number of replicas";
    /// Draining of the member was cancelled.
    REMOVAL_CALLED_OFF = FailedPrecondition, "the drain or removal was cancelled: member may hold shards again";
    /// A shard has no quorum without the unreachable member.
    NO_MAJORITY = FailedPrecondition,
        "member is unreachable, and a shard has no majority without it: restart it";
    /// Some group has not committed a change of the members yet, or the one before it. Not in etcd.
    CHANGE_UNDER_WAY = FailedPrecondition as ChangeUnderWay,
        "the change of members is under way: stop no member yet, and repeat the call until it succeeds";
    /// The cluster version cannot rise yet.
    NOT_UPGRADED = FailedPrecondition, "not every member supports this cluster version";
    /// The list of servers has another version than its change expects.
    LIST_CHANGED = FailedPrecondition, "the list of servers has changed";
    /// An earlier change of the list of servers is not complete.
    LIST_CHANGING = FailedPrecondition, "an earlier change of the list of servers is not complete";
    /// The new list of servers would have no quorum.
    LIST_WITHOUT_QUORUM = FailedPrecondition, "most participants of the new list of servers are not up";
    /// A change of peer URLs would leave no quorum.
    URLS_WITHOUT_QUORUM = FailedPrecondition,
        "most voters would not answer at their peer URLs; let the member listen at the new ones first, and start or \
         correct the others (--strict-reconfig-check=false skips this check)";
    /// A later version than the cluster's has introduced the request.
    NEEDS_UPGRADE = FailedPrecondition,
        "this request needs a higher cluster version: see `trimaran upgrade status`";
    /// Too few of the remaining members are reachable.
    UNHEALTHY = Unavailable as Rejected, "unhealthy cluster";
    /// Authentication is enabled, and the caller is not authenticated; or a new user has no name.
    USER_EMPTY = InvalidArgument as NoUser, "user name is empty";
    /// The caller lacks the permission.
    PERMISSION_DENIED = PermissionDenied, "permission denied";
    /// The auth token is invalid or expired.
    INVALID_TOKEN = Unauthenticated, "invalid auth token";
    /// A permission was revoked after the request was authorized. The caller should retry.
    AUTH_OLD_REVISION = InvalidArgument as RightsChanged, "revision of auth store is old";
    /// There is no such user, or it has another password.
    AUTH_FAILED = InvalidArgument as LoginFailed, "authentication failed, invalid user ID or password";
    /// A password hash that a client supplies cannot be used. Not in etcd.
    BAD_PASSWORD_HASH = InvalidArgument, "hashedPassword is not the base 64 of a bcrypt hash with a cost from 4 to 14";
    /// Login is impossible while authentication is disabled.
    AUTH_NOT_ENABLED = FailedPrecondition as AuthDisabled, "authentication is not enabled";
    /// Authentication requires the user `root`.
    ROOT_USER_MISSING = FailedPrecondition, "root user does not exist";
    /// The user `root` lacks the role `root`.
    ROOT_ROLE_MISSING = FailedPrecondition as RootRoleMissing, "root user does not have root role";
    /// The user already exists.
    USER_EXISTS = FailedPrecondition, "user name already exists";
    /// There is no such user.
    USER_NOT_FOUND = FailedPrecondition, "user name not found";
    /// A new role has no name.
    ROLE_EMPTY = InvalidArgument, "role name is empty";
    /// The role already exists.
    ROLE_EXISTS = FailedPrecondition as RoleExists, "role name already exists";
    /// There is no such role.
    ROLE_NOT_FOUND = FailedPrecondition, "role name not found";
    /// The user does not have that role.
    ROLE_NOT_GRANTED = FailedPrecondition, "role is not granted to the user";
    /// The role does not permit that.
    PERMISSION_NOT_GRANTED = FailedPrecondition, "permission is not granted to the role";
    /// A call for a permission names none.
    PERMISSION_NOT_GIVEN = InvalidArgument, "permission not given";
    /// The range is invalid, or the change would leave no administrator.
    INVALID_AUTH_MANAGEMENT = InvalidArgument, "invalid auth management";
    /// The size limit for users and roles is reached. Not in etcd.
    TOO_MANY_USERS = ResourceExhausted, "too many users, roles or permissions, or a name is too long";
    /// Logins are throttled, after password guessing or many concurrent logins. Not in etcd.
    TOO_MANY_LOGINS = ResourceExhausted as TooManyLogins, "too many logins, try again later";
    /// The downgrade version is malformed.
    DOWNGRADE_VERSION_FORMAT = InvalidArgument, "wrong downgrade target version format";
    /// A downgrade names a version that is not one minor below.
    DOWNGRADE_TARGET = InvalidArgument, "invalid downgrade target version";
    /// There is no downgrade to cancel.
    NO_DOWNGRADE = FailedPrecondition, "no inflight downgrade job";
    /// The cluster cannot do that.
    NOT_CAPABLE = FailedPrecondition, "not capable";
    /// An action that does not exist.
    UNKNOWN_METHOD = Unknown, "unknown method";
    /// This server has stopped or is stopping.
    STOPPED = Unavailable, "server stopped";
    /// The members do not agree, or the data is damaged.
    CORRUPT = DataLoss, "corrupt cluster";
    /// The response type does not match the request, which is a server bug.
    WRONG_RESPONSE = Internal, "response does not match the request";
}

// Errors of storage, rebuilds, consistency levels and closed clusters, which etcd does not have.
statuses! {
    OWN, "trimaran: ";
    /// A large value is damaged in every copy that this member can reach (docs/guides/damage.md).
    VALUE_UNREADABLE = Unavailable as ValueUnreadable,
        "a value cannot be read from a replica's disk or from its peers; see `trimaran doctor`";
    /// A read has lost its replica while it waited for the disk.
    MOVED = Unavailable as Declined, "not done: the shard has left this member; try again";
    /// The request had no effect, and will succeed when the keyspace has its new shards.
    REBUILDING = Unavailable as Declined,
        "not done: the keyspace is being copied into new shards; try again";
    /// The same for a write with a lease, after a restore or a recovery.
    LOCKS_DELAYED = Unavailable as Declined,
        "not done: the keyspace was restored, and attaches no key to a lease until earlier leases have run out; see `trimaran keyspace list`";
    /// An uploaded page cannot be imported.
    INVALID_ITEM = InvalidArgument, "the uploaded data is not valid";
    /// No level of the read could be met in time.
    CONSISTENCY_NOT_MET = Unavailable as ConsistencyNotMet,
        "consistency not met: this member cannot prove in time that its data is recent enough; \
         try another member, a longer limit or a weaker level";
    /// The message and the metadata of a read contradict each other.
    CONSISTENCY_CONFLICT = InvalidArgument,
        "the read is marked serializable, but its consistency metadata accepts only linearizable";
    /// See [`Forbidden::Closed`].
    CLOSED = PermissionDenied as Closed,
        "the cluster is closed. Run this on a member's machine, as the user that runs the member or as root, \
         with --endpoints unix://DATA_DIR/member/trimaran.sock; or enable authentication there";
    /// The cluster cannot be opened.
    CLOSED_BY_MEMBER = FailedPrecondition,
        "the configuration of a member closes the cluster, or is not known. First restart with --open or TRIMARAN_OPEN=true \
         each member that serves ZooKeeper's API or has Consul's settings for ACLs or client certificates, and start or remove those that are down";
    /// A session token is of another keyspace.
    SESSION_OF_OTHER_KEYSPACE = InvalidArgument,
        "the session token belongs to another keyspace; begin a new session";
    /// A session token is of another cluster, such as the one from whose backup this one was restored.
    SESSION_OF_OTHER_CLUSTER = InvalidArgument as SessionObsolete,
        "the session token belongs to another cluster; begin a new session";
    /// A session token names a position that was never committed.
    SESSION_FROM_FUTURE = InvalidArgument as SessionObsolete,
        "the session token names writes that this cluster does not have; begin a new session";
}

// Errors of logins, locks and elections, which lack the usual prefix in etcd.
statuses! {
    BARE, "";
    /// The user must authenticate with a certificate. etcd omits its usual prefix here.
    NO_PASSWORD_USER = Unknown as LoginFailed,
        "auth: authentication failed, password was given for no password user";
    /// The text comes from etcd's bcrypt library.
    PASSWORD_TOO_LONG = Unknown, "bcrypt: password length exceeds 72 bytes";
    /// The caller lost its position in the lock queue.
    LOCK_LOST = Unknown, "mutex: session is expired";
    /// The caller lost its position in the election queue. etcd reports success in this case.
    CAMPAIGN_LOST = Unknown, "election: session is expired";
    /// The election has no leader.
    NOBODY_ELECTED = Unknown, "election: no leader";
    /// The caller does not lead, or not any more.
    NOT_ELECTED = Unknown, "election: not leader";
    /// The request has no leader key.
    LEADER_MISSING = Unknown, "\"leader\" field must be provided";
    /// The caller cancelled the call.
    CALLER_GONE = Canceled, "context canceled";
}

/// The cancel reason for a duplicate watch id. etcd sends this one and the next inside a response, without its usual
/// prefix.
pub const WATCH_DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";

/// The cancel reason for a watch on an empty range.
pub const WATCH_EMPTY_RANGE: &str = "mvcc: watcher range is empty";

impl From<ConsistencyError> for Status {
    fn from(why: ConsistencyError) -> Self {
        Self::new(Code::InvalidArgument, format!("trimaran: {why}"))
    }
}

impl Status {
    /// An error whose cause follows from its code.
    pub fn new(code: Code, text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, cause: Cause::of_code(code as i32), text: text.into() }
    }
}

/// The shards and the way out are in the text, because clients show nothing else of an error.
impl From<SeveralShards> for Status {
    fn from(shards: SeveralShards) -> Self {
        let way_out = match shards {
            SeveralShards::Keys { .. } => {
                "send one request for each shard, or keep related keys in one shard with `trimaran \
                 keyspace create --partition`"
            }
            SeveralShards::Range(_) => {
                "narrow the range to one partition, or ask each shard by itself with `trimaran del \
                 --each-shard`, `trimaran watch --each-shard` or the metadata trimaran-group"
            }
            SeveralShards::Keyspace(_) => {
                "use a keyspace of one shard for this call; shards compact their history by \
                 themselves, and `trimaran shard list` shows their state"
            }
        };
        Self::of_shards(shards, way_out)
    }
}

impl Status {
    /// The refusal of a call that needs one order of these shards. Not in etcd.
    pub(crate) fn of_shards(shards: SeveralShards, way_out: &str) -> Self {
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
            "etcdserver: keys are in several shards of this keyspace (shards {named}), which have no \
             common order: {way_out}"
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
            KvError::TxnTooCostly => Self::TXN_TOO_COSTLY,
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

/// Clients do not retry a write automatically on any of these texts, so the caller decides how to handle an unknown
/// outcome.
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

    /// A proxy or member of release 0.1 sends the same texts without a cause.
    #[test]
    fn the_table_of_texts_agrees_with_the_cause_of_every_error() {
        let made = [SeveralShards::Range(2).into(), crate::etcd::lease::elsewhere("other")];
        for status in ETCD.iter().chain(OWN).chain(BARE).chain(&made) {
            // Without a prefix, only the trailer tells an error from a broken connection.
            let is_ambiguous = BARE.contains(status) && status.cause == Cause::Failed;
            let expected = if is_ambiguous { Cause::Transport } else { status.cause };
            assert_eq!(Cause::read(None, status.code as i32, &status.text), expected, "{status:?}");
        }
    }

    #[test]
    fn no_unknown_outcome_has_a_cause_that_denies_its_effect() {
        for why in RequestError::all().filter(|why| matches!(why, RequestError::Unknown(_))) {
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
                "etcdserver: this keyspace assigns lease IDs itself, request ID 0",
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
        for (shards, named, way_out) in [
            (keys(2), "(shards 1 and 3)", "--partition"),
            (keys(4), "(shards 1, 3, 7 and 9)", "--partition"),
            (keys(6), "(shards 1, 3, 7, 9 and 2 more)", "--partition"),
            (SeveralShards::Range(12), "(shards 0 to 11)", "--each-shard"),
            (SeveralShards::Keyspace(2), "(shards 0 to 1)", "a keyspace of one shard"),
        ] {
            let (code, text) = seen(RequestError::from(shards));
            assert!(code == 9 && text.contains(named) && text.contains(way_out), "{text}");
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
