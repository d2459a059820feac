//! Defines the conditions of transactions.

use crate::keys::entry::{Entry, copy};
use proto::etcdserverpb::Compare;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

/// A condition on one key, for [`Put::when`](crate::Put::when), [`Delete::when`](crate::Delete::when) and
/// [`Txn::when`](crate::Txn::when). Any other comparison of the protocol converts from a [`Compare`].
#[derive(Clone, PartialEq, Debug)]
pub struct Condition(pub(crate) Compare);

impl Condition {
    /// The key exists and has this value.
    pub fn value(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::equal(key, CompareTarget::Value, TargetUnion::Value(copy(value)))
    }

    /// The key does not exist.
    pub fn absent(key: impl AsRef<[u8]>) -> Self {
        Self::created_at(key, 0)
    }

    /// The key exists.
    pub fn exists(key: impl AsRef<[u8]>) -> Self {
        Self(Compare { result: CompareResult::Greater.into(), ..Self::absent(key).0 })
    }

    /// The key has not been written or deleted since this entry was read, not even with the same value.
    #[must_use]
    pub fn unchanged(entry: &Entry) -> Self {
        Self::equal(&entry.key, CompareTarget::Mod, TargetUnion::ModRevision(entry.mod_revision))
    }

    pub(crate) fn created_at(key: impl AsRef<[u8]>, revision: i64) -> Self {
        Self::equal(key, CompareTarget::Create, TargetUnion::CreateRevision(revision))
    }

    fn equal(key: impl AsRef<[u8]>, target: CompareTarget, expected: TargetUnion) -> Self {
        Self(Compare {
            result: CompareResult::Equal.into(),
            target: target.into(),
            key: copy(key),
            target_union: Some(expected),
            ..Compare::default()
        })
    }
}

impl From<Compare> for Condition {
    fn from(compare: Compare) -> Self {
        Self(compare)
    }
}
