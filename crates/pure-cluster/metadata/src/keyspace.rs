//! Types that describe keyspaces, the placement of their shards, and requests to change them.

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

/// A named set of keys that is split into one or more shards. The built-in keyspace `default` is
/// not represented by this type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keyspace {
    /// The keyspace ID, which is derived from the name.
    pub id: KeyspaceId,
    /// The name of the keyspace.
    pub name: String,
    /// The rule for which part of a key determines its shard.
    pub partition: Partition,
    /// The data model of the keyspace, such as etcd or ZooKeeper.
    pub service: ServiceKind,
    /// The consensus protocol that the shards use.
    pub protocol: ProtocolKind,
    /// The replication factor.
    pub replicas: usize,
    /// True if no operator has set `replicas`, in which case it is adjusted as members are added
    /// and removed. See [`crate::state::Metadata::default_replicas`].
    pub has_automatic_replicas: bool,
    /// The maximum size in bytes of the data and history in all shards combined. If `None`, each
    /// node uses its own setting.
    pub quota: Option<u64>,
    /// The shards. The hash slots are divided evenly among them, in this order.
    pub shards: Vec<Shard>,
}

impl Keyspace {
    /// Returns the mapping from keys to shard numbers.
    pub const fn spread(&self) -> Shards {
        Shards { partition: self.partition, count: self.shards.len() }
    }

    /// Returns the group that replicates the shard with the given number.
    pub fn group(&self, shard: usize) -> Option<GroupId> {
        self.shards.get(shard).map(|shard| shard.group)
    }
}

/// A part of a keyspace that is replicated by its own consensus group.
///
/// Moving a shard takes time, and the old replica has to stay until the new one has caught up. A
/// shard therefore has two lists: `nodes` is where it *should* be, and `holders` is where it *may*
/// be. For example, this is how a replica moves from node 3 to node 4:
///
/// ```text
/// index  change                     nodes    holders    moving
///   5    CreateKeyspace             1 2 3    1 2 3      false
///   6    Assign { nodes: 1 2 4 }    1 2 4    1 2 3 4    true
///        (the shard's group adds node 4, catches it up, and removes node 3)
///   9    Settled { assigned: 6 }    1 2 4    1 2 4      false
/// ```
///
/// Node 3 may delete its replica only after entry 9. If the shard had been reassigned in the
/// meantime, entry 9 would be ignored, because it confirms an outdated assignment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Shard {
    /// The group that replicates the shard.
    pub group: GroupId,
    /// The nodes that the shard is assigned to, sorted by ID. Each is a member and a holder, and
    /// none is a learner (I212).
    pub nodes: Vec<NodeId>,
    /// The index of the metadata entry that created the shard.
    pub made: Index,
    /// The initial members of the shard's group.
    pub initial_members: Vec<NodeId>,
    /// The nodes that may be members of the group: the assigned nodes, plus previously assigned
    /// nodes whose removal the group has not confirmed yet. There are no duplicates, and at least
    /// one holder is a member with a complete replica (I212).
    pub holders: Vec<Holder>,
    /// The index of the metadata entry that last changed `nodes`.
    pub assigned: Index,
    /// The index of the metadata entry that last confirmed a move. It equals `made` until the
    /// first move. Any node that was already a holder at this index has a complete replica.
    pub settled: Index,
    /// The preferred leader.
    pub leader: NodeId,
    /// True while a move to `nodes` is in progress. Otherwise, `nodes` are the only holders, and
    /// all of them have complete replicas (I212).
    pub moving: bool,
}

/// A node that may have a replica of a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Holder {
    /// The node's ID.
    pub node: NodeId,
    /// The index of the metadata entry that made the node a holder. If the shard moves away and
    /// comes back, the node gets a new index and starts empty, and the data of its earlier replica
    /// is invalid.
    pub since: Index,
}

/// The parameters for creating a keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewKeyspace {
    /// The name of the keyspace.
    pub name: String,
    /// The data model of the keyspace.
    pub service: ServiceKind,
    /// The number of shards.
    pub shards: usize,
    /// The replication factor. If `None`, it is chosen automatically, and adjusted as the cluster
    /// grows or shrinks.
    pub replicas: Option<usize>,
    /// The rule for which part of a key determines its shard.
    pub partition: Partition,
    /// The consensus protocol. If `None`, the protocol that the cluster was bootstrapped with is
    /// used.
    pub protocol: Option<ProtocolKind>,
}

/// A request to change the keyspaces or their placement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyspaceChange {
    /// Creates a keyspace.
    Create(NewKeyspace),
    /// Starts rebuilding a keyspace into new shards with the given parameters. An existing keyspace
    /// keeps its replication factor.
    BeginRebuild(NewKeyspace, Box<RebuildPlan>, SpaceCheck),
    /// Updates the rebuild that was started by the metadata entry at the given index.
    UpdateRebuild(Index, RebuildUpdate),
    /// Deletes a keyspace and its data.
    Remove(KeyspaceId),
    /// Starts or stops draining a node, for example before it is removed or taken down for a long
    /// time.
    Drain {
        /// The node to drain.
        node: NodeId,
        /// True to start draining, false to stop.
        on: bool,
    },
    /// Starts or ends maintenance on a node. During maintenance, the node keeps its vote and its
    /// shards no matter how long it is unresponsive.
    Offline {
        /// The node under maintenance.
        node: NodeId,
        /// True to start maintenance, false to end it.
        on: bool,
    },
    /// Sets the replication factor of a keyspace.
    Replicate {
        /// The keyspace to change.
        keyspace: KeyspaceId,
        /// The new replication factor.
        replicas: usize,
    },
    /// Records the ACL state of the Consul keyspace. Only nodes send this request.
    RememberAcls(SeenAcls),
    /// Sets the quota of a keyspace.
    SetQuota {
        /// The keyspace to change.
        keyspace: KeyspaceId,
        /// See [`Keyspace::quota`].
        quota: Option<u64>,
    },
    /// Moves a shard to the given nodes.
    Place {
        /// The shard's group.
        group: GroupId,
        /// The target nodes, in any order.
        nodes: Vec<NodeId>,
    },
}

/// The reason why a keyspace change was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyspaceError {
    /// The name is empty, is too long, or contains characters other than a-z, 0-9, `-`, `_` and
    /// `.`.
    #[error(
        "a keyspace name must be 1 to {KEYSPACE_NAME_BYTES_MAX} characters long and may only \
         contain a-z, 0-9, '-', '_' and '.'"
    )]
    Name,
    /// A keyspace with this name already exists.
    #[error("a keyspace with this name already exists")]
    Exists,
    /// A keyspace with this name was deleted, but the given node may still be serving it.
    #[error(
        "a keyspace with this name was deleted, but member {0} has not removed its data yet; \
         try again, or remove that member if it is permanently lost"
    )]
    Deleted(NodeId),
    /// Too many shards of deleted keyspaces may still exist on nodes, including the given node.
    #[error(
        "member {0} and others have not removed the shards of deleted keyspaces yet; try again, \
         or remove any members that are permanently lost"
    )]
    Unconfirmed(NodeId),
    /// The keyspace does not exist.
    #[error("no such keyspace")]
    Unknown,
    /// The keyspace `default` cannot be deleted or rebuilt.
    #[error("the default keyspace cannot be deleted or rebuilt")]
    Default,
    /// The number of shards is out of range.
    #[error("cannot create {wanted} shards: the number must be between 1 and {most}")]
    Shards {
        /// The requested number of shards.
        wanted: usize,
        /// The maximum number of shards that can still be created.
        most: usize,
    },
    /// The cluster has the maximum number of keyspaces.
    #[error("the cluster has reached the limit of {KEYSPACES_MAX} keyspaces")]
    TooMany,
    /// The shards cannot be placed.
    #[error("{0}")]
    Plan(PlanError),
    /// Draining the node would leave too few nodes to hold all replicas of a shard.
    #[error(
        "a keyspace has {replicas} replicas, and too few members would remain to hold them; add \
         or activate a member first"
    )]
    TooFewHolders {
        /// The largest replication factor of any keyspace.
        replicas: usize,
    },
    /// The node is a learner, and learners do not hold shards.
    #[error("the member is a learner, and learners do not hold shards")]
    Learner,
    /// The member does not exist.
    #[error("no such member")]
    NoMember,
    /// The replication factor is above [`VOTERS_MAX`].
    #[error("a shard can have at most {VOTERS_MAX} replicas")]
    Replicas,
    /// The shard does not exist.
    #[error("no such shard")]
    NoShard,
    /// The given nodes are not a valid placement for the shard.
    #[error(
        "a shard must be placed on as many distinct members as its keyspace has replicas, and \
         none of them may be a learner or drained"
    )]
    Nodes,
    /// The shard is already moving.
    #[error("the shard is already being moved; wait for that move to finish")]
    Moving,
    /// The target node has not sent a heartbeat recently.
    #[error("member {0} is unresponsive and cannot receive a replica")]
    Away(NodeId),
    /// Another rebuild is in progress. Only one can run at a time.
    #[error(
        "a keyspace is being rebuilt; wait for the rebuild to finish, or cancel it (see \
         `trimaran keyspace list`)"
    )]
    Rebuilding,
    /// The rebuild has ended, or has passed the stage at which this change is possible.
    #[error("the rebuild has already switched to its new shards or has been cancelled")]
    NoRebuild,
    /// The keyspace was rebuilt or recreated after this change was planned.
    #[error("the keyspace's shards were replaced while the request was in progress; try again")]
    Replaced,
    /// The keyspace and the backup have different data models.
    #[error("the keyspace uses a different API than the backup")]
    OtherService,
    /// A shard that was reported as lost could still have a quorum.
    #[error("a shard is not lost: it has a leader, or its remaining replicas form a quorum")]
    NotLost,
    /// The client would use the wrong hashing rule to select a lost shard's keys from a backup.
    #[error(
        "this client is too old to support the keyspace's partitioning; upgrade it to the \
         current release"
    )]
    OutdatedClient,
    /// The new shards of a rebuild would not fit on one of the members that must hold them.
    #[error("the new shards need {}", .0.describe(.0.node))]
    NoSpace(Shortfall),
    /// The membership changed concurrently. Nothing was done, and the request can be retried.
    #[error("the cluster membership changed while the request was in progress; try again")]
    Changed,
}

/// Returns true if `name` is a valid keyspace name.
pub fn is_name(name: &str) -> bool {
    let fits = (1..=KEYSPACE_NAME_BYTES_MAX).contains(&name.len());
    let allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || b"-_.".contains(&it);
    fits && name.bytes().all(allowed)
}
