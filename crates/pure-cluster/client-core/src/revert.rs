//! Decides what undoing a mistake does to each key (docs/guides/revert.md).
//!
//! The mistake is a span of revisions. A key that was last written outside that span, or deleted after it, is left as it is. The
//! writes of a revert come after the span, so a repetition needs no record of its progress.

use alloc::collections::BTreeSet;
use base::checksum::hash64;
use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use proto::mvccpb::KeyValue;

/// The limit on remembered deletions, which then take about 60 MiB.
const DELETIONS_MAX: usize = 4_000_000;

/// What is to be undone.
#[derive(Debug)]
pub struct Mistake {
    /// The revision before it. `None` if that is unknown: the mistake may then have begun at any time since the source
    /// was backed up.
    pub last_good: Option<i64>,
    /// Its last revision. With 0, every key that exists counts as written later.
    pub through: i64,
    /// The hashes of the keys that were deleted after the mistake. A missing key has no revision, so only the history
    /// tells when it was deleted.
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
    /// It stays, because it was written between the backup and the mistake.
    WrittenEarlier,
    /// It stays as it is. The mistake has overwritten it, but the source lacks its former value.
    NotInSource,
    /// It stays, because a live client holds it and may have written it before the mistake. That client would keep
    /// renewing its lease without noticing the change.
    Leased,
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
    /// A mistake that consists of the revisions after `last_good`, up to and including `through`.
    #[must_use]
    pub const fn new(last_good: Option<i64>, through: i64) -> Self {
        Self { last_good, through, later_deletions: BTreeSet::new() }
    }

    /// Records that a key was deleted after the mistake. Returns false if there are too many such keys to remember.
    #[must_use]
    pub fn maybe_note_deletion(&mut self, key: &[u8]) -> bool {
        let has_space = self.later_deletions.len() < DELETIONS_MAX;
        if has_space {
            self.later_deletions.insert(hash64(key));
        }
        has_space
    }

    /// The first revision that is known to belong to the mistake or to follow it. A source in which a key was written then or
    /// later is too new to undo it.
    #[must_use]
    pub fn first_bad_revision(&self) -> Option<i64> {
        self.last_good.map(|it| it + 1).or(Some(self.through).filter(|it| *it > 0))
    }

    /// Whether a revision is known to precede the mistake.
    fn is_earlier(&self, revision: i64) -> bool {
        self.last_good.is_some_and(|last_good| revision <= last_good)
    }

    /// What happens to a key that exists now, and that the source has with other contents or not at all.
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

    /// Compares one key before the mistake and now. `None` if it is as it was.
    #[must_use]
    pub fn judge(&self, before: Option<&KeyValue>, now: Option<&KeyValue>) -> Option<KeyRevert> {
        let key = &before.or(now)?.key;
        let outcome = match (before, now) {
            (Some(before), Some(now)) if before.value == now.value && before.lease == now.lease => {
                return None;
            }
            (_, Some(now)) => self.judge_existing(now, before.is_some()),
            (_, None) if self.later_deletions.contains(&hash64(key)) => KeyOutcome::DeletedLater,
            (_, None) => KeyOutcome::Restore,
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
