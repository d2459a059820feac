//! A snapshot of the lane state that the startup state machine depends on.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{ClusterIdentity, GroupId, Incarnation, Index, Lsn, NodeId, Time};
use core::time::Duration;
use metadata::protection::Protection;
use metadata::version::Version;
use model::acl_memory::AclRecord;
use node::event::{LinkStatus, Member};
use node::lane::Lane;
use node::lane::boot::ProtocolKind;

/// A snapshot of a running lane, which the driver passes to [`crate::Startup::on_view`].
#[derive(Clone, Debug)]
pub struct LaneView {
    /// The applied index of the metadata group.
    pub(crate) applied: Index,
    pub(crate) members: Vec<Member>,
    pub(crate) incarnations: BTreeMap<NodeId, Incarnation>,
    pub(crate) links: BTreeMap<NodeId, LinkStatus>,
    pub(crate) removed: Vec<NodeId>,
    /// All removed members, including those that a group still needs.
    pub(crate) gone: Vec<NodeId>,
    /// True if authentication is enabled, or if the metadata records that the cluster is closed.
    pub(crate) is_closed: bool,
    pub(crate) identity: Option<ClusterIdentity>,
    pub(crate) protocol: ProtocolKind,
    pub(crate) version: Version,
    pub(crate) is_migrating: bool,
    pub(crate) may_have_users: bool,
    /// True if Consul ACLs may have been bootstrapped. Cluster version 1 does not record this.
    pub(crate) may_have_acls: bool,
    /// True if the node is following a leader of the metadata group.
    pub(crate) is_current: bool,
    pub(crate) may_vote: bool,
    pub(crate) is_under_repair: bool,
    pub(crate) durable: Lsn,
}

impl LaneView {
    /// The maximum interval between views. The driver also passes a new view whenever the lane has
    /// applied more metadata entries.
    pub const INTERVAL: Duration = Duration::from_millis(100);

    /// Takes a snapshot of `lane`.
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
            gone: metadata.map(|it| it.members().all_removed().collect()).unwrap_or_default(),
            is_closed: metadata.is_some_and(|it| {
                it.users().enabled() || it.users().protection() > Protection::Open
            }),
            identity: metadata.and_then(|it| it.identity()),
            protocol: lane.protocol(GroupId::METADATA).unwrap_or_default(),
            version: metadata.map_or(Version::OLDEST, |it| it.reported_version()),
            is_migrating: lane.is_migrating(),
            may_have_users: metadata.is_none_or(|it| it.users().enabled()),
            may_have_acls: metadata.is_none_or(|it| {
                it.version() < Version::V2 || it.access().acls() != AclRecord::Never
            }),
            is_current: lane.is_current(now),
            may_vote: lane.may_vote(),
            is_under_repair: lane.is_under_repair(),
            durable: lane.durable(),
            members,
        }
    }
}
