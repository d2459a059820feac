//! The cluster version, which decides what kinds of entries and requests the members may send each other.

use core::fmt;

/// A set of formats. Each version has all the kinds of entries and requests of the one before it, and more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Version(pub u16);

impl Version {
    /// The formats of release 0.1. No cluster runs at this version, but old logs are replayed at it, and a new cluster has it
    /// until its first member has reported what it supports.
    pub const V1: Self = Self(1);
    /// The formats of release 0.2.
    pub const V2: Self = Self(2);
    /// The formats of release 0.3.
    pub const V3: Self = Self(3);
    /// The oldest version at which this build runs: the newest one of the previous release.
    pub const OLDEST: Self = Self::V2;
    /// The newest version that this build knows.
    pub const NEWEST: Self = Self::V3;
    /// The version after that, which only the tests of upgrades reach.
    pub const NEXT: Self = Self(Self::NEWEST.0 + 1);
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

base::newtypes!(Version);
