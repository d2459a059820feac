//! Defines transaction conditions.

use crate::keys::entry::{Entry, copy};
use proto::etcdserverpb::Compare;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

/// A condition on a single key, for use with [`Put::when`](crate::Put::when),
/// [`Delete::when`](crate::Delete::when) and [`Txn::when`](crate::Txn::when).
///
/// For other comparisons, build a raw [`Compare`] and convert it with `into`.
#[derive(Clone, PartialEq, Debug)]
pub struct Condition(pub(crate) Compare);

impl Condition {
    /// Creates a condition that holds if the key exists and has the given value.
    pub fn value(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::equal(key, CompareTarget::Value, TargetUnion::Value(copy(value)))
    }

    /// Creates a condition that holds if the key does not exist.
    pub fn absent(key: impl AsRef<[u8]>) -> Self {
        Self::created_at(key, 0)
    }

    /// Creates a condition that holds if the key exists.
    pub fn exists(key: impl AsRef<[u8]>) -> Self {
        Self(Compare { result: CompareResult::Greater.into(), ..Self::absent(key).0 })
    }

    /// Creates a condition that holds if the key has not been written or deleted since `entry` was
    /// read. Writing the same value again counts as a change.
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
