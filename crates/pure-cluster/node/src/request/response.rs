//! Defines responses and watch events.

use crate::request::deferred::DeferredRead;
use crate::request::export::Exported;
use crate::request::poll::PollResponse;
use crate::request::snapshot::Snapshot;
use crate::request::stream::Streamed;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use any_model::connection::WatchReport;
use any_model::{Events, ServiceResponse};
use base::consistency::{Freshness, Positions};
use base::{ClusterIdentity, GroupId, Index, NodeId, Revision, WatchKey};
use bytes::Bytes;
use consensus::entry::Place;
use consensus::kind::ProtocolKind;
use consensus::members::quorum::Voters;
use core::time::Duration;
use metadata::keyspace::{Keyspace, KeyspaceError};
use metadata::member::{Member, MemberError};
use metadata::rebuild::Rebuild;
use metadata::state::ChangeOutcome;
use metadata::users::{UsersError, UsersResponse};
use metadata::version::{Supported, Version, VersionReport};
use model::contract::Response as _;
use model::servers::ServerList;
use model::value::ValueNeeds;
pub use model::{BadRequest, RequestError, Summary};

/// The term reported to clients when no replica is available to provide one.
pub const NO_TERM: u64 = 1;

/// The point in a group's log at which a request was served.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Served {
    /// The group that served the request. For a multi-shard read, this is the first shard that
    /// responded.
    pub group: GroupId,
    /// For a write, the index of its log entry. For a read, the applied index of the state that was
    /// read. Any replica that has applied this index reflects everything in the response.
    pub index: Index,
    /// The term reported to clients. For a multi-shard read, this is the highest term of any shard.
    pub term: u64,
    /// How up to date the response is, which always meets one of the requested consistency levels.
    /// For a multi-shard read, this describes the stalest shard.
    pub freshness: Freshness,
    /// The group and index of every other shard that contributed to the response.
    pub other_shards: Vec<(GroupId, Index)>,
}

impl Served {
    /// Advances a session's positions to include this response.
    pub fn advance(&self, session: &mut Positions) {
        session.advance(self.group, self.index);
        self.other_shards.iter().for_each(|(group, index)| session.advance(*group, *index));
    }

    /// Merges in the position of another shard.
    pub(crate) fn add(&mut self, other: &Self) {
        self.term = self.term.max(other.term);
        self.freshness = self.freshness.and(other.freshness);
        self.other_shards.push((other.group, other.index));
    }
}

/// The response to a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Response {
    /// A response from the keyspace's data model.
    Service(ServiceResponse),
    /// A response from the keyspace's data model that the caller reads in parts.
    Streamed(Box<Streamed>),
    /// The next part of a streamed response from another node.
    Part(Bytes),
    /// The members, ordered by ID.
    Members(Vec<Member>),
    /// A member was added.
    Joined {
        /// The ID of the new member.
        node: NodeId,
        /// All members, including the new one.
        members: Vec<Member>,
    },
    /// The membership change was rejected.
    Unchanged(MemberError),
    /// All keyspaces other than `default`, ordered by ID.
    Keyspaces(Vec<Keyspace>),
    /// The keyspace change was rejected.
    KeyspaceUnchanged(KeyspaceError),
    /// The running rebuild, or the most recent one if none is running.
    Rebuild(Option<Box<Rebuild>>),
    /// Data exported from a shard for a rebuild.
    Exported(Box<Exported>),
    /// The permission change was committed, but these shards have no leader and may still accept
    /// requests that it forbids.
    RevocationPending(Vec<ShardName>),
    /// The membership change is incomplete because it is waiting for a specific member.
    Blocked(Box<BlockedChange>),
    /// The status of this node's replicas, starting with the metadata group.
    Shards(Vec<ShardStatus>),
    /// The load that this node has served for each keyspace, starting with `default`.
    Load(Vec<KeyspaceLoad>),
    /// The watches set by this node's ordered connections.
    Watches(WatchReport),
    /// The drained members, ordered by ID.
    Drained(Vec<NodeId>),
    /// The members as a list of numbered servers.
    Servers(ServerList),
    /// The cluster version, and the versions that the members support.
    Versions(VersionReport),
    /// The Consul ACL state that is recorded in the metadata.
    Acls(model::acl_memory::AclRecord),
    /// The result of a query or change involving users and roles.
    Users(Result<UsersResponse, UsersError>),
    /// The status of this node.
    Status(Box<Status>),
    /// The health of a keyspace.
    KeyspaceStatus(Box<KeyspaceStatus>),
    /// A snapshot of a group's entire state.
    Snapshot(Snapshot),
    /// Changes to relay to the watches on another node.
    Changes(Box<PollResponse>),
    /// Large values, which stay pinned in memory for as long as this response exists.
    Values(ValueNeeds),
    /// A read that is waiting for a background job or for large values. This variant is internal to
    /// the lane.
    Deferred(Box<DeferredRead>),
    /// A response that a background job has already encoded for another node. It is never passed to
    /// the driver.
    Encoded(Bytes),
    /// The request succeeded and has no data to return.
    Done,
    /// The request failed, or its outcome is unknown.
    Error(RequestError),
}

/// A membership change that cannot finish because of a problem with one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockedChange {
    /// The status of the change: [`MemberError::UnderWay`], [`MemberError::HoldsShards`] or
    /// [`MemberError::ListChanging`].
    pub why: MemberError,
    /// The member that is blocking the change.
    pub member: Member,
    /// The problem with that member.
    pub obstacle: ChangeObstacle,
}

/// The reason that a member is blocking a membership change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeObstacle {
    /// The member is becoming a voter, but stopped responding before it finished copying the data.
    NewMemberDown,
    /// The member is becoming a voter, and is still copying the data.
    NewMemberCopying,
    /// The change needs the member to vote or to hold a replica, but the member is not responding.
    Down,
    /// The member needs to store a replica, but its disk or memory is full, or its disk has
    /// stalled.
    CannotStore,
    /// An earlier request to remove or demote the member has not completed.
    StillLeaving,
}

/// Names the blocking member and suggests how to unblock the change.
impl core::fmt::Display for BlockedChange {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let Member { id, name, peer_urls, .. } = &self.member;
        let id = id.0;
        if name.is_empty() {
            write!(f, "it is blocked by the member at {}, ", peer_urls.join(","))?;
        } else {
            write!(f, "it is blocked by {name}, ")?;
        }
        let (problem, fix) = match self.obstacle {
            ChangeObstacle::NewMemberDown => (
                "a new member that stopped responding before it finished copying the data",
                "start it",
            ),
            ChangeObstacle::NewMemberCopying => {
                ("a new member that is still copying the data", "wait for the copy to finish")
            }
            ChangeObstacle::Down => ("which is required but is not responding", "start it"),
            ChangeObstacle::CannotStore => (
                "which cannot store a replica because it is out of disk space or memory, or its \
                 disk has stalled",
                "free up space or fix its disk",
            ),
            ChangeObstacle::StillLeaving => {
                return f.write_str(
                    "whose removal or demotion is still in progress; try: trimaran status --wait",
                );
            }
        };
        write!(f, "{problem}; try: {fix}, or remove it: trimaran member remove {id:016x}")
    }
}

/// The name of a shard as it is shown to operators.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ShardName {
    /// The name of the shard's keyspace.
    pub keyspace: String,
    /// The shard's number within the keyspace.
    pub number: usize,
}

impl Response {
    /// Returns the approximate size in bytes of a service response, or 0 for other responses.
    pub(crate) fn service_bytes(&self) -> usize {
        match self {
            Self::Service(response) => response.bytes() as usize,
            Self::Encoded(body) => body.len(),
            _ => 0,
        }
    }
}

impl From<ChangeOutcome> for Response {
    fn from(outcome: ChangeOutcome) -> Self {
        match outcome {
            ChangeOutcome::Members(members) => members.map_or_else(Self::Unchanged, Self::Members),
            ChangeOutcome::Joined { node, members } => Self::Joined { node, members },
            ChangeOutcome::Keyspaces(all) => {
                all.map_or_else(Self::KeyspaceUnchanged, Self::Keyspaces)
            }
            ChangeOutcome::Users(done) => Self::Users(done.map(|()| UsersResponse::Done)),
            ChangeOutcome::NoSuchKeyspace => {
                Self::Error(RequestError::Bad(BadRequest::NoSuchKeyspace))
            }
        }
    }
}

/// The status of a node and one of its replicas (usually that of the `default` keyspace), as seen
/// by the node itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The cluster's identity, or `None` until this node has applied the entry that records it.
    pub identity: Option<ClusterIdentity>,
    /// The consensus protocol.
    pub protocol: ProtocolKind,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The term reported to clients.
    pub term: u64,
    /// The highest index known to be committed.
    pub commit: Index,
    /// The highest index applied to the state machine.
    pub applied: Index,
    /// A summary of the applied state.
    pub state: Summary,
    /// The maximum size of the state in bytes, or `None` if there is no limit.
    pub quota: Option<u64>,
    /// Whether this member is a learner, which replicates the log but does not vote.
    pub learner: bool,
    /// Whether this node's disk is full.
    pub disk_full: bool,
    /// The free disk space in bytes that this node should have, as calculated by
    /// [`placement::sizing`].
    pub disk_needed: u64,
    /// The minimum additional disk space in bytes that this node's replicas need to catch up, or 0
    /// if they have enough.
    pub disk_missing: u64,
    /// The capacity available for replica copies and rebuilds, or `None` if disk usage is not
    /// measured.
    pub spare: Option<placement::sizing::CopySize>,
    /// The current size of this node's disk reserve, in bytes.
    pub disk_reserve: u64,
    /// The members with full disks, if there are so many that writes which need space are rejected.
    /// Otherwise empty.
    pub full_disks: Vec<NodeId>,
    /// How long the current write-ahead log operation has been running.
    pub disk_wait: Duration,
    /// The number of reachable followers that lag by more than five seconds in a group that this
    /// node leads.
    pub lagging: usize,
    /// This node's disk latency, if the current or previous operation took several election
    /// timeouts.
    pub disk_stalled: Option<Duration>,
    /// The members with stalled disks, if there are so many that writes are blocked. Otherwise
    /// empty.
    pub stalled_disks: Vec<NodeId>,
    /// A description of any log damage that has not been repaired yet. The node does not count
    /// toward any quorum until the repair completes.
    pub repairing: Option<Box<str>>,
    /// The reason that the node stopped serving, if its committed entries conflict with those of a
    /// quorum.
    pub diverged: Option<Box<str>>,
    /// Whether the node is excluded from quorums because its data directory is new and it may have
    /// voted with a previous one.
    pub non_voting: bool,
    /// See [`KeyspaceStatus::cannot_vote`].
    pub cannot_vote: bool,
    /// The cluster version and the progress of any upgrade.
    pub version: VersionStatus,
    /// The lane's queue lengths.
    pub queues: Queues,
    /// Counters for delayed heartbeats and reads, across all groups on this node.
    pub delays: Delays,
}

/// Counts the heartbeats and reads that have been delayed since the lane started.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Delays {
    /// The number of heartbeat rounds that were sent more than one interval late while this node
    /// was a leader with followers.
    pub late_heartbeats: u64,
    /// The number of read index requests that kept reads waiting for more than half a second.
    pub slow_read_indexes: u64,
    /// The number of read index requests that the protocol rejected while reads were waiting for
    /// them.
    pub failed_read_indexes: u64,
}

/// A node's view of the cluster version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VersionStatus {
    /// The cluster version.
    pub cluster: Version,
    /// The versions that this node supports.
    pub supported: Supported,
    /// The number of members that do not support the newest version in `supported`.
    pub members_behind: usize,
}

impl Default for VersionStatus {
    fn default() -> Self {
        Self { cluster: Version::V1, supported: Supported::BUILD, members_behind: 0 }
    }
}

/// Describes the data that a leaderless replica can contribute to the recovery of its shard.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SurvivorStatus {
    /// The number of log entries that a recovery would apply on top of the replica's state.
    pub entries: u64,
    /// The number of entries at the end of that range that are not known to be committed.
    pub unconfirmed_entries: u64,
    /// Whether the entries come from a quarantined log.
    pub is_quarantined: bool,
    /// Whether the replica cannot vote until a quorum of other voters has repaired it. Such a
    /// replica may be listed in [`metadata::rebuild::RebuildPlan::non_voting`]. Always false before
    /// cluster version 3.
    pub awaits_repair: bool,
    /// Whether the node has a quarantined log that did not fit in its memory. The other fields
    /// then ignore that log, although it may hold the newest entries.
    pub has_unread_log: bool,
}

/// The status of a shard, as seen by its local replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardStatus {
    /// The shard's consensus group.
    pub group: GroupId,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The term reported to clients.
    pub term: u64,
    /// The log position that this replica would campaign with, or zero if it cannot be used to
    /// recover from quorum loss. The replica with the highest position is the best one to recover
    /// from.
    pub last: Place,
    /// The data that a recovery from this replica would use.
    pub survivor: SurvivorStatus,
    /// The remaining lock delay in milliseconds, as last recorded in the log. The shard grants no
    /// locks until this reaches 0.
    pub lock_delay_ms: u64,
    /// See [`model::contract::Transfer::lock_lifetime_ms`]. Always 0 unless the caller is allowed
    /// to restore keyspaces.
    pub lock_lifetime_ms: u64,
    /// Whether writes are paused because the keyspace is being copied.
    pub is_paused: bool,
    /// The shard's current revision.
    pub revision: Revision,
    /// The number of keys in the shard.
    pub keys: u64,
    /// The size of the shard's state in bytes.
    pub bytes: u64,
    /// The shard's voters. During a membership change, this includes both the old and the new
    /// voters.
    pub voters: Vec<NodeId>,
    /// The voters that this node can reach, including itself. For the metadata group, this also
    /// includes reachable non-voting peers.
    pub reached: Vec<NodeId>,
    /// Whether the reachable voters form a quorum in the latest configuration, or in both halves of
    /// a joint configuration.
    pub reaches_quorum: bool,
    /// Whether this replica has lost its promises, and therefore does not count toward any quorum.
    pub non_voting: bool,
    /// Whether the shard rejects writes that need space.
    pub read_only: bool,
    /// The shard's share of the keyspace quota, in bytes.
    pub quota: u64,
    /// The portion of `bytes` that counts toward the quota.
    pub stored: u64,
    /// The size of the shard's data, excluding history.
    pub live: placement::sizing::DataSize,
    /// The disk space and memory that an additional replica of this shard would need.
    pub copy: placement::sizing::CopySize,
    /// The node that raised an alarm by reaching its memory limit, if any.
    pub out_of_memory: Option<NodeId>,
    /// The coverage of the data model's ACLs, or `None` if the replica cannot determine it yet.
    pub protection: Option<model::AclCoverage>,
    /// The voters whose disks have stalled. They are reachable but do not acknowledge writes.
    pub stalled: Vec<NodeId>,
    /// The voters that are more than five seconds behind, according to the leader.
    pub behind: Vec<NodeId>,
    /// The voters whose disks are full.
    pub full: Vec<NodeId>,
    /// The weights and thresholds of `voters`. During a membership change there are two sets, and
    /// each must provide a quorum.
    pub voter_sets: Vec<Voters>,
    /// The smallest number of voters that the group may have until the requested changes complete,
    /// or `None` if this node cannot tell.
    pub intended_voters: Option<usize>,
    /// The recent load on this replica, per second.
    pub load: Load,
    /// Set if the shard is being moved and the move has stalled.
    pub stalled_move: Option<StalledMove>,
}

/// A shard move that has made no progress for a long time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StalledMove {
    /// The time since the move last made progress.
    pub waited: Duration,
    /// The reason that the move cannot continue.
    pub obstacle: MoveObstacle,
}

/// The reason that a shard move cannot take its next step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveObstacle {
    /// A target node is not responding.
    Unreachable(NodeId),
    /// A target node is out of disk space.
    DiskFull(NodeId),
    /// A target node is still copying the data.
    CatchingUp(NodeId),
    /// Too few of the remaining voters are responding.
    NoQuorum,
    /// The shard's leader has not started the move, because it is not receiving metadata updates.
    LeaderUninformed(NodeId),
    /// The previous step has not been committed yet.
    Uncommitted,
}

impl core::fmt::Display for MoveObstacle {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Unreachable(node) => write!(f, "target member {node} is not responding"),
            Self::DiskFull(node) => {
                write!(f, "target member {node} does not have enough free space")
            }
            Self::CatchingUp(node) => write!(f, "target member {node} is still copying the data"),
            Self::LeaderUninformed(node) => {
                write!(f, "the shard's leader, {node}, is not receiving metadata updates")
            }
            Self::NoQuorum => f.write_str("too few of the shard's remaining voters are responding"),
            Self::Uncommitted => {
                f.write_str("the shard's previous membership change has not been committed yet")
            }
        }
    }
}

/// The health of a keyspace as seen by one node, based on its own replicas and on reports from
/// other nodes. All APIs derive their health responses from this type.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyspaceStatus {
    /// The leader of the keyspace's first shard, or `None` if any shard has no leader.
    pub leader: Option<NodeId>,
    /// The longest time since this node last had contact with a shard's leader. This is zero for
    /// shards that the node leads.
    pub last_contact: Duration,
    /// The voters of the keyspace's only shard, or the old voters during a membership change. Empty
    /// if the keyspace has several shards or no replica responds.
    pub voters: Vec<NodeId>,
    /// The voters, old and new, that this node cannot reach. Empty if this node has no replica.
    pub unreached: Vec<NodeId>,
    /// This node's view of the quorums of the metadata group, the `default` group and the
    /// keyspace's only shard. Empty if the keyspace has several shards. The node cannot observe the
    /// links between other voters, so it assumes that they work.
    pub groups: Vec<placement::tolerance::Group>,
    /// Follower counts, if this node leads the keyspace's first shard.
    pub followers: Option<FollowerCounts>,
    /// True unless this member is known to vote in all the groups it should, across all keyspaces.
    /// All readiness checks fail while this is set, because a rolling restart treats readiness as
    /// permission to stop the next member.
    pub cannot_vote: bool,
    /// Whether this member has too little disk space to keep up with one of its groups, in any
    /// keyspace. This also makes the member unready.
    pub is_out_of_space: bool,
    /// The members that are known to be missing a vote or short of space, which may include this
    /// one.
    pub unready: Vec<NodeId>,
    /// If the keyspace represents an entire cluster to its clients, the members that have left its
    /// shard but still vote in other groups.
    pub drained_voters: Vec<NodeId>,
    /// The most severe alarm on any shard.
    pub alarm: Option<model::AlarmKind>,
    /// Whether the data model's ACLs are in use, or `None` if no reachable replica can tell.
    pub has_acls: Option<bool>,
}

/// The state of a shard's other voters, as seen by its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerCounts {
    /// The number of voters that the leader can reach.
    pub reached: usize,
    /// The number of reachable voters that are in sync: their membership is committed, they are not
    /// lagging, and their disks are responsive.
    pub synced: usize,
}

impl KeyspaceStatus {
    /// The value of `last_contact` when there is no information about a shard's leader.
    pub const NO_CONTACT: Duration = Duration::from_millis(u32::MAX as u64);

    /// Merges in the status of another shard.
    pub(crate) fn and(self, other: &Self) -> Self {
        Self {
            leader: other.leader.and(self.leader),
            last_contact: self.last_contact.max(other.last_contact),
            alarm: self.alarm.max(other.alarm),
            ..self
        }
    }
}

impl From<KeyspaceStatus> for Response {
    fn from(status: KeyspaceStatus) -> Self {
        Self::KeyspaceStatus(Box::new(status))
    }
}

/// Client request counts, either as totals or as rates per second. Each request is counted once, by
/// the replica that executes it, which is not necessarily the leader.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Load {
    /// The number of reads, including session renewals. A multi-shard read counts once per shard.
    pub reads: u64,
    /// The number of admitted writes.
    pub writes: u64,
    /// The size of those writes in the log, in bytes.
    pub written_bytes: u64,
}

impl Load {
    pub(crate) const ONE_READ: Self = Self { reads: 1, writes: 0, written_bytes: 0 };

    /// Combines two loads field by field.
    pub(crate) fn combine(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            reads: combine(self.reads, other.reads),
            writes: combine(self.writes, other.writes),
            written_bytes: combine(self.written_bytes, other.written_bytes),
        }
    }
}

/// One node's share of a keyspace's load and data. Summing over all nodes gives the totals for the
/// keyspace.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct KeyspaceLoad {
    /// The name of the keyspace.
    pub name: String,
    /// The requests that this node has served since it started, including for shards that it no
    /// longer holds.
    pub total: Load,
    /// The number of keys in the shards that this node leads.
    pub keys: u64,
    /// The total size in bytes of the shards that this node leads.
    pub bytes: u64,
    /// The combined quota in bytes of the shards that this node leads.
    pub quota: u64,
    /// The number of shards led by this node that have an active alarm.
    pub alarmed: u64,
    /// The shard number and requests per second for each shard that this node has recently served.
    pub active: Vec<(usize, u64)>,
}

/// The lengths of a lane's queues.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Queues {
    /// The number of pending requests, at most [`base::limits::REQUESTS_MAX`].
    pub requests: usize,
    /// The total size of pending requests, in bytes.
    pub request_bytes: usize,
    /// The limit for `request_bytes`, which depends on the node's free memory.
    pub request_bytes_max: usize,
    /// The number of writes that are waiting for a leader or for memory.
    pub writes_parked: usize,
    /// The number of forwarded writes whose log position the leader has not reported yet.
    pub writes_forwarded: usize,
    /// The number of writes that are in the log but have not been applied yet.
    pub writes_placed: usize,
    /// The size in bytes of the log records that are not durable yet.
    pub log_bytes: usize,
    /// The size in bytes of the entries that are kept in memory only for offline or lagging
    /// members. This is limited to roughly [`base::limits::BACKLOG_BYTES`].
    pub backlog_bytes: u64,
    /// The number of outgoing messages that are waiting for a log sync.
    pub messages: usize,
    /// The number of open watches.
    pub watches: usize,
    /// The number of watches whose changes are relayed from other nodes, across all keyspaces.
    pub watches_relayed: usize,
    /// The size in bytes of the multi-part responses that are being sent to or received from other
    /// nodes.
    pub part_bytes: usize,
    /// The number of watches that have run out of flow control credit.
    pub watches_stalled: usize,
    /// The number of times that a watch has run out of credit since the lane started.
    pub watch_stalls: u64,
    /// The size in bytes of the changes that are buffered for watches.
    pub watch_backlog_bytes: u64,
    /// The number of expensive reads that are queued or running in a background job.
    pub expensive_reads: usize,
    /// Statistics for large values.
    pub values: ValueCounts,
    /// The memory used by this node's replicas.
    pub memory: ReplicaMemory,
}

/// The estimated memory usage of replicas, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ReplicaMemory {
    /// The current keys, small values and sessions, and their indexes.
    pub data: u64,
    /// The old versions in etcd keyspaces, without their large values.
    pub history: u64,
    /// The large values that no checkpoint has written to disk yet.
    pub unsaved_values: u64,
    /// The log entries.
    pub log: u64,
    /// The limit for `data` and `history` together, or `None` if the node's memory is unknown.
    pub data_max: Option<u64>,
}

/// Statistics about the large values that a node stores on disk and loads on demand.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ValueCounts {
    /// The total size in bytes of the large values in this node's replicas.
    pub stored_bytes: u64,
    /// The size of the value cache in bytes.
    pub cache_bytes: u64,
    /// The number of replicas that have been unable to apply their next entry for a long time
    /// because a value is unavailable.
    pub stuck_shards: usize,
    /// The size in bytes of the loaded values that are still in memory, either in the cache or in a
    /// response to a client.
    pub loaded_bytes: u64,
    /// The number of requests, entries and watches whose disk reads have not started yet.
    pub waiting: usize,
    /// The number of values read from disk since the lane started.
    pub reads: u64,
    /// The number of values that are needed but could not be read from either local copy or from
    /// any peer so far.
    pub unreadable: usize,
    /// The number of chunks that still hold values but have no intact copy.
    pub damaged_chunks: usize,
    /// The number of values repaired from peers since the lane started.
    pub repaired: u64,
}

/// An event delivered to a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchEvent {
    /// The watch was opened. This is always the first event of a successful watch.
    Opened {
        /// The keyspace's revision when the watch was opened.
        revision: Revision,
    },
    /// A batch of changes, which consumes one flow control credit. Revisions are delivered whole
    /// and in order, without duplicates or gaps.
    Changes {
        /// The keyspace's revision when the batch was sent.
        revision: Revision,
        /// The changes that match the watch, grouped by revision.
        changes: Events,
    },
    /// All events up to this revision have been delivered to the listed watches.
    Progress {
        /// The keyspace's current revision.
        revision: Revision,
        /// The watches from the progress request that belong to this shard.
        all: Vec<WatchKey>,
    },
    /// The watch has moved to the new shards of its keyspace, and has received all earlier events.
    /// Its client must learn the revision, because the new shards have no history to resume from.
    Moved {
        /// The revision at which the new shards start.
        revision: Revision,
    },
    /// The watch was closed because the history it needs has been compacted.
    NotRetained {
        /// The oldest revision that can be watched.
        oldest: Revision,
    },
    /// The watch could not be opened, or was terminated by an error.
    Error(RequestError),
}
