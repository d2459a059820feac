//! The types in which a store exports versions to a snapshot and imports them again.

use super::pair::{Fields, Pair};
use alloc::vec::Vec;
use base::Revision;
use base::limits::LARGE_VALUE_BYTES;
use bytes::Bytes;
use model::value::Checksum;

/// A version that can still be read or watched.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeptVersion<'a> {
    /// Whether it is the first of its key that is kept.
    pub(crate) first: bool,
    /// The position of the change in its revision; 0 if that revision can no longer be watched.
    pub(crate) sub_revision: u32,
    /// The version itself.
    pub(crate) version: &'a Pair,
}

/// A decoded version of the key that is being restored.
#[derive(Debug)]
pub(crate) struct RestoredVersion {
    pub(crate) revision: Revision,
    pub(crate) sub_revision: u32,
    /// The pair; `None` where the key was deleted.
    pub(crate) kv: Option<RestoredPair>,
}

impl RestoredVersion {
    /// Builds the pair for this version of `key`.
    pub(crate) fn pair(&self, key: &[u8]) -> Pair {
        let Self { revision: modified, sub_revision, ref kv } = *self;
        let Some(&RestoredPair { create, version, lease, ref extension, ref value }) = kv.as_ref()
        else {
            return Pair::deletion(key, modified, sub_revision);
        };
        let fields = Fields { key, create, modified, version, lease, value: &[], extension };
        match value {
            RestoredValue::Small(value) => Pair::new(&Fields { value, ..fields }, sub_revision),
            RestoredValue::Large(checksum) => Pair::awaiting(&fields, *checksum, sub_revision),
            RestoredValue::Imported(value) => {
                Pair::for_store(&Fields { value, ..fields }, sub_revision, LARGE_VALUE_BYTES)
            }
        }
    }
}

/// The fields of a decoded version other than key and revision. The store copies the bytes.
#[derive(Debug)]
pub(crate) struct RestoredPair {
    pub(crate) create: Revision,
    pub(crate) version: u64,
    pub(crate) lease: i64,
    pub(crate) extension: Bytes,
    pub(crate) value: RestoredValue,
}

/// The value of a decoded version.
#[derive(Debug)]
pub(crate) enum RestoredValue {
    Small(Bytes),
    /// Its bytes are in a later chunk.
    Large(Checksum),
    /// It comes from etcd, and may be either.
    Imported(Bytes),
}

/// The key and revision at which an iteration over versions resumes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct VersionCursor {
    pub(crate) key: Vec<u8>,
    pub(crate) revision: Revision,
}

/// The reason why restored data is inconsistent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Contradiction(pub(crate) &'static str);
