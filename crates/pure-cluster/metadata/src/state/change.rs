//! The commands in the metadata group's log, and their encoding.

use crate::bootstrap::Bootstrap;
use crate::codec::{Arriving, Joining, Name, Nodes, Planned, Trailing, Urls};
use crate::keyspace::Keyspace;
use crate::member::{Member, Site, new_member};
use crate::protection::Protection;
use crate::rebuild::{RebuildPlan, RebuildUpdate, SpaceCheck};
use crate::users::{Caller, UsersChange};
use crate::version::{Supported, Version};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::{
    CodecError, Fixed, Flag, Read, Reader, Variants, Varint, Writer, ZeroAsNone, invalid,
};
use base::{ClusterIdentity, GroupId, Incarnation, Index, KeyspaceId, NodeId};
use bytes::Bytes;
use model::acl_memory::SeenAcls;
use model::servers::{Reconfiguration, Server};

const VERSION: u8 = 5;
/// The entry kind that wraps a change together with the caller that requested it.
const KIND_REQUESTED: u8 = 23;
/// [`Change::BeginRebuild`] has two entry kinds, because release 0.1 can only read the one without
/// sizes.
const KIND_BEGIN_REBUILD: u8 = 47;
const KIND_BEGIN_SIZED_REBUILD: u8 = 54;

/// A command in the metadata group's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Records the initial members. This is the first command in every cluster's log.
    Bootstrap(Bootstrap),
    /// Sets the cluster's random identity, unless it already has one. Clients cannot request this
    /// change.
    Identify(ClusterIdentity),
    /// Publishes the properties of a member that can change whenever it restarts.
    Publish {
        /// The member's ID.
        node: NodeId,
        /// The URLs at which clients connect to the member.
        client_urls: Vec<String>,
        /// The cluster versions that the member's release supports.
        supported: Supported,
    },
    /// Raises the cluster version, if every member supports the new one.
    RaiseVersion(Version),
    /// Raises a cluster version that is too old for a rolling upgrade, whatever the members support.
    Migrate {
        /// The version that the cluster must be at.
        from: Version,
        /// The new version.
        to: Version,
    },
    /// Registers the incarnation of a member's disk. A node that later appears with the same ID and
    /// a different incarnation must have lost its disk.
    Incarnation {
        /// The member's ID.
        node: NodeId,
        /// The incarnation of the member's disk.
        incarnation: Incarnation,
    },
    /// Adds a standby or a learner under an unused ID.
    Join(Member),
    /// Adds a standby at its own request. It replaces a missing voter, if there is one.
    Arrive(Member),
    /// Confirms that every group has committed a member's latest change, which ends its transition.
    Followed {
        /// The member's ID.
        node: NodeId,
        /// The index of the entry that changed the member.
        since: Index,
    },
    /// Promotes a learner to a voter, or to a standby if the cluster already has the maximum number
    /// of voters.
    Promote(NodeId),
    /// Promotes a standby to a voter, demotes a voter to a standby, or both.
    Vote {
        /// The voter to demote, or `None` to fill a vacancy.
        from: Option<NodeId>,
        /// The standby to promote, or `None` to reduce the number of voters.
        to: Option<NodeId>,
        /// The index of the last role change that the proposer had seen. This change is ignored if
        /// there has been another one since.
        after: Index,
    },
    /// Sets the maximum number of voters, from 1 to `VOTERS_MAX`.
    LimitVoters(u8),
    /// Starts or ends maintenance on a member.
    Offline {
        /// The member's ID.
        node: NodeId,
        /// True to start maintenance, false to end it.
        on: bool,
    },
    /// Marks a member as dead or alive. Has no effect on a member that is in maintenance.
    Dead {
        /// The member's ID.
        node: NodeId,
        /// True if the member is dead.
        on: bool,
    },
    /// Marks a member as unresponsive because no voter is hearing from it, or clears that mark.
    Unresponsive {
        /// The member's ID.
        node: NodeId,
        /// True if the member is unresponsive.
        on: bool,
    },
    /// Drains a member in preparation for its removal, provided that the remaining members can
    /// satisfy the replication factors set by operators.
    Leave(NodeId),
    /// Marks a member as leaving, provided that enough voters remain. The planner then moves its
    /// vote and its shards away, and removes it.
    Retire {
        /// The member's ID.
        node: NodeId,
        /// The minimum number of running voters that must remain.
        kept: u64,
    },
    /// Removes a member permanently.
    Remove {
        /// The member's ID.
        node: NodeId,
        /// If true, the member is removed even if it still holds shards.
        dead: bool,
    },
    /// Records the new address that a member has reported for itself. Unlike `Move`, this succeeds
    /// even if another member is still registered there, for example after two members have swapped
    /// addresses.
    Moved {
        /// The member's ID.
        node: NodeId,
        /// The member's new peer URLs.
        peer_urls: Vec<String>,
    },
    /// Retires the ID of a member that has lost its disk, and transfers its name, addresses, role
    /// and shards to a new ID.
    Replace {
        /// The ID to retire.
        old: NodeId,
        /// The new ID, which must be unused.
        new: NodeId,
    },
    /// Changes the ZooKeeper server list.
    Reconfigure {
        /// The servers to add, change and remove.
        change: Reconfiguration,
        /// A random seed from which the IDs of new members are derived.
        seed: u64,
    },
    /// Applies server lines from a voter's `zoo.cfg` to the members that are unlisted or
    /// unconfirmed.
    Confirm(Vec<Server>),
    /// Demotes a standby to a learner, provided that the server list requires this and the member
    /// holds no shards.
    Demote(NodeId),
    /// Changes a member's peer URLs.
    Move {
        /// The member's ID.
        node: NodeId,
        /// The member's new peer URLs.
        peer_urls: Vec<String>,
    },
    /// Publishes the properties of a member that are not known when it is added.
    Describe {
        /// The member's ID.
        node: NodeId,
        /// The member's name.
        name: String,
        /// The member's zone and weight.
        site: Site,
    },
    /// Creates a keyspace whose shards have already been placed. Group IDs are assigned when the
    /// change is applied.
    CreateKeyspace(Keyspace),
    /// Starts rebuilding the keyspace of the same name into the given shards, which have already
    /// been placed. If sizes are given, the holders reserve space for them.
    BeginRebuild(Keyspace, Box<RebuildPlan>, Option<SpaceCheck>),
    /// Updates the rebuild that was started by the entry at the given index.
    UpdateRebuild(Index, RebuildUpdate),
    /// Deletes a keyspace and its data. The name can be reused once its holders have confirmed the
    /// deletion.
    DeleteKeyspace(KeyspaceId),
    /// Confirms that a node has removed its replicas of all keyspaces that were deleted up to a
    /// given index.
    Cleared {
        /// The node's ID.
        node: NodeId,
        /// The index of the last deletion that the node has processed.
        until: Index,
    },
    /// Confirms that a node has checkpoints of its replicas of a rebuilt keyspace.
    Stored {
        /// The node's ID.
        node: NodeId,
        /// The group of the keyspace's first shard.
        first_group: GroupId,
    },
    /// Changes the nodes or the preferred leader of a shard.
    Assign {
        /// The shard's group.
        group: GroupId,
        /// The target nodes, sorted by ID.
        nodes: Vec<NodeId>,
        /// The preferred leader.
        leader: NodeId,
    },
    /// Confirms that a shard's group has finished changing its membership to match its assignment.
    Settled {
        /// The shard's group.
        group: GroupId,
        /// The index of the entry that made the assignment.
        assigned: Index,
    },
    /// Starts or stops draining a node.
    Drain {
        /// The node's ID.
        node: NodeId,
        /// True to start draining, false to stop.
        on: bool,
    },
    /// Sets the replication factor of a keyspace.
    Replicate {
        /// The keyspace to change.
        keyspace: KeyspaceId,
        /// The new replication factor.
        replicas: usize,
    },
    /// Records the ACL state of the Consul keyspace, unless the group that reported it has been
    /// replaced.
    RememberAcls(SeenAcls),
    /// Sets the quota of a keyspace.
    SetQuota {
        /// The keyspace to change.
        keyspace: KeyspaceId,
        /// See [`Keyspace::quota`].
        quota: Option<u64>,
    },
    /// Moves a shard at an operator's request.
    Place {
        /// The shard's group.
        group: GroupId,
        /// The target nodes, sorted by ID.
        nodes: Vec<NodeId>,
    },
    /// Records the protection level that a member's configuration requests, and raises the
    /// cluster's level to match.
    Protect {
        /// The member's ID.
        node: NodeId,
        /// The requested level.
        level: Protection,
    },
    /// Records the protection level that was implied by ACLs in the data at cluster version 1. Only
    /// the first such change has an effect.
    InheritProtection(Protection),
    /// Changes users or roles.
    Users(UsersChange),
}

// Only `Change::encode` and `Change::decode` use this table. They add the format version and handle
// the special kinds defined above.
base::variants!(Change {
    1 => Bootstrap(record),
    2 => Publish { node: Fixed, client_urls: Urls, supported },
    3 => Incarnation { node: Fixed, incarnation: Fixed },
    6 => Join(member: Joining),
    7 => Promote(node: Fixed),
    9 => Move { node: Fixed, peer_urls: Urls },
    10 => Describe { node: Fixed, name: Name, site },
    11 => CreateKeyspace(keyspace: Planned),
    13 => Assign { group: Fixed, nodes: Nodes, leader: Fixed },
    14 => Settled { group: Fixed, assigned: Fixed },
    15 => Drain { node: Fixed, on: Flag },
    16 => Replicate { keyspace: Fixed, replicas: Varint },
    17 => Place { group: Fixed, nodes: Nodes },
    18 => Remove { node: Fixed, dead: Flag },
    19 => DeleteKeyspace(id: Fixed),
    20 => Cleared { node: Fixed, until: Fixed },
    21 => Users(change),
    24 => Vote { from: ZeroAsNone<Fixed>, to: ZeroAsNone<Fixed>, after: Fixed },
    25 => LimitVoters(count),
    26 => Offline { node: Fixed, on: Flag },
    27 => Dead { node: Fixed, on: Flag },
    28 => RaiseVersion(version),
    40 => Unresponsive { node: Fixed, on: Flag },
    41 => Leave(node: Fixed),
    42 => Replace { old: Fixed, new: Fixed },
    43 => SetQuota { keyspace: Fixed, quota: ZeroAsNone },
    44 => Reconfigure { change, seed: Fixed },
    45 => Confirm(servers),
    46 => Demote(node: Fixed),
    47 => BeginRebuild(keyspace: Planned, plan, sizes: Trailing),
    48 => UpdateRebuild(id, update),
    49 => Arrive(member: Arriving),
    50 => Followed { node: Fixed, since: Fixed },
    51 => Retire { node: Fixed, kept },
    52 => Identify(identity: Fixed),
    53 => Moved { node: Fixed, peer_urls: Urls },
    55 => Protect { node: Fixed, level },
    56 => InheritProtection(level),
    57 => RememberAcls(seen),
    58 => Stored { node: Fixed, first_group },
    59 => Migrate { from, to },
});

impl Change {
    /// Returns true if this change only reports how far a rebuild has got.
    pub const fn is_progress(&self) -> bool {
        matches!(
            self,
            Self::UpdateRebuild(_, RebuildUpdate::Progress(_) | RebuildUpdate::Round { .. })
        )
    }

    /// Returns true if this change can alter the set of voters.
    pub const fn changes_voters(&self) -> bool {
        matches!(
            self,
            Self::Promote(_) | Self::Vote { .. } | Self::Remove { .. } | Self::Replace { .. }
        )
    }

    /// Returns the members that this change may add.
    pub fn new_members(self) -> Vec<Member> {
        match self {
            Self::Join(member) | Self::Arrive(member) => Vec::from([member]),
            Self::Reconfigure { change, seed } => {
                change.joining.iter().map(|server| new_member(server, seed)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns true if this change can alter the server list. `Reconfigure` is not included,
    /// because it always updates the list's version itself.
    pub(super) const fn may_change_servers(&self) -> bool {
        matches!(
            self,
            Self::Bootstrap(_)
                | Self::Join(_)
                | Self::Arrive(_)
                | Self::Followed { .. }
                | Self::Demote(_)
                | Self::Promote(_)
                | Self::Remove { .. }
                | Self::Replace { .. }
                | Self::Move { .. }
                | Self::Moved { .. }
                | Self::Describe { .. }
                | Self::Confirm(_)
                | Self::BeginRebuild(..)
                | Self::UpdateRebuild(_, RebuildUpdate::Switch(_))
        )
    }

    /// Returns the cluster version that introduced this change. Nodes do not propose it at a lower
    /// version.
    pub const fn since(&self) -> Version {
        match self {
            Self::CreateKeyspace(keyspace) | Self::BeginRebuild(keyspace, ..)
                if keyspace.partition.skips_leading_delimiter =>
            {
                Version::V3
            }
            Self::BeginRebuild(_, plan, _) if !plan.non_voting.is_empty() => Version::V3,
            Self::UpdateRebuild(_, update) => update.since(),
            Self::Protect { .. }
            | Self::InheritProtection(_)
            | Self::Users(UsersChange::Open | UsersChange::Close) => Version::V2,
            Self::Identify(_) | Self::Retire { .. } | Self::Moved { .. } => Version::V2,
            Self::RememberAcls(_) => Version::V2,
            Self::Stored { .. } => Version::V4,
            Self::Bootstrap(_)
            | Self::Publish { .. }
            | Self::RaiseVersion(_)
            // No earlier release is connected to the node that proposes this.
            | Self::Migrate { .. }
            | Self::Incarnation { .. }
            | Self::Join(_)
            | Self::Promote(_)
            | Self::Vote { .. }
            | Self::LimitVoters(_)
            | Self::Offline { .. }
            | Self::Dead { .. }
            | Self::Unresponsive { .. }
            | Self::Leave(_)
            | Self::Remove { .. }
            | Self::Replace { .. }
            | Self::Move { .. }
            | Self::Describe { .. }
            | Self::CreateKeyspace(_)
            | Self::BeginRebuild(_, _, None)
            | Self::DeleteKeyspace(_)
            | Self::Cleared { .. }
            | Self::Assign { .. }
            | Self::Settled { .. }
            | Self::Drain { .. }
            | Self::Replicate { .. }
            | Self::Place { .. }
            | Self::SetQuota { .. }
            | Self::Reconfigure { .. }
            | Self::Confirm(_)
            | Self::Demote(_)
            | Self::Users(_) => Version::V1,
            Self::Arrive(_) | Self::Followed { .. } | Self::BeginRebuild(_, _, Some(_)) => {
                Version::V2
            }
        }
    }

    /// Encodes a change that a node makes on its own behalf, which requires no permissions. Use
    /// [`Change::encode_for`] for a change requested by a client.
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::from([VERSION, self.kind()]);
        self.put_fields(&mut bytes);
        bytes.into()
    }

    fn kind(&self) -> u8 {
        match self {
            Self::BeginRebuild(_, _, Some(_)) => KIND_BEGIN_SIZED_REBUILD,
            other => other.tag(),
        }
    }

    /// Decodes a change from a log entry, ignoring the caller.
    pub fn decode(body: &Bytes) -> Result<Self, CodecError> {
        Self::decode_authorized(body).map(|(_, change)| change)
    }

    /// Decodes a change together with the caller, whose permissions are checked when the change is
    /// applied.
    pub fn decode_authorized(body: &Bytes) -> Result<(Caller, Self), CodecError> {
        let mut reader = Reader::new(body.clone());
        let caller = match (reader.u8()?, reader.u8()?) {
            (VERSION, KIND_REQUESTED) => match reader.bytes()? {
                name if name.is_empty() => Caller::Anonymous,
                name => Caller::User { name, since: reader.varint()? },
            },
            _ => return Ok((Caller::Node, Self::decode_without_caller(body)?)),
        };
        Ok((caller, Self::decode_without_caller(&reader.rest())?))
    }

    /// Encodes the change together with the caller that requested it.
    pub fn encode_for(&self, caller: &Caller) -> Bytes {
        let mut bytes = Vec::from([VERSION, KIND_REQUESTED]);
        match caller {
            Caller::Node => return self.encode(),
            Caller::Administrator => return self.encode_for(&Caller::ROOT_BY_CERTIFICATE),
            Caller::User { name, since } if !name.is_empty() => {
                bytes.put_bytes(name);
                bytes.put_varint(*since);
            }
            _ if base::mutant!(NoUsersAssumed, false, true) => return self.encode(),
            Caller::User { .. } | Caller::Token { .. } | Caller::Anonymous => bytes.put_bytes(&[]),
        }
        bytes.extend_from_slice(&self.encode());
        bytes.into()
    }

    fn decode_without_caller(body: &Bytes) -> Read<Self> {
        let mut reader = Reader::new(body.clone());
        let version = reader.u8()?;
        if version != VERSION {
            return invalid("version", version);
        }
        let kind = reader.u8()?;
        let tag = if kind == KIND_BEGIN_SIZED_REBUILD { KIND_BEGIN_REBUILD } else { kind };
        match Self::take_fields(tag, &mut reader)? {
            Some(Self::Identify(ClusterIdentity(0))) => invalid("identity", 0_u8),
            Some(change) if change.kind() == kind => reader.finish().map(|()| change),
            _ => invalid("kind", kind),
        }
    }
}
