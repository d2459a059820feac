//! Decides how to revert each key when undoing a mistake (docs/recover/revert.md).
//!
//! A mistake is a range of revisions. A key is left alone if it was last written outside that range
//! or deleted after it. The writes made by a revert also come after the range, so an interrupted
//! revert can simply be run again without tracking its progress.

use alloc::collections::BTreeSet;
use base::checksum::hash64;
use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use proto::mvccpb::KeyValue;

/// The maximum number of deletions to track, which takes about 60 MiB.
const DELETIONS_MAX: usize = 4_000_000;

/// The range of revisions to undo.
#[derive(Debug)]
pub struct Mistake {
    /// The last revision before the mistake. If `None`, the mistake may have started at any time
    /// after the source was backed up.
    pub last_good: Option<i64>,
    /// The last revision of the mistake. If 0, every existing key is treated as written after the
    /// mistake.
    pub through: i64,
    /// The hashes of the keys that were deleted after the mistake. A missing key has no revision,
    /// so the time of its deletion is only available from the history.
    later_deletions: BTreeSet<u64>,
}

/// How a revert handles a key that differs from its state before the mistake.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum KeyOutcome {
    /// The key is restored, because the mistake deleted it.
    Restore,
    /// The key is overwritten, because the mistake changed its value or lease.
    Replace,
    /// The key is deleted, because the mistake created it.
    Delete,
    /// The key is skipped, because it was written after the mistake.
    WrittenLater,
    /// The key is not restored, because it was deleted after the mistake.
    DeletedLater,
    /// The key is skipped, because it was written between the backup and the mistake.
    WrittenEarlier,
    /// The key is skipped. The mistake overwrote it, but the source does not have its previous
    /// value.
    NotInSource,
    /// The key is skipped, because it is attached to the lease of a live client that may have
    /// written it before the mistake. The client would keep renewing its lease without noticing the
    /// change.
    Leased,
    /// The key is not restored, because its old owner would return to the queue of a lock or an
    /// election.
    Lock,
    /// The key is skipped, because its previous lease no longer exists.
    LeaseGone,
    /// The key is skipped, because its previous value does not fit in a transaction.
    TooLarge,
}

/// The planned revert of a key that differs from its state before the mistake.
#[derive(Debug)]
pub struct KeyRevert {
    /// How the key is handled.
    pub outcome: KeyOutcome,
    /// The key, with its previous value and lease if it had any.
    pub former: PutRequest,
    /// The revision of the last write to the key, or 0 if the key does not exist.
    mod_revision: i64,
}

impl Mistake {
    /// Creates a mistake that covers the revisions after `last_good`, up to and including
    /// `through`.
    #[must_use]
    pub const fn new(last_good: Option<i64>, through: i64) -> Self {
        Self { last_good, through, later_deletions: BTreeSet::new() }
    }

    /// Records that a key was deleted after the mistake. Returns false if too many deletions have
    /// been recorded already.
    #[must_use]
    pub fn maybe_note_deletion(&mut self, key: &[u8]) -> bool {
        let has_space = self.later_deletions.len() < DELETIONS_MAX;
        if has_space {
            self.later_deletions.insert(hash64(key));
        }
        has_space
    }

    /// Returns the first revision that is known to be part of the mistake or later. A source that
    /// contains a write at or after this revision is too recent to undo the mistake.
    #[must_use]
    pub fn first_bad_revision(&self) -> Option<i64> {
        self.last_good.map(|it| it + 1).or(Some(self.through).filter(|it| *it > 0))
    }

    /// Returns true if `revision` is known to precede the mistake.
    fn is_earlier(&self, revision: i64) -> bool {
        self.last_good.is_some_and(|last_good| revision <= last_good)
    }

    /// Returns the outcome for a key that currently exists, and is either different in the source
    /// or missing from it.
    fn judge_existing(&self, now: &KeyValue, is_in_source: bool) -> KeyOutcome {
        let may_be_earlier = self.last_good.is_none() && now.mod_revision < self.through;
        if now.mod_revision > self.through {
            KeyOutcome::WrittenLater
        } else if self.is_earlier(now.mod_revision) {
            KeyOutcome::WrittenEarlier
        } else if may_be_earlier && now.lease != 0 {
            KeyOutcome::Leased
        } else if is_in_source {
            KeyOutcome::Replace
        } else if self.is_earlier(now.create_revision) {
            KeyOutcome::NotInSource
        } else {
            KeyOutcome::Delete
        }
    }

    /// Compares the state of a key before the mistake with its current state. Returns `None` if the
    /// key is unchanged.
    #[must_use]
    pub fn judge(&self, before: Option<&KeyValue>, now: Option<&KeyValue>) -> Option<KeyRevert> {
        let key = &before.or(now)?.key;
        let outcome = match (before, now) {
            (Some(before), Some(now)) if before.value == now.value && before.lease == now.lease => {
                return None;
            }
            (_, Some(now)) => self.judge_existing(now, before.is_some()),
            (_, None) if self.later_deletions.contains(&hash64(key)) => KeyOutcome::DeletedLater,
            (Some(before), None) if is_lock(before) => KeyOutcome::Lock,
            (_, None) => KeyOutcome::Restore,
        };
        // Copy the bytes, because a slice would keep the entire response in memory.
        let mut former = PutRequest { key: Bytes::copy_from_slice(key), ..PutRequest::default() };
        if let Some(before) = before {
            former.value = Bytes::copy_from_slice(&before.value);
            former.lease = before.lease;
        }
        Some(KeyRevert { outcome, former, mod_revision: now.map_or(0, |it| it.mod_revision) })
    }
}

/// Returns true for the keys of etcd's locks and elections, which are named after their lease.
fn is_lock(pair: &KeyValue) -> bool {
    pair.lease != 0 && pair.key.ends_with(alloc::format!("/{:x}", pair.lease).as_bytes())
}

impl KeyOutcome {
    /// Returns true if this outcome writes or deletes the key.
    #[must_use]
    pub const fn is_write(self) -> bool {
        matches!(self, Self::Restore | Self::Replace | Self::Delete)
    }
}

impl KeyRevert {
    /// Builds a transaction that reverts all of `keys`. It has no effect if any of them has changed
    /// since [`Mistake::judge`] examined it.
    #[must_use]
    pub fn transaction(keys: &[Self]) -> TxnRequest {
        let mut txn = TxnRequest::default();
        for revert in keys {
            assert!(revert.outcome.is_write(), "a revert must not overwrite a skipped key");
            let key = revert.former.key.clone();
            txn.compare.push(Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Mod.into(),
                key: key.clone(),
                target_union: Some(TargetUnion::ModRevision(revert.mod_revision)),
                ..Compare::default()
            });
            let request = if revert.outcome == KeyOutcome::Delete {
                Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })
            } else {
                Request::RequestPut(revert.former.clone())
            };
            txn.success.push(RequestOp { request: Some(request) });
        }
        txn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_lock_is_not_restored() {
        let outcome = |key: &'static str, lease| {
            let before = KeyValue { key: key.into(), lease, ..KeyValue::default() };
            Mistake::new(Some(4), 5).judge(Some(&before), None).unwrap().outcome
        };
        assert_eq!(outcome("locks/job/1f", 31), KeyOutcome::Lock);
        assert_eq!(outcome("services/web", 31), KeyOutcome::Restore);
        assert_eq!(outcome("shards/0", 0), KeyOutcome::Restore);
    }
}
