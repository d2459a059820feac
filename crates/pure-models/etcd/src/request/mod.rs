//! Commands and queries, independent of the wire protocol: their types, validation, encoding and
//! cost. It uses no other folder.

pub(crate) mod check;
pub(crate) mod encode;
pub(crate) mod keys;
pub(crate) mod quota;

use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
/// A keep-alive or time-to-live request for a lease.
pub use model::session::SessionQuery as LeaseQuery;
use model::{Alarm, KeyRange};

/// The sort order of a range response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sort {
    /// The field to sort by.
    pub target: SortTarget,
    /// Whether to sort in descending order.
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

/// A query that reads a key range at a single revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RangeQuery {
    /// The keys to read.
    pub range: KeyRange,
    /// The revision to read at, or `None` for the current revision. The API layer translates etcd's
    /// handling of zero and negative revisions. Inside a transaction, a negative revision becomes
    /// `Some(Revision::ZERO)`, which is always treated as compacted.
    pub revision: Option<Revision>,
    /// The maximum number of pairs to return, or 0 for no limit.
    pub limit: u64,
    /// The sort order, or `None` for key order. `Some((target, None))` represents etcd's order NONE
    /// with a target other than KEY, which takes the first `limit + 1` pairs in key order and then
    /// sorts them in ascending order.
    pub sort: Option<(SortTarget, Option<Sort>)>,
    /// Return only the keys, without values.
    pub keys_only: bool,
    /// Return only the number of keys.
    pub count_only: bool,
    /// The inclusive minimum and maximum modification revision. 0 means no bound.
    pub modified: (u64, u64),
    /// The inclusive minimum and maximum creation revision. 0 means no bound.
    pub create: (u64, u64),
    /// The forms in which the caller can receive a large range. This field is not sent to other
    /// nodes.
    pub delivery: Delivery,
}

/// The forms in which a caller can receive a large range. Only a range in key order without filters
/// is ever delivered in parts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Delivery {
    /// In one piece.
    Whole,
    /// Also as a [`crate::Scan`], which can be measured before it is read.
    Scan,
    /// Also as a [`crate::sharding::RangeStream`], whose size is unknown until it ends.
    Stream,
}

impl RangeQuery {
    /// Creates a query that returns the entire range at the current revision, in key order.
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
            delivery: Delivery::Whole,
        }
    }

    /// Returns true if the query returns unfiltered pairs in key order, which is required for
    /// streaming.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        let unbounded = (self.modified, self.create) == ((0, 0), (0, 0));
        self.sort.is_none() && unbounded && !self.count_only && !self.range.is_one()
    }

    /// Returns true if results from several shards can be merged. This rules out anything that
    /// depends on revisions, since they are not comparable across shards.
    pub(crate) fn can_be_merged(&self) -> bool {
        let by_revision = |target| matches!(target, SortTarget::Create | SortTarget::Modified);
        let sorted = match self.sort {
            None => true,
            Some((_, None)) => false,
            Some((_, Some(sort))) => !by_revision(sort.target),
        };
        sorted && self.revision.is_none() && self.modified == (0, 0) && self.create == (0, 0)
    }
}

/// A write to a single key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    /// The key, which must not be empty.
    pub key: Bytes,
    /// The new value, or `None` to keep the current value.
    pub value: Option<Bytes>,
    /// The lease to attach, 0 for no lease, or `None` to keep the current lease.
    pub lease: Option<i64>,
    /// Return the previous pair.
    pub want_previous: bool,
}

/// A deletion of a key range.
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

/// The operator that compares the stored field with the operand.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum CompareHow {
    Equal = 0,
    Greater = 1,
    Less = 2,
    NotEqual = 3,
}

/// A transaction condition, which must hold for every key in its range. A missing key is treated as
/// having all numeric fields set to zero, and always fails value comparisons.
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
    /// A nested transaction.
    Txn(Txn),
}

/// An atomic transaction, which runs `success` if all comparisons hold and `failure` otherwise. All
/// of its writes share one revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Txn {
    /// The conditions to test.
    pub compare: Vec<Compare>,
    /// The operations to run if all conditions hold.
    pub success: Vec<TxnOp>,
    /// The operations to run otherwise.
    pub failure: Vec<TxnOp>,
}

/// A read request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Query {
    /// Reads a key range.
    Range(RangeQuery),
    /// Runs a read-only transaction.
    Txn(Txn),
    /// Renews a lease, or reads its remaining TTL and its keys. Only the leader can serve this
    /// query.
    Lease(LeaseQuery),
    /// Reads the remaining TTL of a lease without its keys. Only the leader can serve this query.
    LeaseTtl(i64),
    /// Lists the keys attached to a lease, and returns them along with the status reported by the
    /// leader.
    LeaseKeys(i64, LeaseStatus),
    /// Lists the IDs of all leases.
    Leases,
    /// Returns those of the given leases that have ended or never existed. Sent between shards.
    EndedLeases(Vec<i64>),
    /// Lists the active alarms.
    Alarms,
    /// Hashes this node's pairs at the given revision, or at the current revision if `None`.
    HashKv(Option<Revision>),
}

/// A write request for a keyspace, which is replicated as a log entry.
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
    /// Expires leases. Only the leader proposes this, based on its clock. Leases that no longer
    /// exist are skipped.
    LeaseExpire {
        ids: Vec<i64>,
    },
    /// Records renewals for the next leader. Only the leader proposes this. Leases that no longer
    /// exist are skipped.
    LeaseRenew {
        /// Set in a leader's first renewal entry. Restarts the TTL of every lease that an earlier
        /// leader may have renewed.
        new_leader: bool,
        /// The leases whose TTL restarts at this entry. The current leader can then renew them
        /// without further entries.
        ids: Vec<i64>,
    },
    Alarm(AlarmChange),
}

/// Discards the history before a revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compact {
    /// The oldest revision that remains readable. Zero is only valid for the first compaction.
    pub revision: Revision,
    /// Delay the response until the space has been freed. This is handled by the node and does not
    /// affect the replicated state.
    pub physical: bool,
}

/// Creates a lease. The proposer has already picked an ID and raised the TTL to the configured
/// minimum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseGrant {
    /// The lease ID. 0 means "no lease" and cannot be granted.
    pub id: i64,
    /// The TTL in seconds, or 0 to create a reference to a lease that is owned and expired by
    /// another shard.
    pub ttl_s: u64,
}

/// The status of a lease according to the leader.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct LeaseStatus {
    /// The granted TTL in seconds, or 0 if the lease does not exist.
    pub ttl_s: u64,
    /// The remaining TTL in milliseconds.
    pub remaining_ms: u64,
}

/// Raises or clears an alarm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AlarmChange {
    /// The alarm to change.
    pub alarm: Alarm,
    /// `true` raises the alarm, `false` clears it.
    pub raise: bool,
}
