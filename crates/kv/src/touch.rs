//! Lists the keys and leases that a command or query accesses, for routing and authorisation.

use crate::command::{Command, DeleteRange, KeyRange, Put, Query, RangeQuery, Txn, TxnOp};
use crate::scan::is_plain;
use alloc::borrow::Cow;
use alloc::vec::Vec;
use base::limits::RANGE_PAIRS_AT_ONCE;

/// The kind of access to a set of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Access {
    /// The caller learns something about the keys.
    pub read: bool,
    /// The keys are modified.
    pub write: bool,
}

impl Access {
    /// Read-only access.
    pub const READ: Self = Self { read: true, write: false };
    /// Write-only access.
    pub const WRITE: Self = Self { read: false, write: true };

    /// Write access, plus read access if the caller wants the previous pairs.
    const fn change(want_previous: bool) -> Self {
        Self { read: want_previous, write: true }
    }
}

/// A permission that a request requires.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Need<'a> {
    /// Access to all keys of a range, whether or not they exist.
    Keys(Cow<'a, KeyRange>, Access),
    /// Access to all keys attached to a lease.
    Lease(i64, Access),
    /// To be authenticated.
    User,
    /// To have the role `root`.
    Root,
    /// To be a node of the cluster.
    Node,
}

impl Command {
    /// Calls `need` for each required permission.
    pub fn each_need<'a>(&'a self, mut need: impl FnMut(Need<'a>)) {
        match self {
            Self::LeaseGrant(_) => need(Need::User),
            Self::LeaseRevoke { id } => need(Need::Lease(*id, Access::WRITE)),
            Self::Compact(_) | Self::Alarm(_) => need(Need::Root),
            Self::LeaseExpire { .. } | Self::LeaseRenew { .. } | Self::Fence { .. } => {
                need(Need::Node);
            }
            Self::Put(_) | Self::DeleteRange(_) | Self::Txn(_) => {
                self.each_range(|range, access| need(Need::Keys(range, access)));
                // A key attached to a lease is deleted together with the lease's other keys.
                self.leases().into_iter().for_each(|id| need(Need::Lease(id, Access::WRITE)));
            }
        }
    }

    /// The name of the operation.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Put(_) => "Put",
            Self::DeleteRange(_) => "DeleteRange",
            Self::Txn(_) => "Txn",
            Self::Compact(_) => "Compact",
            Self::LeaseGrant(_) => "LeaseGrant",
            Self::LeaseRevoke { .. } => "LeaseRevoke",
            Self::LeaseExpire { .. } => "LeaseExpire",
            Self::LeaseRenew { .. } => "LeaseRenew",
            Self::Alarm(_) => "Alarm",
            Self::Fence { .. } => "Fence",
        }
    }

    fn each_range<'a>(&'a self, mut visit: impl FnMut(Cow<'a, KeyRange>, Access)) {
        match self {
            Self::Put(put) => of_put(put, &mut visit),
            Self::DeleteRange(delete) => of_delete(delete, &mut visit),
            Self::Txn(txn) => of_txn(txn, &mut visit),
            _ => {}
        }
    }

    /// Every range of keys that it reads or changes; none if it is about no keys.
    #[must_use]
    pub fn ranges(&self) -> Vec<KeyRange> {
        let mut ranges = Vec::new();
        self.each_range(|range, _| ranges.push(range.into_owned()));
        ranges
    }

    /// The leases to which the command attaches keys, each once: authorization visits all keys of each.
    #[must_use]
    pub fn leases(&self) -> Vec<i64> {
        let mut leases = Vec::new();
        match self {
            Self::Put(put) => leases.extend(put.lease.filter(|id| *id != 0)),
            Self::Txn(txn) => leases_of(txn, &mut leases),
            _ => {}
        }
        leases.sort_unstable();
        leases.dedup();
        leases
    }
}

impl Command {
    /// Whether its answer may be as large as the keyspace.
    #[must_use]
    pub fn has_large_response(&self) -> bool {
        match self {
            Self::DeleteRange(delete) => delete.want_previous && !delete.range.is_one(),
            Self::Txn(txn) => is_txn_unbounded(txn),
            _ => false,
        }
    }
}

impl Query {
    /// Whether its answer may be as large as the keyspace.
    #[must_use]
    pub fn has_large_response(&self) -> bool {
        match self {
            Self::Range(query) => is_range_unbounded(query),
            Self::Txn(txn) => is_txn_unbounded(txn),
        }
    }

    /// Whether it is a range that is read in parts if it is large.
    #[must_use]
    pub fn is_read_in_parts(&self) -> bool {
        matches!(self, Self::Range(query) if query.in_parts && is_plain(query))
    }

    /// Calls `need` for each required permission.
    pub fn each_need<'a>(&'a self, mut need: impl FnMut(Need<'a>)) {
        self.each_range(|range, access| need(Need::Keys(range, access)));
    }

    fn each_range<'a>(&'a self, mut visit: impl FnMut(Cow<'a, KeyRange>, Access)) {
        match self {
            Self::Range(query) => visit(Cow::Borrowed(&query.range), Access::READ),
            Self::Txn(txn) => of_txn(txn, &mut visit),
        }
    }

    /// Every range of keys that it reads.
    #[must_use]
    pub fn ranges(&self) -> Vec<KeyRange> {
        let mut ranges = Vec::new();
        self.each_range(|range, _| ranges.push(range.into_owned()));
        ranges
    }
}

fn is_range_unbounded(query: &RangeQuery) -> bool {
    let few = 1..=RANGE_PAIRS_AT_ONCE as u64;
    !(query.range.is_one() || query.count_only || few.contains(&query.limit))
}

/// Many small ranges add up to a large response.
fn is_txn_unbounded(txn: &Txn) -> bool {
    txn_pairs(txn) > 2 * RANGE_PAIRS_AT_ONCE as u64
}

/// The most pairs that the ranges and deletions of a transaction can return.
fn txn_pairs(txn: &Txn) -> u64 {
    let pairs = |op: &TxnOp| match op {
        TxnOp::Range(query) if is_range_unbounded(query) => u64::MAX,
        TxnOp::Range(query) if !query.range.is_one() && !query.count_only => query.limit,
        TxnOp::DeleteRange(delete) if delete.want_previous && !delete.range.is_one() => u64::MAX,
        TxnOp::Txn(txn) => txn_pairs(txn),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) | TxnOp::Put(_) => 1,
    };
    let branch = |ops: &[TxnOp]| ops.iter().map(pairs).fold(0, u64::saturating_add);
    branch(&txn.success).max(branch(&txn.failure))
}

fn of_put<'a>(put: &'a Put, visit: &mut impl FnMut(Cow<'a, KeyRange>, Access)) {
    // A put that keeps the current value is still a write.
    visit(Cow::Owned(KeyRange::One(put.key.clone())), Access::change(put.want_previous));
}

fn of_delete<'a>(delete: &'a DeleteRange, visit: &mut impl FnMut(Cow<'a, KeyRange>, Access)) {
    visit(Cow::Borrowed(&delete.range), Access::change(delete.want_previous));
}

/// Both branches, whichever will be taken, and what is nested in them.
fn of_txn<'a>(txn: &'a Txn, visit: &mut dyn FnMut(Cow<'a, KeyRange>, Access)) {
    txn.compare.iter().for_each(|it| visit(Cow::Borrowed(&it.range), Access::READ));
    let failure = base::mutant!(FailureBranchNotAuthorized, &txn.failure[..], &[]);
    for op in txn.success.iter().chain(failure) {
        match op {
            TxnOp::Put(put) => of_put(put, &mut |range, access| visit(range, access)),
            TxnOp::Range(query) => visit(Cow::Borrowed(&query.range), Access::READ),
            TxnOp::DeleteRange(delete) => {
                of_delete(delete, &mut |range, access| visit(range, access));
            }
            TxnOp::Txn(txn) => of_txn(txn, visit),
        }
    }
}

fn leases_of(txn: &Txn, leases: &mut Vec<i64>) {
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            TxnOp::Put(put) => leases.extend(put.lease.filter(|id| *id != 0)),
            TxnOp::Txn(txn) => leases_of(txn, leases),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Compare;
    use bytes::Bytes;

    #[test]
    fn a_transaction_looks_at_all_that_it_names() {
        let one = |key: &'static str| KeyRange::One(Bytes::from(key));
        let put = Put { key: "b".into(), value: None, lease: Some(7), want_previous: false };
        let delete = DeleteRange { range: one("c"), want_previous: false };
        let inner = Txn {
            compare: Vec::new(),
            success: alloc::vec![TxnOp::Put(put)],
            failure: alloc::vec![TxnOp::DeleteRange(delete)],
        };
        let with = crate::command::CompareWith::Version(0);
        let how = crate::command::CompareHow::Equal;
        let txn = Txn {
            compare: alloc::vec![Compare { range: one("a"), how, with }],
            success: Vec::new(),
            failure: alloc::vec![TxnOp::Txn(inner)],
        };
        let command = Command::Txn(txn);
        assert_eq!(command.ranges(), [one("a"), one("b"), one("c")]);
        assert_eq!(command.leases(), [7]);
        assert!(Command::LeaseRevoke { id: 1 }.ranges().is_empty());
        let mut needs = Vec::new();
        command.each_need(|need| needs.push(need));
        assert_eq!(
            needs,
            [
                Need::Keys(Cow::Owned(one("a")), Access::READ),
                Need::Keys(Cow::Owned(one("b")), Access::WRITE),
                Need::Keys(Cow::Owned(one("c")), Access::WRITE),
                Need::Lease(7, Access::WRITE),
            ]
        );
    }

    #[test]
    fn who_wants_to_see_what_a_key_was_reads_it() {
        let put = Put { key: "b".into(), value: None, lease: None, want_previous: true };
        let range = KeyRange::One("b".into());
        let both = Need::Keys(Cow::Owned(range.clone()), Access { read: true, write: true });
        let delete = DeleteRange { range, want_previous: true };
        for command in [Command::Put(put), Command::DeleteRange(delete)] {
            command.each_need(|need| assert_eq!(need, both));
        }
    }
}
