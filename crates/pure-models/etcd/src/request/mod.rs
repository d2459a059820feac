//! Commands and queries, independent of the client API: their types, validation, encoding and cost.
//! It uses no other folder.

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
    /// Whether the caller can stream a large range in parts ([`crate::Scan`]). Not sent to other nodes.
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

    /// Whether it returns pairs unfiltered and in key order, which streaming requires.
    pub(crate) fn is_plain(&self) -> bool {
        let unbounded = (self.modified, self.create) == ((0, 0), (0, 0));
        self.sort.is_none() && unbounded && !self.count_only && !self.range.is_one()
    }

    /// Whether the results of several shards can be merged. Their revisions are not comparable.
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
    /// Renews a lease or reads its remaining TTL. Only the leader can answer.
    Lease(LeaseQuery),
    /// The keys attached to a lease, returned together with the status that the leader reported.
    LeaseKeys(i64, LeaseStatus),
    /// The ids of all leases.
    Leases,
    /// Which of these leases have ended or never existed. Sent between shards.
    EndedLeases(Vec<i64>),
    /// The active alarms.
    Alarms,
    /// A hash of this node's pairs as of a revision; `None` is the newest.
    HashKv(Option<Revision>),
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
}

/// Discards the history before a revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compact {
    /// The oldest revision that stays readable. Zero is valid only in the first compaction.
    pub revision: Revision,
    /// Delay the response until the space is freed. The node does the waiting; the state does not depend on this flag.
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

/// Raises or clears an alarm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AlarmChange {
    /// The alarm to change.
    pub alarm: Alarm,
    /// `true` raises the alarm, `false` clears it.
    pub raise: bool,
}
