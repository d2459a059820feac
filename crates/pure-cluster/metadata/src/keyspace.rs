//! Describes keyspaces: their partitioning, their shard placement, and changes to them.

use crate::rebuild::{RebuildPlan, RebuildUpdate, Shortfall, SpaceCheck};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
pub use any_model::ServiceKind;
use base::{GroupId, Index, KeyspaceId, NodeId};
use consensus::kind::ProtocolKind;
use core::fmt;
use model::Shards;
use model::acl_memory::SeenAcls;
pub use placement::partition::Partition;
use placement::plan::PlanError;

/// A keyspace other than `default`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keyspace {
    /// Its id, which follows from its name.
    pub id: KeyspaceId,
    /// Its name.
    pub name: String,
    /// The part of a key that selects its shard.
    pub partition: Partition,
    /// Which data model it has.
    pub service: ServiceKind,
    /// The consensus protocol of its groups.
    pub protocol: ProtocolKind,
    /// The replication factor.
    pub replicas: usize,
    /// No operator has set `replicas`, so it follows the members: see [`crate::state::Metadata::usual_replicas`].
    pub has_automatic_replicas: bool,
    /// Bytes of data and history that its shards may hold together; `None` selects the setting of each node.
    pub quota: Option<u64>,
    /// Its shards; they share the slots evenly, in this order.
    pub shards: Vec<Shard>,
}

impl Keyspace {
    /// How it is spread over its shards.
    pub const fn spread(&self) -> Shards {
        Shards { partition: self.partition, count: self.shards.len() }
    }

    /// The group of a shard, by the number of the shard.
    pub fn group(&self, shard: usize) -> Option<GroupId> {
        self.shards.get(shard).map(|shard| shard.group)
    }
}

/// A part of a keyspace, with a log of its own.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Shard {
    /// The group that replicates it.
    pub group: GroupId,
    /// The assigned nodes, ascending. Each is a holder and a member, and no learner (I212).
    pub nodes: Vec<NodeId>,
    /// The index of the metadata entry that created it.
    pub made: Index,
    /// The initial members of its group.
    pub founders: Vec<NodeId>,
    /// The possible members of the group: the assigned nodes, and former ones whose removal the group has not
    /// confirmed yet. No node is named twice, and some member has a complete replica (I212).
    pub holders: Vec<Holder>,
    /// The index of the metadata entry that last changed `nodes`.
    pub assigned: Index,
    /// The index of the metadata entry that last confirmed a completed move; initially `made`. A node that has been a
    /// holder since then or longer has a complete replica.
    pub settled: Index,
    /// The preferred leader.
    pub leader: NodeId,
    /// Whether a move to `nodes` is in progress. Otherwise they are the only holders, and all are complete (I212).
    pub moving: bool,
}

/// A node that may take part in the group of a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Holder {
    /// Which node.
    pub node: NodeId,
    /// The index of the metadata entry that made it a holder. A node that leaves and returns starts empty with a new
    /// index, which invalidates the data of its earlier replica.
    pub since: Index,
}

/// The parameters of a keyspace to create.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewKeyspace {
    /// Its name.
    pub name: String,
    /// Which data model it has.
    pub service: ServiceKind,
    /// How many shards it has.
    pub shards: usize,
    /// How many nodes hold each; `None` leaves that to the cluster, now and as it grows or shrinks.
    pub replicas: Option<usize>,
    /// The part of a key that selects its shard.
    pub partition: Partition,
    /// The consensus protocol; `None` selects the cluster's bootstrap protocol.
    pub protocol: Option<ProtocolKind>,
}

/// A requested change to the keyspaces.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyspaceChange {
    /// Create a keyspace.
    Create(NewKeyspace),
    /// Begin to rebuild a keyspace into shards like those of a new one. An existing keyspace keeps its number of replicas.
    BeginRebuild(NewKeyspace, Box<RebuildPlan>, SpaceCheck),
    /// Change the rebuild that this metadata entry began.
    UpdateRebuild(Index, RebuildUpdate),
    /// Delete a keyspace and its data.
    Remove(KeyspaceId),
    /// Start or stop draining a node, for example before removal or long downtime.
    Drain {
        /// Which node.
        node: NodeId,
        /// Whether the node is drained.
        on: bool,
    },
    /// Begin or end the maintenance of a node. Meanwhile it keeps its vote and its shards, however long it is silent.
    Offline {
        /// Which node.
        node: NodeId,
        /// Whether the node is offline.
        on: bool,
    },
    /// Set the replication factor of a keyspace.
    Replicate {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// How many.
        replicas: usize,
    },
    /// Remember the ACLs of Consul's keyspace. Only a node asks.
    RememberAcls(SeenAcls),
    /// Set the quota of a keyspace.
    SetQuota {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// See [`Keyspace::quota`].
        quota: Option<u64>,
    },
    /// Move a shard to the given nodes.
    Place {
        /// Its group.
        group: GroupId,
        /// The target nodes, in any order.
        nodes: Vec<NodeId>,
    },
}

/// Why a keyspace change was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyspaceError {
    /// The name is empty, too long, or has other characters than a-z, 0-9, `-`, `_` and `.`.
    Name,
    /// There is a keyspace of this name.
    Exists,
    /// A keyspace of this name was deleted, but the given node may still serve it.
    Deleted(NodeId),
    /// Too many shards of deleted keyspaces may still be on nodes, such as this one.
    Unconfirmed(NodeId),
    /// There is no such keyspace.
    Unknown,
    /// The keyspace `default` cannot be deleted or rebuilt.
    Default,
    /// The number of shards is out of range.
    Shards {
        /// The requested number.
        wanted: usize,
        /// The largest possible number.
        most: usize,
    },
    /// The limit on keyspaces is reached.
    TooMany,
    /// The shards cannot be placed.
    Plan(PlanError),
    /// Without the node, fewer nodes could hold shards than a shard has replicas.
    TooFewHolders {
        /// The largest replication factor of any keyspace.
        replicas: usize,
    },
    /// The node is a learner, which holds no shards.
    Learner,
    /// There is no such member.
    NoMember,
    /// The replication factor is above [`base::limits::VOTERS_MAX`].
    Replicas,
    /// There is no such shard.
    NoShard,
    /// A shard cannot be held by these nodes.
    Nodes,
    /// The shard is already moving.
    Moving,
    /// The target node has sent no recent heartbeat.
    Away(NodeId),
    /// A rebuild is running, and only one may at a time.
    Rebuilding,
    /// That rebuild has ended, or is past the point at which this change is possible.
    NoRebuild,
    /// The keyspace was rebuilt or created again since the rebuild was planned.
    Replaced,
    /// The keyspace has another data model than the backup.
    OtherService,
    /// A shard that is to be recovered could still have a quorum.
    NotLost,
    /// The new shards of a rebuild would not fit on a member that must hold some.
    NoRoom(Shortfall),
    /// The membership changed concurrently. Nothing was done, and the request can be retried.
    Changed,
}

impl fmt::Display for KeyspaceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name => write!(
                f,
                "a keyspace has a name of 1 to {} letters out of a-z, 0-9, -, _ and .",
                base::limits::KEYSPACE_NAME_BYTES_MAX
            ),
            Self::Exists => f.write_str("there is a keyspace of this name"),
            Self::Deleted(node) => write!(
                f,
                "the keyspace of this name was deleted, and {node} has not removed it yet: try again, \
                 or remove that member if it is gone for good"
            ),
            Self::Unconfirmed(node) => write!(
                f,
                "{node} and others have not removed the shards of deleted keyspaces yet: try again, \
                 or remove the members that are gone for good"
            ),
            Self::Unknown => f.write_str("there is no such keyspace"),
            Self::Default => f.write_str("the keyspace default is always there, and keeps its group"),
            Self::Shards { wanted, most } => write!(f, "{wanted} shards: there may be 1 to {most}"),
            Self::TooMany => {
                write!(
                    f,
                    "there are {} keyspaces, as many as there may be",
                    base::limits::KEYSPACES_MAX
                )
            }
            Self::Plan(why) => why.fmt(f),
            Self::TooFewHolders { replicas } => write!(
                f,
                "a keyspace has {replicas} replicas, and the other nodes are too few to hold them: add or \
                 undrain a node first"
            ),
            Self::Learner => f.write_str("this member is a learner, which holds no shards"),
            Self::NoMember => f.write_str("there is no such member"),
            Self::Replicas => {
                write!(f, "a shard has at most {} replicas", base::limits::VOTERS_MAX)
            }
            Self::NoShard => f.write_str("there is no such shard"),
            Self::Nodes => f.write_str(
                "a shard is held by as many members as its keyspace has replicas, each named once, \
                 and neither a learner nor drained",
            ),
            Self::Moving => f.write_str("the shard is moving already: wait until it is there"),
            Self::Away(node) => {
                write!(f, "{node} has not been heard lately: it could take nothing")
            }
            Self::Rebuilding => f.write_str("a keyspace is being rebuilt: wait for that, or cancel it; `trimaran keyspace ls` shows it"),
            Self::NoRebuild => f.write_str("that rebuild has switched to its new shards, or was cancelled"),
            Self::Replaced => f.write_str("the keyspace got other shards meanwhile: try again"),
            Self::OtherService => f.write_str("the keyspace is of another API than the backup"),
            Self::NotLost => f.write_str("a shard has a leader, or its remaining holders are a quorum, so it is not lost"),
            Self::NoRoom(shortfall) => write!(f, "the new shards need {}", shortfall.describe(shortfall.node)),
            Self::Changed => f.write_str("members came or went meanwhile: try again"),
        }
    }
}

impl core::error::Error for KeyspaceError {}

/// Whether this can be the name of a keyspace.
pub fn is_name(name: &str) -> bool {
    let fits = (1..=base::limits::KEYSPACE_NAME_BYTES_MAX).contains(&name.len());
    let allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || b"-_.".contains(&it);
    fits && name.bytes().all(allowed)
}
