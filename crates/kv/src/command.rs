//! The commands, queries, replies and errors of the key-value model, independent of the client API.

/// Replies reuse the stored types.
pub use crate::lease_time::{Lease, LeaseTime};
pub use crate::pair::KeyValue;
use crate::pair::Pair;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::{KeyspaceId, Revision};
use bytes::Bytes;

/// A range of keys: `start <= key < end` in unsigned byte order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum KeyRange {
    /// A single key.
    One(Bytes),
    /// From `start` on, below `end`; `end <= start` is empty.
    Span {
        /// The first key.
        start: Bytes,
        /// The exclusive upper bound.
        end: Bytes,
    },
    /// Every key from this one on.
    From(Bytes),
}

/// The sort order of a range reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sort {
    /// The field to sort by.
    pub target: SortTarget,
    /// Largest first.
    pub descending: bool,
}

/// The field by which a range is sorted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum SortTarget {
    Key = 0,
    Version = 1,
    Create = 2,
    Modified = 3,
    Value = 4,
}

/// A read of a range at one revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RangeQuery {
    /// The keys to read.
    pub range: KeyRange,
    /// At which revision; `None` is the newest. (The API maps etcd's rules for
    /// zero and negative numbers; inside a transaction a negative one arrives
    /// as `Some(Revision::ZERO)`, which is always compacted.)
    pub revision: Option<Revision>,
    /// The maximum number of pairs; 0 is no limit.
    pub limit: u64,
    /// `None` is key order. `Some((target, None))`: etcd's order NONE with a
    /// target other than KEY: cut to `limit + 1` in key order first, then sorted ascending.
    pub sort: Option<(SortTarget, Option<Sort>)>,
    /// Leave the values out.
    pub keys_only: bool,
    /// Only count.
    pub count_only: bool,
    /// Bounds of the modification revision, inclusive; 0 is off.
    pub modified: (u64, u64),
    /// Bounds of the creation revision, inclusive; 0 is off.
    pub create: (u64, u64),
    /// Whether the caller can stream a large range in parts ([`crate::scan::Scan`]). Not sent to other nodes.
    pub in_parts: bool,
}

impl RangeQuery {
    /// A query for the whole range at the current revision, in key order.
    #[must_use]
    pub const fn of(range: KeyRange) -> Self {
        Self {
            range,
            revision: None,
            limit: 0,
            sort: None,
            keys_only: false,
            count_only: false,
            modified: (0, 0),
            create: (0, 0),
            in_parts: false,
        }
    }
}

/// A write of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    /// The key, not empty.
    pub key: Bytes,
    /// The value; `None` keeps the one that is there.
    pub value: Option<Bytes>,
    /// The lease, 0 for none; `None` keeps the one that is there.
    pub lease: Option<i64>,
    /// Return the previous pair.
    pub want_previous: bool,
}

/// A deletion of a range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeleteRange {
    /// The keys to delete.
    pub range: KeyRange,
    /// Return the deleted pairs.
    pub want_previous: bool,
}

/// The field that a comparison tests, and the operand.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are those of KeyValue")]
pub enum CompareWith {
    Version(i64),
    Create(i64),
    Modified(i64),
    Value(Bytes),
    Lease(i64),
}

/// How the stored field must relate to the given one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum CompareHow {
    Equal = 0,
    Greater = 1,
    Less = 2,
    NotEqual = 3,
}

/// A condition: it must hold for every key of the range. A single key that
/// does not exist counts as all zeros; its value compares false always.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Compare {
    /// The keys to test.
    pub range: KeyRange,
    /// The operator.
    pub how: CompareHow,
    /// The field and the operand.
    pub with: CompareWith,
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum TxnOp {
    Range(RangeQuery),
    Put(Put),
    DeleteRange(DeleteRange),
    /// A transaction inside the transaction.
    Txn(Txn),
}

/// An atomic transaction: runs `success` if all comparisons hold, else `failure`. All its writes share one revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Txn {
    /// The conditions.
    pub compare: Vec<Compare>,
    /// Done if all hold.
    pub success: Vec<TxnOp>,
    /// Done otherwise.
    pub failure: Vec<TxnOp>,
}

/// A read request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Query {
    /// A range.
    Range(RangeQuery),
    /// A transaction that only reads.
    Txn(Txn),
}

/// The consistency level of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// It sees everything that was acknowledged before it began.
    Linearizable,
    /// It sees the state that this node has applied, which may be stale.
    Serializable,
}

/// A change to a keyspace: the content of a log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum Command {
    Put(Put),
    DeleteRange(DeleteRange),
    Txn(Txn),
    Compact(Compact),
    LeaseGrant(LeaseGrant),
    LeaseRevoke {
        id: i64,
    },
    /// Expires leases. Only the leader proposes this, based on its clock. Leases that no longer exist are skipped.
    LeaseExpire {
        ids: Vec<i64>,
    },
    /// Records renewals for the next leader. Only the leader proposes this. Leases that no longer exist are skipped.
    LeaseRenew {
        /// Set in a leader's first such entry: restarts the TTL of every lease that earlier leaders may have renewed.
        new_leader: bool,
        /// Leases whose TTL restarts at this entry. This leader may then renew them without another entry.
        ids: Vec<i64>,
    },
    Alarm(AlarmChange),
    /// Follows a revocation of permissions: rejects all later requests that were authorised at an older auth
    /// revision.
    Fence {
        revision: u64,
    },
}

/// Discards the history before a revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compact {
    /// The oldest revision that stays readable. Zero is valid only in the first compaction.
    pub revision: Revision,
    /// Delay the reply until the space is freed. The node does the waiting; the state does not depend on this flag.
    pub physical: bool,
}

/// Creates a lease. The proposer has already picked a free id and raised the TTL to the allowed minimum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseGrant {
    /// The lease id. 0 means "no lease" and cannot be granted.
    pub id: i64,
    /// The TTL in seconds. 0 creates a reference to a lease that another shard owns and expires.
    pub ttl_s: u64,
}

/// The status of a lease according to the leader.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct LeaseStatus {
    /// The granted TTL in seconds; 0 if the lease does not exist.
    pub ttl_s: u64,
    /// The remaining TTL in milliseconds.
    pub remaining_ms: u64,
}

/// The condition that an alarm reports.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum AlarmKind {
    /// The member is out of space. Commands that need more are rejected.
    NoSpace = 1,
    /// Its data differs from that of others: no write is accepted.
    Corrupt = 2,
}

/// A member's alarm. It stays active until it is cleared.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Alarm {
    /// The member's id.
    pub member: u64,
    /// The reported condition.
    pub kind: AlarmKind,
}

/// Raises or clears an alarm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AlarmChange {
    /// The alarm to change.
    pub alarm: Alarm,
    /// `true` raises the alarm, `false` clears it.
    pub raise: bool,
}

/// The request metadata that accompanies every command.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Envelope {
    /// The target keyspace.
    pub keyspace: KeyspaceId,
    /// The caller's identity; empty if anonymous.
    pub caller: Bytes,
    /// The auth revision at which the caller was authorised; [`Envelope::OF_NODE`] for a node.
    pub auth_revision: u64,
    /// The caller's clock in milliseconds since 1970. Informational only.
    pub wall_ms: u64,
    /// (client, sequence): a retry under the same pair takes effect once.
    pub sequence: Option<(u64, u64)>,
    /// Whether the client of `sequence` belongs to `caller`. All other clients share one set of ids: those without a
    /// user, and those in entries of older versions.
    pub owns_client: bool,
    /// For a lease revocation, the value of [`crate::machine::Machine::keys_on_lease`] when the caller was authorised
    /// for those keys. Otherwise empty. Preserved byte for byte.
    pub extension: Bytes,
}

impl Envelope {
    /// The `auth_revision` of commands that a node proposes on its own behalf.
    pub const OF_NODE: u64 = u64::MAX;

    /// The client and sequence number of a numbered write.
    #[must_use]
    pub fn number(&self) -> Option<(ClientId, u64)> {
        let (id, sequence) = self.sequence?;
        let user = if self.owns_client { base::checksum::hash64(&self.caller).max(1) } else { 0 };
        Some((ClientId { user, id }, sequence))
    }
}

/// A client that numbers its writes. The same id under another user is another client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ClientId {
    /// A hash of the user's name; 0 without a user. Only `root` chooses names, so a user cannot force a collision.
    pub user: u64,
    /// The id that the client chose.
    pub id: u64,
}

/// The reply to a range query.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangeReply {
    /// The pairs.
    pub kvs: Vec<KeyValue>,
    /// Whether `limit` cut something off.
    pub more: bool,
    /// The number of keys in the range, ignoring the limit and filters.
    pub count: u64,
}

/// The reply to one operation.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum OpReply {
    Range(RangeReply),
    Put {
        previous: Option<KeyValue>,
    },
    DeleteRange {
        deleted: u64,
        previous: Vec<KeyValue>,
    },
    Txn(TxnReply),
    Compact,
    LeaseGrant {
        id: i64,
        ttl_s: u64,
    },
    LeaseRevoke,
    LeaseExpire {
        ended: Vec<i64>,
    },
    LeaseRenew,
    /// The alarms that were raised or cleared.
    Alarm(Vec<Alarm>),
    Fence,
}

/// The reply to a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxnReply {
    /// Whether the comparisons held.
    pub succeeded: bool,
    /// One reply for each operation of the branch that was taken.
    pub replies: Vec<OpReply>,
}

/// The placeholder revision of replies merged from several shards, which share no revision. Requests that use it are
/// rejected.
pub const REVISION_OF_SEVERAL: Revision = Revision(1 << 62);

/// The reply to a command or a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The keyspace's revision when the answer was made, or [`REVISION_OF_SEVERAL`].
    pub revision: Revision,
    /// The outcome. After an error the state is unchanged.
    pub result: Result<OpReply, KvError>,
}

/// Why a command or a query was refused. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KvError {
    /// A key is empty.
    EmptyKey,
    /// A key must exist and does not.
    KeyNotFound,
    /// The lease does not exist.
    LeaseNotFound,
    /// The lease exists already.
    LeaseExists,
    /// The lease TTL exceeds the maximum.
    LeaseTtlTooLarge,
    /// The `NoSpace` alarm is active and the command needs space.
    NoSpace,
    /// The `Corrupt` alarm is active and the command writes.
    Corrupt,
    /// The command was already applied, but its reply is no longer cached.
    SequenceOld {
        /// The client's last applied sequence number.
        last: u64,
    },
    /// An earlier command of this client is missing, or the client was evicted and it is unknown which of its
    /// commands took effect.
    SequenceGap {
        /// The only sequence number that would be accepted.
        expected: u64,
    },
    /// A transaction has more operations than allowed.
    TooManyOps,
    /// A transaction would read or copy more than allowed.
    TxnTooCostly,
    /// One branch writes a key twice, or writes one that it also deletes.
    DuplicateKey,
    /// The revision is no longer kept.
    Compacted {
        /// The oldest revision that can be read.
        oldest: Revision,
    },
    /// The revision does not exist yet.
    FutureRevision,
    /// Permissions were revoked after the caller was authorised. The request must be authorised again.
    RightsChanged,
}

/// Why a request got no reply from a keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestError {
    /// Nothing was done: no leader was found in time.
    NoLeader,
    /// Unknown outcome: the leader changed while the request was in flight.
    LeaderChanged,
    /// Unknown outcome: the request was not decided in time.
    TimedOut,
    /// Unknown outcome: the reply was lost with a connection or is no longer cached.
    OutcomeLost,
    /// Nothing was done: too many requests are in flight.
    TooManyRequests,
    /// Nothing was done: the request is larger than allowed.
    TooLarge,
    /// Nothing was done: this node's disk is full.
    NoSpace,
    /// Nothing was done: there is no such keyspace.
    NoSuchKeyspace,
    /// Nothing was done: this node does not lead.
    NotLeader,
    /// Nothing was done: leadership cannot be handed over to that node.
    BadTransferee,
    /// Nothing was done: too few of the remaining members are reachable.
    AtRisk,
    /// Nothing was done: the learner does not have enough of the log yet.
    LearnerBehind,
    /// Nothing was done: this cluster does not use majority quorums, so its membership cannot change.
    Fixed,
    /// Nothing was done: the keys span several shards, which cannot execute the request atomically.
    SeveralShards,
    /// Nothing was done: in a sharded keyspace the cluster assigns lease ids.
    LeaseIdTaken,
    /// Nothing was done: this node does not hold the shard and cannot forward the request.
    Elsewhere,
    /// Unknown outcome: this node has stopped.
    Stopped,
    /// Nothing was done: permissions were revoked after the caller was authorised.
    RightsChanged,
    /// Nothing was done: authentication is enabled, and the caller is not authenticated.
    Unauthenticated,
    /// Nothing was done: the caller lacks permission.
    Denied,
    /// Nothing was done: the caller's token is no longer valid.
    TokenInvalid,
    /// Nothing was done: this node cannot confirm that its copy of the users is current. Another node may.
    RightsUnconfirmed,
}

/// One change, as watches see it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The pair after the change. For a deletion only the key and `modified` are meaningful.
    pub kv: Pair,
    /// Whether the key was deleted.
    pub deleted: bool,
    /// The pair before, if there was one and it is still kept.
    pub previous: Option<Pair>,
}

/// All changes of one revision, in the order in which they were made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changes {
    /// The revision.
    pub revision: Revision,
    /// The changes; shared, never copied.
    pub changes: Arc<[Change]>,
}
