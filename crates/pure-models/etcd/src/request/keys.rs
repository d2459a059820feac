//! Lists the keys and leases that a command or a transaction accesses, for routing and
//! authorization.

use super::{Command, DeleteRange, Put, RangeQuery, Txn, TxnOp};
use alloc::borrow::Cow;
use alloc::vec::Vec;
use base::limits::RANGE_PAIRS_AT_ONCE;
use model::{Access, KeyRange};

impl Command {
    /// Visits every key range that this command reads or writes.
    pub(crate) fn each_range<'a>(&'a self, mut visit: impl FnMut(Cow<'a, KeyRange>, Access)) {
        match self {
            Self::Put(put) => of_put(put, &mut visit),
            Self::DeleteRange(delete) => of_delete(delete, &mut visit),
            Self::Txn(txn) => of_txn(txn, &mut visit),
            _ => {}
        }
    }

    /// Returns every key range that this command reads or writes. The result is empty for commands
    /// that do not access keys.
    #[must_use]
    pub fn ranges(&self) -> Vec<KeyRange> {
        let mut ranges = Vec::new();
        self.each_range(|range, _| ranges.push(range.into_owned()));
        ranges
    }

    /// Returns the leases that this command attaches keys to. Duplicates are removed, because
    /// authorizing a lease visits all of its keys.
    #[must_use]
    pub fn leases(&self) -> Vec<i64> {
        let mut leases = Vec::new();
        self.each_put(&mut |put| leases.extend(put.lease.filter(|id| *id != 0)));
        leases.sort_unstable();
        leases.dedup();
        leases
    }

    /// Visits every put, including those in both branches of a transaction.
    pub(crate) fn each_put<'a>(&'a self, visit: &mut impl FnMut(&'a Put)) {
        match self {
            Self::Put(put) => visit(put),
            Self::Txn(txn) => puts_of(txn, visit),
            _ => {}
        }
    }
}

pub(crate) fn is_range_unbounded(query: &RangeQuery) -> bool {
    let few = 1..=RANGE_PAIRS_AT_ONCE as u64;
    !(query.range.is_one() || query.count_only || few.contains(&query.limit))
}

/// Returns true if the response may be large. Many small ranges can add up to a large response.
pub(crate) fn is_txn_unbounded(txn: &Txn) -> bool {
    txn_pairs(txn) > 2 * RANGE_PAIRS_AT_ONCE as u64
}

/// Returns the maximum number of pairs that a transaction's ranges and deletions can return.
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

/// Visits the ranges in a transaction. This covers both branches, regardless of which one will be
/// taken, and all nested transactions.
pub(crate) fn of_txn<'a>(txn: &'a Txn, visit: &mut impl FnMut(Cow<'a, KeyRange>, Access)) {
    txn.compare.iter().for_each(|it| visit(Cow::Borrowed(&it.range), Access::READ));
    let failure = base::mutant!(FailureBranchNotAuthorized, &txn.failure[..], &[]);
    for op in txn.success.iter().chain(failure) {
        match op {
            TxnOp::Put(put) => of_put(put, visit),
            TxnOp::Range(query) => visit(Cow::Borrowed(&query.range), Access::READ),
            TxnOp::DeleteRange(delete) => of_delete(delete, visit),
            TxnOp::Txn(txn) => of_txn(txn, visit),
        }
    }
}

fn puts_of<'a>(txn: &'a Txn, visit: &mut impl FnMut(&'a Put)) {
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            TxnOp::Put(put) => visit(put),
            TxnOp::Txn(txn) => puts_of(txn, visit),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Compare;
    use bytes::Bytes;
    use model::Need;
    use model::contract::Operation;

    #[test]
    fn txn_reports_the_keys_leases_and_permissions_of_nested_operations() {
        let one = |key: &'static str| KeyRange::One(Bytes::from(key));
        let put = Put { key: "b".into(), value: None, lease: Some(7), want_previous: false };
        let delete = DeleteRange { range: one("c"), want_previous: false };
        let inner = Txn {
            compare: Vec::new(),
            success: alloc::vec![TxnOp::Put(put)],
            failure: alloc::vec![TxnOp::DeleteRange(delete)],
        };
        let with = crate::request::CompareWith::Version(0);
        let how = crate::request::CompareHow::Equal;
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
        command.each_need(&mut |need| needs.push(format!("{need:?}")));
        assert_eq!(
            needs,
            [
                Need::Keys(Cow::Owned(one("a")), Access::READ),
                Need::Keys(Cow::Owned(one("b")), Access::WRITE),
                Need::Keys(Cow::Owned(one("c")), Access::WRITE),
                Need::Session(7, Access::WRITE),
            ]
            .map(|need| format!("{need:?}"))
        );
    }

    #[test]
    fn prev_kv_requires_read_permission() {
        let put = Put { key: "b".into(), value: None, lease: None, want_previous: true };
        let range = KeyRange::One("b".into());
        let both = Need::Keys(Cow::Owned(range.clone()), Access { read: true, write: true });
        let delete = DeleteRange { range, want_previous: true };
        for command in [Command::Put(put), Command::DeleteRange(delete)] {
            let mut matches = Vec::new();
            command.each_need(&mut |need| matches.push(need == both));
            assert_eq!(matches, [true], "{command:?}");
        }
    }
}
