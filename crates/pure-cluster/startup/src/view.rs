//! What a start needs to know of the running lane.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{ClusterIdentity, GroupId, Incarnation, Index, Lsn, NodeId, Time};
use core::time::Duration;
use metadata::protection::Protection;
use metadata::version::Version;
use model::acl_memory::AclMemory;
use node::event::{LinkStatus, Member};
use node::lane::Lane;
use node::lane::boot::ProtocolKind;

/// A lane at one moment.
#[derive(Clone, Debug)]
pub struct LaneView {
    /// How far the metadata is applied.
    pub(crate) applied: Index,
    pub(crate) members: Vec<Member>,
    pub(crate) incarnations: BTreeMap<NodeId, Incarnation>,
    pub(crate) links: BTreeMap<NodeId, LinkStatus>,
    pub(crate) removed: Vec<NodeId>,
    /// The removed members, with those that a group still needs.
    pub(crate) gone: Vec<NodeId>,
    /// Whether the metadata has users, or remembers a configuration that closes the cluster.
    pub(crate) is_closed: bool,
    pub(crate) identity: Option<ClusterIdentity>,
    pub(crate) protocol: ProtocolKind,
    pub(crate) version: Version,
    pub(crate) may_have_users: bool,
    /// Whether Consul's ACLs may have been bootstrapped. Version 1 does not record that.
    pub(crate) may_have_acls: bool,
    /// Whether it follows a leader of the metadata.
    pub(crate) is_current: bool,
    pub(crate) may_vote: bool,
    pub(crate) is_healing: bool,
    pub(crate) durable: Lsn,
}

impl LaneView {
    /// A driver shows the lane at least so often, and whenever it has applied more of the metadata.
    pub const INTERVAL: Duration = Duration::from_millis(100);

    /// Looks at a lane.
    #[must_use]
    pub fn of(lane: &Lane, now: Time) -> Self {
        let metadata = lane.metadata();
        let members = metadata.map(|it| it.members().shown()).unwrap_or_default();
        let ids = || members.iter().map(|it| it.id);
        Self {
            applied: lane.applied(GroupId::METADATA).unwrap_or_default(),
            incarnations: ids().filter_map(|id| Some((id, lane.incarnation(id)?))).collect(),
            links: ids().map(|id| (id, lane.link(now, id))).collect(),
            removed: lane.removed_members(),
            gone: metadata.map(|it| it.members().all_gone().collect()).unwrap_or_default(),
            is_closed: metadata.is_some_and(|it| {
                it.users().enabled() || it.users().protection() > Protection::Open
            }),
            identity: metadata.and_then(|it| it.identity()),
            protocol: lane.protocol(GroupId::METADATA).unwrap_or_default(),
            version: metadata.map_or(Version::OLDEST, |it| it.reported_version()),
            may_have_users: metadata.is_none_or(|it| it.users().enabled()),
            may_have_acls: metadata.is_none_or(|it| {
                it.version() < Version::V2 || it.access().acls() != AclMemory::Never
            }),
            is_current: lane.is_current(now),
            may_vote: lane.may_vote(),
            is_healing: lane.is_healing(),
            durable: lane.durable(),
            members,
        }
    }
}
