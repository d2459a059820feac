//! Types used to export a store's versions to a snapshot.

use super::pair::Pair;
use alloc::vec::Vec;
use base::Revision;

/// A version that can still be read or watched.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeptVersion<'a> {
    /// Whether this is the oldest retained version of its key.
    pub(crate) first: bool,
    /// The position of the change within its revision, or 0 if that revision can no longer be
    /// watched.
    pub(crate) sub_revision: u32,
    /// The version itself.
    pub(crate) version: &'a Pair,
}

/// The key and revision at which an iteration over versions resumes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct VersionCursor {
    pub(crate) key: Vec<u8>,
    pub(crate) revision: Revision,
}
