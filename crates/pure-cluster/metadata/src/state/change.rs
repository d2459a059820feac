//! Defines and encodes the commands of the metadata group.

use crate::bootstrap::Bootstrap;
use crate::codec::{
    put_member, put_nodes, put_site, put_strings, take_list, take_member, take_nodes, take_role,
    take_site, take_string, take_strings,
};
use crate::keyspace::Keyspace;
use crate::member::{Member, Role, Site, new_member};
use crate::protection::Protection;
use crate::rebuild::{RebuildPlan, RebuildUpdate, SpaceCheck};
use crate::state::keyspaces::{put_keyspace, take_keyspace, take_quota};
use crate::users::{Caller, UsersChange};
use crate::version::{Supported, Version};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::limits::VOTERS_MAX;
use base::{ClusterIdentity, GroupId, Incarnation, Index, KeyspaceId, NodeId};
use bytes::Bytes;
use consensus::kind::ProtocolKind;
use consensus::quorum::{Quorum, Voters};
use model::acl_memory::SeenAcls;
use model::codec::Codec;
use model::servers::{Reconfiguration, Server};

const VERSION: u8 = 5;
const KIND_BOOTSTRAP: u8 = 1;
const KIND_PUBLISH: u8 = 2;
const KIND_INCARNATION: u8 = 3;
const KIND_JOIN: u8 = 6;
const KIND_PROMOTE: u8 = 7;
const KIND_MOVE: u8 = 9;
const KIND_MOVED: u8 = 53;
const KIND_DESCRIBE: u8 = 10;
const KIND_CREATE_KEYSPACE: u8 = 11;
const KIND_ASSIGN: u8 = 13;
const KIND_SETTLED: u8 = 14;
const KIND_DRAIN: u8 = 15;
const KIND_REPLICATE: u8 = 16;
const KIND_SET_QUOTA: u8 = 43;
const KIND_PLACE: u8 = 17;
const KIND_REMOVE: u8 = 18;
const KIND_DELETE_KEYSPACE: u8 = 19;
const KIND_CLEARED: u8 = 20;
const KIND_USERS: u8 = 21;
const KIND_REQUESTED: u8 = 23;
const KIND_VOTE: u8 = 24;
const KIND_LIMIT_VOTERS: u8 = 25;
const KIND_OFFLINE: u8 = 26;
const KIND_DEAD: u8 = 27;
const KIND_RAISE_VERSION: u8 = 28;
const KIND_SILENT: u8 = 40;
const KIND_LEAVE: u8 = 41;
const KIND_REPLACE: u8 = 42;
const KIND_RECONFIGURE: u8 = 44;
const KIND_CONFIRM: u8 = 45;
const KIND_DEMOTE: u8 = 46;
const KIND_BEGIN_REBUILD: u8 = 47;
const KIND_UPDATE_REBUILD: u8 = 48;
const KIND_ARRIVE: u8 = 49;
const KIND_FOLLOWED: u8 = 50;
const KIND_RETIRE: u8 = 51;
const KIND_IDENTIFY: u8 = 52;
const KIND_BEGIN_SIZED_REBUILD: u8 = 54;
const KIND_PROTECT: u8 = 55;
const KIND_INHERIT: u8 = 56;
const KIND_REMEMBER_ACLS: u8 = 57;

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
        let mut bytes = Vec::new();
        bytes.put_u8(VERSION);
        match self {
            Self::Bootstrap(record) => put_bootstrap(&mut bytes, record),
            Self::Publish { node, client_urls, supported } => {
                bytes.put_u8(KIND_PUBLISH);
                bytes.put_u64(node.0);
                put_strings(&mut bytes, client_urls);
                supported.put(&mut bytes);
            }
            Self::RaiseVersion(version) => {
                bytes.put_u8(KIND_RAISE_VERSION);
                bytes.put_u16(version.0);
            }
            Self::Incarnation { node, incarnation } => {
                bytes.put_u8(KIND_INCARNATION);
                bytes.put_u64(node.0);
                bytes.put_u64(incarnation.0);
            }
            Self::Join(member) => {
                bytes.put_u8(KIND_JOIN);
                put_member(&mut bytes, member);
                bytes.put_u8(member.role as u8);
                member.listing.put(&mut bytes);
            }
            Self::Promote(node) => {
                bytes.put_u8(KIND_PROMOTE);
                bytes.put_u64(node.0);
            }
            Self::Remove { node, dead } => put_switch(&mut bytes, KIND_REMOVE, *node, *dead),
            Self::Replace { old, new } => {
                bytes.put_u8(KIND_REPLACE);
                [old, new].iter().for_each(|node| bytes.put_u64(node.0));
            }
            Self::Move { node, peer_urls } => put_urls(&mut bytes, KIND_MOVE, *node, peer_urls),
            Self::Moved { node, peer_urls } => put_urls(&mut bytes, KIND_MOVED, *node, peer_urls),
            Self::Vote { from, to, after } => {
                bytes.put_u8(KIND_VOTE);
                [from, to].iter().for_each(|node| bytes.put_u64(node.unwrap_or_default().0));
                bytes.put_u64(after.0);
            }
            Self::LimitVoters(count) => bytes.extend([KIND_LIMIT_VOTERS, *count]),
            Self::Offline { node, on } => put_switch(&mut bytes, KIND_OFFLINE, *node, *on),
            Self::Dead { node, on } => put_switch(&mut bytes, KIND_DEAD, *node, *on),
            Self::Silent { node, on } => put_switch(&mut bytes, KIND_SILENT, *node, *on),
            Self::Describe { node, name, site } => {
                bytes.put_u8(KIND_DESCRIBE);
                bytes.put_u64(node.0);
                bytes.put_bytes(name.as_bytes());
                put_site(&mut bytes, site);
            }
            Self::Users(change) => {
                bytes.put_u8(KIND_USERS);
                change.put(&mut bytes);
            }
            Self::Protect { node, level } => {
                bytes.put_u8(KIND_PROTECT);
                bytes.put_u64(node.0);
                bytes.put_u8(*level as u8);
            }
            Self::InheritProtection(level) => bytes.extend([KIND_INHERIT, *level as u8]),
            other => other.put_of_servers(&mut bytes),
        }
        bytes.into()
    }

    /// Encodes the commands of the identity, of transitions and of the list of servers.
    fn put_of_servers(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Reconfigure { change, seed } => {
                bytes.put_u8(KIND_RECONFIGURE);
                change.put(bytes);
                bytes.put_u64(*seed);
            }
            Self::Arrive(member) => {
                bytes.put_u8(KIND_ARRIVE);
                put_member(bytes, member);
            }
            Self::Followed { node, since } => {
                bytes.put_u8(KIND_FOLLOWED);
                bytes.put_u64(node.0);
                bytes.put_u64(since.0);
            }
            Self::Retire { node, kept } => {
                bytes.put_u8(KIND_RETIRE);
                bytes.put_u64(node.0);
                bytes.put_varint(*kept);
            }
            Self::Identify(identity) => {
                bytes.put_u8(KIND_IDENTIFY);
                bytes.put_u64(identity.0);
            }
            Self::Confirm(servers) => {
                bytes.put_u8(KIND_CONFIRM);
                servers.put(bytes);
            }
            Self::Demote(node) => {
                bytes.put_u8(KIND_DEMOTE);
                bytes.put_u64(node.0);
            }
            other => other.put_of_keyspaces(bytes),
        }
    }

    /// Encodes the keyspace commands.
    fn put_of_keyspaces(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::CreateKeyspace(keyspace) => {
                bytes.put_u8(KIND_CREATE_KEYSPACE);
                put_keyspace(bytes, keyspace);
            }
            Self::BeginRebuild(keyspace, plan, sizes) => {
                bytes.put_u8(sizes.map_or(KIND_BEGIN_REBUILD, |_| KIND_BEGIN_SIZED_REBUILD));
                put_keyspace(bytes, keyspace);
                plan.put(bytes);
                if let Some(sizes) = sizes {
                    sizes.put(bytes);
                }
            }
            Self::UpdateRebuild(id, update) => {
                bytes.put_u8(KIND_UPDATE_REBUILD);
                id.put(bytes);
                update.put(bytes);
            }
            Self::DeleteKeyspace(id) => {
                bytes.put_u8(KIND_DELETE_KEYSPACE);
                bytes.put_u64(id.0);
            }
            Self::Cleared { node, until } => {
                bytes.put_u8(KIND_CLEARED);
                bytes.put_u64(node.0);
                bytes.put_u64(until.0);
            }
            Self::Assign { group, nodes, leader } => {
                bytes.put_u8(KIND_ASSIGN);
                bytes.put_u64(group.0);
                put_nodes(bytes, nodes);
                bytes.put_u64(leader.0);
            }
            Self::Settled { group, assigned } => {
                bytes.put_u8(KIND_SETTLED);
                bytes.put_u64(group.0);
                bytes.put_u64(assigned.0);
            }
            Self::Drain { node, on } => put_switch(bytes, KIND_DRAIN, *node, *on),
            Self::Leave(node) => {
                bytes.put_u8(KIND_LEAVE);
                bytes.put_u64(node.0);
            }
            Self::Replicate { keyspace, replicas } => {
                bytes.put_u8(KIND_REPLICATE);
                bytes.put_u64(keyspace.0);
                bytes.put_varint(*replicas as u64);
            }
            Self::Place { group, nodes } => {
                bytes.put_u8(KIND_PLACE);
                bytes.put_u64(group.0);
                put_nodes(bytes, nodes);
            }
            Self::SetQuota { keyspace, quota } => {
                bytes.put_u8(KIND_SET_QUOTA);
                bytes.put_u64(keyspace.0);
                bytes.put_varint(quota.unwrap_or(0));
            }
            Self::RememberAcls(seen) => {
                bytes.put_u8(KIND_REMEMBER_ACLS);
                seen.put(bytes);
            }
            // `encode` handles the other variants.
            _ => {}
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
            _ => return Ok((Caller::Node, Self::take(body)?)),
        };
        Ok((caller, Self::take(&reader.rest())?))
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

    #[expect(clippy::too_many_lines, reason = "one arm for each kind of change")]
    fn take(body: &Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(body.clone());
        let version = reader.u8()?;
        if version != VERSION {
            return Err(CodecError::Invalid { what: "version", got: u64::from(version) });
        }
        let change = match reader.u8()? {
            KIND_BOOTSTRAP => Self::Bootstrap(take_bootstrap(&mut reader)?),
            KIND_IDENTIFY => match reader.u64()? {
                0 => return Err(CodecError::Invalid { what: "identity", got: 0 }),
                number => Self::Identify(ClusterIdentity(number)),
            },
            KIND_PUBLISH => Self::Publish {
                node: NodeId(reader.u64()?),
                client_urls: take_strings(&mut reader)?,
                supported: Supported::take(&mut reader)?,
            },
            KIND_RAISE_VERSION => Self::RaiseVersion(Version(reader.u16()?)),
            KIND_INCARNATION => Self::Incarnation {
                node: NodeId(reader.u64()?),
                incarnation: Incarnation(reader.u64()?),
            },
            KIND_JOIN => {
                let member = take_member(&mut reader)?;
                let role = take_role(&mut reader)?;
                Self::Join(Member { role, listing: Codec::take(&mut reader)?, ..member })
            }
            KIND_ARRIVE => {
                Self::Arrive(Member { role: Role::Standby, ..take_member(&mut reader)? })
            }
            KIND_FOLLOWED => {
                Self::Followed { node: NodeId(reader.u64()?), since: Index(reader.u64()?) }
            }
            KIND_RECONFIGURE => {
                Self::Reconfigure { change: Codec::take(&mut reader)?, seed: reader.u64()? }
            }
            KIND_RETIRE => Self::Retire { node: NodeId(reader.u64()?), kept: reader.varint()? },
            KIND_CONFIRM => Self::Confirm(Codec::take(&mut reader)?),
            KIND_DEMOTE => Self::Demote(NodeId(reader.u64()?)),
            KIND_PROMOTE => Self::Promote(NodeId(reader.u64()?)),
            KIND_REMOVE => Self::Remove { node: NodeId(reader.u64()?), dead: reader.u8()? != 0 },
            KIND_REPLACE => {
                Self::Replace { old: NodeId(reader.u64()?), new: NodeId(reader.u64()?) }
            }
            KIND_MOVE => {
                Self::Move { node: NodeId(reader.u64()?), peer_urls: take_strings(&mut reader)? }
            }
            KIND_MOVED => {
                Self::Moved { node: NodeId(reader.u64()?), peer_urls: take_strings(&mut reader)? }
            }
            KIND_DESCRIBE => Self::Describe {
                node: NodeId(reader.u64()?),
                name: take_string(&mut reader)?,
                site: take_site(&mut reader)?,
            },
            KIND_VOTE => {
                let node = |id| (id != 0).then_some(NodeId(id));
                let from = node(reader.u64()?);
                let to = node(reader.u64()?);
                Self::Vote { from, to, after: Index(reader.u64()?) }
            }
            KIND_LIMIT_VOTERS => Self::LimitVoters(reader.u8()?),
            KIND_OFFLINE => Self::Offline { node: NodeId(reader.u64()?), on: reader.u8()? != 0 },
            KIND_DEAD => Self::Dead { node: NodeId(reader.u64()?), on: reader.u8()? != 0 },
            KIND_SILENT => Self::Silent { node: NodeId(reader.u64()?), on: reader.u8()? != 0 },
            KIND_LEAVE => Self::Leave(NodeId(reader.u64()?)),
            KIND_CREATE_KEYSPACE => Self::CreateKeyspace(take_keyspace(&mut reader)?),
            KIND_BEGIN_REBUILD => {
                Self::BeginRebuild(take_keyspace(&mut reader)?, Codec::take(&mut reader)?, None)
            }
            KIND_BEGIN_SIZED_REBUILD => Self::BeginRebuild(
                take_keyspace(&mut reader)?,
                Codec::take(&mut reader)?,
                Some(Codec::take(&mut reader)?),
            ),
            KIND_UPDATE_REBUILD => {
                Self::UpdateRebuild(Codec::take(&mut reader)?, Codec::take(&mut reader)?)
            }
            KIND_DELETE_KEYSPACE => Self::DeleteKeyspace(KeyspaceId(reader.u64()?)),
            KIND_CLEARED => {
                Self::Cleared { node: NodeId(reader.u64()?), until: Index(reader.u64()?) }
            }
            KIND_ASSIGN => Self::Assign {
                group: GroupId(reader.u64()?),
                nodes: take_nodes(&mut reader)?,
                leader: NodeId(reader.u64()?),
            },
            KIND_SETTLED => {
                Self::Settled { group: GroupId(reader.u64()?), assigned: Index(reader.u64()?) }
            }
            KIND_DRAIN => Self::Drain { node: NodeId(reader.u64()?), on: reader.u8()? != 0 },
            KIND_REPLICATE => {
                let keyspace = KeyspaceId(reader.u64()?);
                let replicas = usize::try_from(reader.varint()?).unwrap_or(usize::MAX);
                Self::Replicate { keyspace, replicas }
            }
            KIND_PLACE => {
                Self::Place { group: GroupId(reader.u64()?), nodes: take_nodes(&mut reader)? }
            }
            KIND_REMEMBER_ACLS => Self::RememberAcls(Codec::take(&mut reader)?),
            KIND_SET_QUOTA => Self::SetQuota {
                keyspace: KeyspaceId(reader.u64()?),
                quota: take_quota(&mut reader)?,
            },
            KIND_PROTECT => {
                Self::Protect { node: NodeId(reader.u64()?), level: Protection::take(&mut reader)? }
            }
            KIND_INHERIT => Self::InheritProtection(Protection::take(&mut reader)?),
            KIND_USERS => Self::Users(UsersChange::take(&mut reader)?),
            kind => return Err(CodecError::Invalid { what: "kind", got: u64::from(kind) }),
        };
        reader.finish().map(|()| change)
    }
}

fn put_switch(bytes: &mut Vec<u8>, kind: u8, node: NodeId, on: bool) {
    bytes.put_u8(kind);
    bytes.put_u64(node.0);
    bytes.put_u8(u8::from(on));
}

fn put_bootstrap(bytes: &mut Vec<u8>, record: &Bootstrap) {
    bytes.put_u8(KIND_BOOTSTRAP);
    bytes.put_u8(record.protocol as u8);
    bytes.put_bytes(record.token.as_bytes());
    bytes.put_varint(record.members.len() as u64);
    record.members.iter().for_each(|member| put_member(bytes, member));
    bytes.put_u8(u8::from(record.voters.is_majority()));
    if !record.voters.is_majority() {
        put_quorums(bytes, &record.voters);
    }
}

fn take_bootstrap(reader: &mut Reader) -> Result<Bootstrap, CodecError> {
    let got = reader.u8()?;
    let protocol = ProtocolKind::from_u8(got)
        .ok_or(CodecError::Invalid { what: "protocol", got: got.into() })?;
    let token = take_string(reader)?;
    let members = take_list(reader, VOTERS_MAX, take_member)?;
    let majority = Voters::majority(members.iter().map(|member| member.id));
    let voters = if reader.u8()? != 0 { majority } else { take_quorums(reader, &majority)? };
    Ok(Bootstrap { token, protocol, members, voters, joined: None })
}

fn put_quorums(bytes: &mut Vec<u8>, voters: &Voters) {
    bytes.put_u32(voters.least(Quorum::Claim));
    bytes.put_u32(voters.least(Quorum::Commit));
    voters.votes().iter().for_each(|(_, weight)| bytes.put_u32(*weight));
}

/// Decodes the voters' weights and the quorum thresholds.
fn take_quorums(reader: &mut Reader, voters: &Voters) -> Result<Voters, CodecError> {
    let claim = reader.u32()?;
    let commit = reader.u32()?;
    let votes: Result<_, _> = voters.ids().map(|id| Ok((id, reader.u32()?))).collect();
    let invalid = CodecError::Invalid { what: "quorums", got: claim.into() };
    Voters::weighted(votes?, Some(claim), Some(commit)).map_err(|_| invalid)
}

fn put_urls(bytes: &mut Vec<u8>, kind: u8, node: NodeId, urls: &[String]) {
    bytes.put_u8(kind);
    bytes.put_u64(node.0);
    put_strings(bytes, urls);
}
