//! The permissions required by requests. The `node` crate checks them against the caller's
//! permissions.

use super::key_range::KeyRange;
use alloc::borrow::Cow;

/// The kind of access to a set of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Access {
    /// The request reveals information about the keys.
    pub read: bool,
    /// The request modifies the keys.
    pub write: bool,
}

impl Access {
    /// No access.
    pub const NONE: Self = Self { read: false, write: false };
    /// Read-only access.
    pub const READ: Self = Self { read: true, write: false };
    /// Write-only access.
    pub const WRITE: Self = Self { read: false, write: true };

    /// Returns write access, plus read access if the caller requested the previous values.
    #[must_use]
    pub const fn change(want_previous: bool) -> Self {
        Self { read: want_previous, write: true }
    }
}

/// A permission that a request requires.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Need<'a> {
    /// Access to all keys in a range, whether or not they exist.
    Keys(Cow<'a, KeyRange>, Access),
    /// Access to all keys attached to a session.
    Session(i64, Access),
    /// The caller must be authenticated.
    User,
    /// The caller must have the `root` role.
    Root,
    /// The caller must be a node in the cluster.
    Node,
}
