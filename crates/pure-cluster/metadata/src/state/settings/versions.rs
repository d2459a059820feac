//! Stores the cluster version, and the versions that the members support.

use crate::codec::ByMember;
use crate::state::members::Membership;
use crate::version::{Supported, Version};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::{Codec, Format, Read, Reader};
use base::{NodeId, invariant};

/// The cluster version, and the members' reports that it is based on.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Versions {
    /// The cluster version, or `None` until the first member has reported. It never decreases
    /// (I237).
    pub(super) cluster: Option<Version>,
    /// The versions that each member last reported. Only current members have an entry (I210).
    pub(super) supported: BTreeMap<NodeId, Supported>,
}

impl Codec for Versions {
    fn put(&self, out: &mut Vec<u8>) {
        self.cluster.unwrap_or(Version(0)).put(out);
        ByMember::put(&self.supported, out);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let cluster = Some(Version::take(reader)?).filter(|version| version.0 > 0);
        Ok(Self { cluster, supported: ByMember::take(reader)? })
    }
}

impl Versions {
    pub(crate) const fn cluster(&self) -> Option<Version> {
        self.cluster
    }

    pub(crate) fn supported_by(&self, node: NodeId) -> Option<Supported> {
        self.supported.get(&node).copied()
    }

    /// Drops the report of a removed member.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.supported.remove(&node);
    }

    /// Checks the invariants, and panics if one is violated.
    pub(crate) fn validate(&self, members: &Membership) {
        invariant!(I210, self.supported.keys().all(|node| members.has(*node)));
        invariant!(I237, self.cluster.is_some() || self.supported.is_empty());
    }
}
