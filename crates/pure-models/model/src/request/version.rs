//! The cluster version, which determines the kinds of entries and requests that members may send to
//! each other.

use core::fmt;

/// A cluster version. Each version supports all entry and request kinds of the previous version,
/// and adds new ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Version(pub u16);

impl Version {
    /// The formats of release 0.1. Clusters no longer run at this version, but it is used when
    /// replaying old logs, and by a new cluster until its first member reports the versions it
    /// supports.
    pub const V1: Self = Self(1);
    /// The formats of release 0.2.
    pub const V2: Self = Self(2);
    /// The formats of release 0.3.
    pub const V3: Self = Self(3);
    /// The formats of release 0.4.
    pub const V4: Self = Self(4);
    /// The oldest version at which this build serves clients, which is that of the previous
    /// release. A cluster at a lower version is migrated first.
    pub const OLDEST: Self = Self::V3;
    /// The newest version that this build supports.
    pub const NEWEST: Self = Self::V4;
    /// The version after [`Version::NEWEST`]. Only used by upgrade tests.
    pub const NEXT: Self = Self(Self::NEWEST.0 + 1);
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

base::newtypes!(Version);
