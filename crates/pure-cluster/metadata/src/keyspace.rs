//! Describes keyspaces: their partitioning, their shard placement, and changes to them.

use crate::rebuild::{RebuildPlan, RebuildUpdate, Shortfall, SpaceCheck};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
pub use any_model::ServiceKind;
use base::limits::{KEYSPACE_NAME_BYTES_MAX, KEYSPACES_MAX, VOTERS_MAX};
use base::{GroupId, Index, KeyspaceId, NodeId};
use consensus::kind::ProtocolKind;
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
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyspaceError {
    /// The name is empty, too long, or has other characters than a-z, 0-9, `-`, `_` and `.`.
    #[error(
        "a keyspace has a name of 1 to {KEYSPACE_NAME_BYTES_MAX} letters out of a-z, 0-9, -, _ and ."
    )]
    Name,
    /// There is a keyspace of this name.
    #[error("there is a keyspace of this name")]
    Exists,
    /// A keyspace of this name was deleted, but the given node may still serve it.
    #[error(
        "the keyspace of this name was deleted, and {0} has not removed it yet: try again, \
         or remove that member if it is gone for good"
    )]
    Deleted(NodeId),
    /// Too many shards of deleted keyspaces may still be on nodes, such as this one.
    #[error(
        "{0} and others have not removed the shards of deleted keyspaces yet: try again, \
         or remove the members that are gone for good"
    )]
    Unconfirmed(NodeId),
    /// There is no such keyspace.
    #[error("there is no such keyspace")]
    Unknown,
    /// The keyspace `default` cannot be deleted or rebuilt.
    #[error("the keyspace default is always there, and keeps its group")]
    Default,
    /// The number of shards is out of range.
    #[error("{wanted} shards: there may be 1 to {most}")]
    Shards {
        /// The requested number.
        wanted: usize,
        /// The largest possible number.
        most: usize,
    },
    /// The limit on keyspaces is reached.
    #[error("there are {KEYSPACES_MAX} keyspaces, as many as there may be")]
    TooMany,
    /// The shards cannot be placed.
    #[error("{0}")]
    Plan(PlanError),
    /// Without the node, fewer nodes could hold shards than a shard has replicas.
    #[error(
        "a keyspace has {replicas} replicas, and the other nodes are too few to hold them: add or \
         activate a member first"
    )]
    TooFewHolders {
        /// The largest replication factor of any keyspace.
        replicas: usize,
    },
    /// The node is a learner, which holds no shards.
    #[error("this member is a learner, which holds no shards")]
    Learner,
    /// There is no such member.
    #[error("there is no such member")]
    NoMember,
    /// The replication factor is above [`VOTERS_MAX`].
    #[error("a shard has at most {VOTERS_MAX} replicas")]
    Replicas,
    /// There is no such shard.
    #[error("there is no such shard")]
    NoShard,
    /// A shard cannot be held by these nodes.
    #[error(
        "a shard is held by as many members as its keyspace has replicas, each named once, \
         and neither a learner nor drained"
    )]
    Nodes,
    /// The shard is already moving.
    #[error("the shard is moving already: wait until it is there")]
    Moving,
    /// The target node has sent no recent heartbeat.
    #[error("{0} has not been heard lately: it could take nothing")]
    Away(NodeId),
    /// A rebuild is running, and only one may at a time.
    #[error(
        "a keyspace is being rebuilt: wait for that, or cancel it; `trimaran keyspace list` shows it"
    )]
    Rebuilding,
    /// That rebuild has ended, or is past the point at which this change is possible.
    #[error("that rebuild has switched to its new shards, or was cancelled")]
    NoRebuild,
    /// The keyspace was rebuilt or created again since the rebuild was planned.
    #[error("the keyspace got other shards meanwhile: try again")]
    Replaced,
    /// The keyspace has another data model than the backup.
    #[error("the keyspace is of another API than the backup")]
    OtherService,
    /// A shard that is to be recovered could still have a quorum.
    #[error("a shard has a leader, or its remaining holders are a quorum, so it is not lost")]
    NotLost,
    /// The client would choose the keys of a lost shard from a backup by the wrong hashing rule.
    #[error(
        "this client is too old for the partitioning of this keyspace: use the command of the current release"
    )]
    OutdatedClient,
    /// The new shards of a rebuild would not fit on a member that must hold some.
    #[error("the new shards need {}", .0.describe(.0.node))]
    NoRoom(Shortfall),
    /// The membership changed concurrently. Nothing was done, and the request can be retried.
    #[error("members came or went meanwhile: try again")]
    Changed,
}

/// Whether this can be the name of a keyspace.
pub fn is_name(name: &str) -> bool {
    let fits = (1..=KEYSPACE_NAME_BYTES_MAX).contains(&name.len());
    let allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || b"-_.".contains(&it);
    fits && name.bytes().all(allowed)
}
