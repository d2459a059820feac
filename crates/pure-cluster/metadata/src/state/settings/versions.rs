//! Stores the cluster version, and the versions that the members support.

use crate::codec::take_list;
use crate::state::members::Membership;
use crate::version::{Supported, Version};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::{Reader, Writer};
use base::limits::MEMBERS_MAX;
use base::{NodeId, invariant};
use model::codec::Read;

/// The cluster version and the reports from which it follows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Versions {
    /// The cluster version, from the first report of a member on. It never falls (I237).
    pub(super) cluster: Option<Version>,
    /// The versions that each member has reported last. It names only members (I210).
    pub(super) supported: BTreeMap<NodeId, Supported>,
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

    pub(crate) fn put(&self, bytes: &mut Vec<u8>) {
        bytes.put_u16(self.cluster.map_or(0, |version| version.0));
        bytes.put_varint(self.supported.len() as u64);
        for (node, supported) in &self.supported {
            bytes.put_u64(node.0);
            supported.put(bytes);
        }
    }

    pub(crate) fn take(reader: &mut Reader) -> Read<Self> {
        let cluster = Some(Version(reader.u16()?)).filter(|version| version.0 > 0);
        let report = |reader: &mut Reader| Ok((NodeId(reader.u64()?), Supported::take(reader)?));
        let supported = take_list(reader, MEMBERS_MAX, report)?.into_iter().collect();
        Ok(Self { cluster, supported })
    }

    /// Stops the process on a violation.
    pub(crate) fn validate(&self, members: &Membership) {
        invariant!(I210, self.supported.keys().all(|node| members.has(*node)));
        invariant!(I237, self.cluster.is_some() || self.supported.is_empty());
    }
}
