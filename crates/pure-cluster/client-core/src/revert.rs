//! Decides what undoing a mistake does to each key (docs/guides/revert.md).
//!
//! The mistake ends at a revision. A key that was written or deleted after it is left as it is. The writes of a revert
//! are such later writes too, so a repetition needs no record of its progress.

use alloc::collections::BTreeSet;
use base::checksum::hash64;
use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use proto::mvccpb::KeyValue;

/// So many later deletions take about 60 MiB.
const LATER_DELETIONS_MAX: usize = 4_000_000;

/// What is to be undone.
#[derive(Debug)]
pub struct Mistake {
    /// Its last revision. With 0, every key that exists counts as written later.
    pub through: i64,
    /// Hashes of keys. A missing key has no revision, so only the history tells when it was deleted.
    later_deletions: BTreeSet<u64>,
}

/// What happens to a key that is not as it was.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum KeyOutcome {
    /// The mistake has deleted it.
    Restore,
    /// The mistake has changed its value or its lease.
    Replace,
    /// The mistake has created it.
    Delete,
    /// It stays, because it was written after the mistake.
    WrittenLater,
    /// It stays missing, because it was deleted after the mistake.
    DeletedLater,
    /// It stays as it is, because its former lease has ended.
    LeaseGone,
    /// It stays as it is, because its former value does not fit in a transaction.
    TooLarge,
}

/// A key that is not as it was.
#[derive(Debug)]
pub struct KeyRevert {
    /// What is to happen.
    pub outcome: KeyOutcome,
    /// The key, with its former value and lease if it had them.
    pub former: PutRequest,
    /// The revision of its last write; 0 if it is missing.
    mod_revision: i64,
}

impl Mistake {
    /// A mistake with this last revision.
    #[must_use]
    pub const fn new(through: i64) -> Self {
        Self { through, later_deletions: BTreeSet::new() }
    }

    /// Notes a deletion after the mistake, unless there are too many.
    #[must_use]
    pub fn maybe_note_deletion(&mut self, key: &[u8]) -> bool {
        let has_room = self.later_deletions.len() < LATER_DELETIONS_MAX;
        if has_room {
            self.later_deletions.insert(hash64(key));
        }
        has_room
    }

    /// Compares one key before the mistake and now. `None` if it is as it was.
    #[must_use]
    pub fn judge(&self, before: Option<&KeyValue>, now: Option<&KeyValue>) -> Option<KeyRevert> {
        let key = &before.or(now)?.key;
        let outcome = match (before, now) {
            (Some(before), Some(now)) if before.value == now.value && before.lease == now.lease => {
                return None;
            }
            (_, Some(now)) if now.mod_revision > self.through => KeyOutcome::WrittenLater,
            (_, None) if self.later_deletions.contains(&hash64(key)) => KeyOutcome::DeletedLater,
            (_, None) => KeyOutcome::Restore,
            (Some(_), Some(_)) => KeyOutcome::Replace,
            (None, Some(_)) => KeyOutcome::Delete,
        };
        // A slice would keep its whole response in memory.
        let mut former = PutRequest { key: Bytes::copy_from_slice(key), ..PutRequest::default() };
        if let Some(before) = before {
            former.value = Bytes::copy_from_slice(&before.value);
            former.lease = before.lease;
        }
        Some(KeyRevert { outcome, former, mod_revision: now.map_or(0, |it| it.mod_revision) })
    }
}

impl KeyOutcome {
    /// Whether the key becomes as it was.
    #[must_use]
    pub const fn is_write(self) -> bool {
        matches!(self, Self::Restore | Self::Replace | Self::Delete)
    }
}

impl KeyRevert {
    /// Makes all these keys as they were, or none if one has changed since it was judged.
    #[must_use]
    pub fn transaction(keys: &[Self]) -> TxnRequest {
        let mut txn = TxnRequest::default();
        for revert in keys {
            assert!(revert.outcome.is_write(), "a later change is never overwritten");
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
