//! The permissions that requests require. `node` compares them with those of the caller.

use super::key_range::KeyRange;
use alloc::borrow::Cow;

/// The kind of access to a set of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Access {
    /// The caller learns something about the keys.
    pub read: bool,
    /// The keys are modified.
    pub write: bool,
}

impl Access {
    /// No access.
    pub const NONE: Self = Self { read: false, write: false };
    /// Read-only access.
    pub const READ: Self = Self { read: true, write: false };
    /// Write-only access.
    pub const WRITE: Self = Self { read: false, write: true };

    /// Write access, plus read access if the caller wants the previous values.
    #[must_use]
    pub const fn change(want_previous: bool) -> Self {
        Self { read: want_previous, write: true }
    }
}

/// A permission that a request requires.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Need<'a> {
    /// Access to all keys of a range, whether or not they exist.
    Keys(Cow<'a, KeyRange>, Access),
    /// Access to all keys that belong to a session.
    Session(i64, Access),
    /// To be authenticated.
    User,
    /// To have the role `root`.
    Root,
    /// To be a node of the cluster.
    Node,
}
