//! Defines and encodes the commands of the metadata group.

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
/// Precedes a caller and the change that it has requested.
const KIND_REQUESTED: u8 = 23;
/// [`Change::BeginRebuild`] has two kinds, because release 0.1 reads only the one without sizes.
const KIND_BEGIN_REBUILD: u8 = 47;
const KIND_BEGIN_SIZED_REBUILD: u8 = 54;

/// A command of the metadata group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// The first entry of every cluster: the record it was started from.
    Bootstrap(Bootstrap),
    /// Gives the cluster its identity, unless it has one. No request of a client leads to this change.
    Identify(ClusterIdentity),
    /// Publishes what may change at each start of a member.
    Publish {
        /// Which member.
        node: NodeId,
        /// Where clients reach it.
        client_urls: Vec<String>,
        /// The cluster versions that its build supports.
        supported: Supported,
    },
    /// Raises the cluster version, if every member supports the new one.
    RaiseVersion(Version),
    /// Registers a member's incarnation. A node with the same id and another incarnation has lost its disk.
    Incarnation {
        /// Which member.
        node: NodeId,
        /// The incarnation of its disk.
        incarnation: Incarnation,
    },
    /// Adds a standby or a learner under an unused id.
    Join(Member),
    /// Adds a standby that has asked for that itself. It takes the place of a missing voter if there is one.
    Arrive(Member),
    /// Confirms that every group has committed the change of a member, and so ends its transition.
    Followed {
        /// Which member.
        node: NodeId,
        /// The entry that changed it.
        since: Index,
    },
    /// Makes a learner a voter, or a standby if no vote is free.
    Promote(NodeId),
    /// Moves one vote.
    Vote {
        /// The voter that becomes a standby; `None` for a free vote.
        from: Option<NodeId>,
        /// The standby that becomes a voter; `None` if there are too many voters.
        to: Option<NodeId>,
        /// The last change of roles that the proposer knew. After a later one, this change is ignored.
        after: Index,
    },
    /// Sets how many members vote at most, 1 to [`VOTERS_MAX`].
    LimitVoters(u8),
    /// Begins or ends the maintenance of a member.
    Offline {
        /// Which member.
        node: NodeId,
        /// Whether it is offline.
        on: bool,
    },
    /// Declares a member dead unless it is offline, or takes that back.
    Dead {
        /// Which member.
        node: NodeId,
        /// Whether it is dead.
        on: bool,
    },
    /// Records that no voter hears a member, or that one does again.
    Silent {
        /// Which member.
        node: NodeId,
        /// Whether it is silent.
        on: bool,
    },
    /// Drains a member that is about to be removed, if the others can hold what operators have asked for.
    Leave(NodeId),
    /// Marks a member as leaving, if enough others stay. The planner then takes its vote and its shards, and removes it.
    Retire {
        /// Which member.
        node: NodeId,
        /// How many running voters must stay.
        kept: u64,
    },
    /// Removes a member permanently.
    Remove {
        /// Which member.
        node: NodeId,
        /// Remove it even if it holds shards.
        dead: bool,
    },
    /// A member says where it is now. Another one may still be recorded there, as when two have swapped.
    Moved {
        /// The member.
        node: NodeId,
        /// Where other nodes reach it.
        peer_urls: Vec<String>,
    },
    /// Retires the id of a member that has lost its disk, and gives its place to a new one.
    Replace {
        /// Its id so far.
        old: NodeId,
        /// An unused id.
        new: NodeId,
    },
    /// Changes the list of servers.
    Reconfigure {
        /// How.
        change: Reconfiguration,
        /// A random number, from which the ids of new members follow.
        seed: u64,
    },
    /// Gives members without a listing, and unconfirmed ones, these lines of a voter's configuration file.
    Confirm(Vec<Server>),
    /// Makes a standby a learner, if the list of servers asks for that and it holds no shards.
    Demote(NodeId),
    /// Changes a member's peer URLs.
    Move {
        /// Which member.
        node: NodeId,
        /// Where other nodes reach it.
        peer_urls: Vec<String>,
    },
    /// Publishes what is unknown when a member is added.
    Describe {
        /// Which member.
        node: NodeId,
        /// Its name.
        name: String,
        /// Its zone and weight.
        site: Site,
    },
    /// Creates a keyspace with placed shards. Group ids are assigned when this is applied.
    CreateKeyspace(Keyspace),
    /// Creates the placed shards into which the keyspace of the same name is rebuilt. Their holders reserve the space for the sizes.
    BeginRebuild(Keyspace, Box<RebuildPlan>, Option<SpaceCheck>),
    /// Changes the rebuild that this entry began.
    UpdateRebuild(Index, RebuildUpdate),
    /// Deletes a keyspace and its data. The name is free once its nodes have confirmed the deletion.
    DeleteKeyspace(KeyspaceId),
    /// Confirms that a node has removed all keyspaces deleted up to an index.
    Cleared {
        /// Which node.
        node: NodeId,
        /// The entry.
        until: Index,
    },
    /// Assigns a shard to other nodes or to another leader.
    Assign {
        /// The group of the shard.
        group: GroupId,
        /// The target nodes, ascending.
        nodes: Vec<NodeId>,
        /// The preferred leader.
        leader: NodeId,
    },
    /// Confirms that a shard's group has reached its assigned membership.
    Settled {
        /// The group.
        group: GroupId,
        /// The index of the assignment.
        assigned: Index,
    },
    /// Starts or stops draining a node.
    Drain {
        /// Which node.
        node: NodeId,
        /// Whether the node is drained.
        on: bool,
    },
    /// Sets the replication factor of a keyspace.
    Replicate {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// How many.
        replicas: usize,
    },
    /// Records the ACLs of Consul's keyspace, unless their group has been replaced.
    RememberAcls(SeenAcls),
    /// Sets the quota of a keyspace.
    SetQuota {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// See [`Keyspace::quota`].
        quota: Option<u64>,
    },
    /// Moves a shard at an operator's request.
    Place {
        /// The group of the shard.
        group: GroupId,
        /// The target nodes, ascending.
        nodes: Vec<NodeId>,
    },
    /// Records the level that the configuration of a member asks for, and raises the cluster's to it.
    Protect {
        /// Which member.
        node: NodeId,
        /// What it asks for.
        level: Protection,
    },
    /// Records, once, the level that the ACLs in the data of cluster version 1 have implied.
    InheritProtection(Protection),
    /// Users or roles change.
    Users(UsersChange),
}

// Only `Change::encode` and `Change::decode` use this table: they add the version and the kinds above.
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
    40 => Silent { node: Fixed, on: Flag },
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
});

impl Change {
    /// Whether it may change the voters.
    pub const fn is_of_voters(&self) -> bool {
        matches!(
            self,
            Self::Promote(_) | Self::Vote { .. } | Self::Remove { .. } | Self::Replace { .. }
        )
    }

    /// The members that it may add.
    pub fn new_members(self) -> Vec<Member> {
        match self {
            Self::Join(member) | Self::Arrive(member) => Vec::from([member]),
            Self::Reconfigure { change, seed } => {
                change.joining.iter().map(|server| new_member(server, seed)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Whether it may change what the list of servers shows. A reconfiguration always counts as a change.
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

    /// The version that introduced it. No node proposes it at a lower cluster version.
    pub const fn since(&self) -> Version {
        match self {
            Self::CreateKeyspace(keyspace) | Self::BeginRebuild(keyspace, ..)
                if keyspace.partition.skips_leading_delimiter =>
            {
                Version::V3
            }
            Self::BeginRebuild(_, plan, _) if !plan.non_voting.is_empty() => Version::V3,
            Self::Protect { .. }
            | Self::InheritProtection(_)
            | Self::Users(UsersChange::Open | UsersChange::Close) => Version::V2,
            Self::Identify(_) | Self::Retire { .. } | Self::Moved { .. } => Version::V2,
            Self::RememberAcls(_) => Version::V2,
            Self::Bootstrap(_)
            | Self::Publish { .. }
            | Self::RaiseVersion(_)
            | Self::Incarnation { .. }
            | Self::Join(_)
            | Self::Promote(_)
            | Self::Vote { .. }
            | Self::LimitVoters(_)
            | Self::Offline { .. }
            | Self::Dead { .. }
            | Self::Silent { .. }
            | Self::Leave(_)
            | Self::Remove { .. }
            | Self::Replace { .. }
            | Self::Move { .. }
            | Self::Describe { .. }
            | Self::CreateKeyspace(_)
            | Self::BeginRebuild(_, _, None)
            | Self::UpdateRebuild(..)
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

    /// The entry's bytes for a node's own change, which needs no rights. A client's takes [`Change::encode_for`].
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

    /// Reads an entry's bytes.
    pub fn decode(body: &Bytes) -> Result<Self, CodecError> {
        Self::decode_authorized(body).map(|(_, change)| change)
    }

    /// Decodes a change and the caller whose rights are checked when it is applied.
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

    /// Encodes the change with the caller that has requested it.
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
