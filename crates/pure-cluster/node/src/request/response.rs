//! Defines responses and watch events.

use crate::request::deferred::DeferredRead;
use crate::request::export::Exported;
use crate::request::poll::PollResponse;
use crate::request::snapshot::Snapshot;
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

/// The term that clients see where no replica gave one.
pub const NO_TERM: u64 = 1;

/// The point in a group's log at which a request was served.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Served {
    /// The group; of several shards, the one that responded first.
    pub group: GroupId,
    /// The index of a write's entry, or the last index that the state had applied when it was read. A replica that has
    /// applied it shows everything that the response shows.
    pub index: Index,
    /// The term that clients see; of several shards, the highest.
    pub term: u64,
    /// How current the response is; of several shards, the least current. It meets one of the request's levels.
    pub freshness: Freshness,
    /// The group and index of each further shard that contributed to the response.
    pub other_shards: Vec<(GroupId, Index)>,
}

impl Served {
    /// Records that a session has seen this response.
    pub fn advance(&self, session: &mut Positions) {
        session.advance(self.group, self.index);
        self.other_shards.iter().for_each(|(group, index)| session.advance(*group, *index));
    }

    /// Adds the position of another shard.
    pub(crate) fn add(&mut self, other: &Self) {
        self.term = self.term.max(other.term);
        self.freshness = self.freshness.and(other.freshness);
        self.other_shards.push((other.group, other.index));
    }
}

/// The response to a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Response {
    /// The response of the keyspace's service.
    Service(ServiceResponse),
    /// The members, in the order of their ids.
    Members(Vec<Member>),
    /// A member was added.
    Joined {
        /// Its id.
        node: NodeId,
        /// All members, including the new one.
        members: Vec<Member>,
    },
    /// The membership change was rejected.
    Unchanged(MemberError),
    /// The keyspaces other than `default`, in the order of their ids.
    Keyspaces(Vec<Keyspace>),
    /// The keyspace change was rejected.
    KeyspaceUnchanged(KeyspaceError),
    /// The rebuild that runs, or else the last one.
    Rebuild(Option<Box<Rebuild>>),
    /// A part of a shard, for a rebuild.
    Exported(Box<Exported>),
    /// The users have changed, but these shards have no leader, and may still accept what the change forbids.
    RevocationPending(Vec<ShardName>),
    /// A membership change is not complete, and waits for a particular member.
    Blocked(Box<BlockedChange>),
    /// This node's replicas: that of the metadata, then those of shards.
    Shards(Vec<ShardStatus>),
    /// What this node has served of each keyspace, `default` first.
    Load(Vec<KeyspaceLoad>),
    /// The watches of this node's ordered connections.
    Watches(WatchReport),
    /// The drained members, in the order of their ids.
    Drained(Vec<NodeId>),
    /// The members as a list of numbered servers.
    Servers(ServerList),
    /// The cluster version, and the versions that the members support.
    Versions(VersionReport),
    /// What the metadata remembers of Consul's ACLs.
    Acls(model::acl_memory::AclMemory),
    /// The result of a change or query of users and roles.
    Users(Result<UsersResponse, UsersError>),
    /// The status of this node.
    Status(Box<Status>),
    /// The health of a keyspace.
    KeyspaceStatus(Box<KeyspaceStatus>),
    /// A whole state.
    Snapshot(Snapshot),
    /// Changes for the watches of another node.
    Changes(Box<PollResponse>),
    /// Large values that are in memory while this is held.
    Values(ValueNeeds),
    /// A read that waits for a job or for large values. It does not leave the lane.
    Deferred(Box<DeferredRead>),
    /// A response that a job has encoded for another node. It does not reach the driver.
    Encoded(Bytes),
    /// The request succeeded and has no data to return.
    Done,
    /// The request failed, or its outcome is unknown.
    Error(RequestError),
}

/// A membership change that cannot finish before something happens to one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockedChange {
    /// The state of the request: [`MemberError::UnderWay`], [`MemberError::HoldsShards`] or
    /// [`MemberError::ListChanging`].
    pub why: MemberError,
    /// The member that the change waits for.
    pub member: Member,
    /// What is wrong with that member.
    pub obstacle: ChangeObstacle,
}

/// Why a member holds up a membership change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeObstacle {
    /// It is due to get a vote, and has stopped responding before it had copied the data.
    NewMemberDown,
    /// It is due to get a vote, and is still copying the data.
    NewMemberCopying,
    /// The change needs its vote or a replica on it, and it does not respond.
    Down,
    /// It must store a replica, and its disk or memory is full, or its disk is stalled.
    CannotStore,
    /// An earlier request to remove or demote it is not complete.
    StillLeaving,
}

/// Names the member, and says how to unblock the change.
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
            ChangeObstacle::NewMemberDown => {
                ("a new member that stopped responding before it had copied the data", "start it")
            }
            ChangeObstacle::NewMemberCopying => {
                ("a new member that is still copying the data", "wait for the copy")
            }
            ChangeObstacle::Down => ("which is needed and does not respond", "start it"),
            ChangeObstacle::CannotStore => (
                "which cannot store a replica because it is full or its disk is stalled",
                "free space on it or repair its disk",
            ),
            ChangeObstacle::StillLeaving => {
                return f.write_str("which is still leaving; try: trimaran status --wait");
            }
        };
        write!(f, "{problem}; try: {fix}, or remove it: trimaran member remove {id:016x}")
    }
}

/// A shard as operators know it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ShardName {
    /// The name of its keyspace.
    pub keyspace: String,
    /// Its number there.
    pub number: usize,
}

impl Response {
    /// The approximate size of a service's response; 0 for others.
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

/// A node's own view of its status and of the keyspace `default`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The identity of the cluster, once this node has applied it.
    pub identity: Option<ClusterIdentity>,
    /// The consensus protocol.
    pub protocol: ProtocolKind,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The term that clients see.
    pub term: u64,
    /// The last index known to be committed.
    pub commit: Index,
    /// The last index that the state has applied.
    pub applied: Index,
    /// A summary of the applied state.
    pub state: Summary,
    /// Bytes that the state may hold; `None` is no limit.
    pub quota: Option<u64>,
    /// Whether it gets the log and has no vote.
    pub learner: bool,
    /// This node's disk is full.
    pub disk_full: bool,
    /// The free bytes that its disk should have, by the rule of [`placement::sizing`].
    pub disk_needed: u64,
    /// The least number of bytes that its disk lacks for its replicas to catch up; 0 if they all can.
    pub disk_missing: u64,
    /// What copies and rebuilds may use; `None` if its disk is not measured.
    pub spare: Option<placement::sizing::CopySize>,
    /// The present size of its reserve.
    pub disk_reserve: u64,
    /// Members whose disks are full, if they are so many that writes which need space are refused.
    pub full_disks: Vec<NodeId>,
    /// How long the operation of the log that is under way has lasted.
    pub disk_wait: Duration,
    /// How many reachable followers need more than five seconds for the entries of a group that this node leads.
    pub lagging: usize,
    /// This node's disk latency, if the current or the last operation took several election timeouts.
    pub disk_stalled: Option<Duration>,
    /// Members whose disks have stalled, if they are so many that writes wait for them.
    pub stalled_disks: Vec<NodeId>,
    /// Describes log damage that is not repaired yet. Until it is, the node counts for no quorum.
    pub healing: Option<Box<str>>,
    /// Why the node has stopped serving, if a quorum has committed other entries than it has.
    pub diverged: Option<Box<str>>,
    /// The node counts for no quorum: its data directory is new, and it may have voted with an earlier one.
    pub non_voting: bool,
    /// See [`KeyspaceStatus::lacks_vote`].
    pub lacks_vote: bool,
    /// The cluster version, and how far an upgrade is.
    pub version: VersionStatus,
    /// The lane's queue lengths.
    pub queues: Queues,
    /// What was late on this node, in any group.
    pub delays: Delays,
}

/// How often heartbeats and reads were held up since the lane started.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Delays {
    /// Rounds of heartbeats that left more than one interval late while the node led other nodes.
    pub late_heartbeats: u64,
    /// Read index requests for which reads have waited more than half a second.
    pub slow_read_indexes: u64,
    /// Read index requests that the protocol refused while reads waited for them.
    pub failed_read_indexes: u64,
}

/// A node's view of the cluster version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VersionStatus {
    /// The cluster version.
    pub cluster: Version,
    /// The versions that this node supports.
    pub supported: Supported,
    /// How many members do not support the newest of those.
    pub members_behind: usize,
}

impl Default for VersionStatus {
    fn default() -> Self {
        Self { cluster: Version::V1, supported: Supported::BUILD, members_behind: 0 }
    }
}

/// What a replica without a leader can contribute to the recovery of its shard.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SurvivorStatus {
    /// The number of log entries that a recovery would apply to its state.
    pub entries: u64,
    /// How many of those, at the end, are not known to be committed.
    pub unconfirmed_entries: u64,
    /// Whether the entries come from a quarantined log.
    pub is_quarantined: bool,
    /// It cannot vote until a quorum of other voters has repaired it, so it may be listed in
    /// [`metadata::rebuild::RebuildPlan::non_voting`]. Never set before cluster version 3.
    pub awaits_repair: bool,
}

/// The status of a shard, as seen by its local replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardStatus {
    /// Its group.
    pub group: GroupId,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The term that clients see.
    pub term: u64,
    /// The rank of its log in an election if it could stand in for a lost quorum, and otherwise zero. The best survivor
    /// has the highest one.
    pub last: Place,
    /// What a recovery from this replica would use.
    pub survivor: SurvivorStatus,
    /// For how many more milliseconds it grants no locks, as its log has recorded last; 0 once it does.
    pub lock_delay_ms: u64,
    /// [`model::contract::Transfer::lock_lifetime_ms`]; 0 unless the caller may restore keyspaces.
    pub lock_lifetime_ms: u64,
    /// Whether it takes no writes, because its keyspace is copied.
    pub is_paused: bool,
    /// The revision of its state.
    pub revision: Revision,
    /// How many keys it has.
    pub keys: u64,
    /// Bytes that its state holds.
    pub bytes: u64,
    /// The voters: during a change, the old and the new ones.
    pub voters: Vec<NodeId>,
    /// The voters that this node reaches, including itself. For the metadata, also the other peers that it reaches.
    pub reached: Vec<NodeId>,
    /// Whether those can elect and commit in the newest configuration, and in both halves of a joint one.
    pub reaches_quorum: bool,
    /// This replica has forgotten what it promised: no quorum counts it.
    pub non_voting: bool,
    /// Writes that need space are refused.
    pub read_only: bool,
    /// The shard's part of its keyspace's quota.
    pub quota: u64,
    /// The part of `bytes` that counts towards that.
    pub stored: u64,
    /// Its data without the history.
    pub live: placement::sizing::DataSize,
    /// What another replica of its shard would take.
    pub copy: placement::sizing::CopySize,
    /// The node whose memory limit has raised an alarm.
    pub out_of_memory: Option<NodeId>,
    /// What the ACLs of its data model protect; `None` if the replica cannot tell yet.
    pub protection: Option<model::AclCoverage>,
    /// The voters whose disks have stalled. They are reachable but acknowledge no writes.
    pub stalled: Vec<NodeId>,
    /// The voters that lack entries written five seconds ago, according to the leader.
    pub behind: Vec<NodeId>,
    /// The voters whose disks are full.
    pub full: Vec<NodeId>,
    /// The weights and thresholds of `voters`. During a change there are two sets, and a quorum of each is needed.
    pub voter_sets: Vec<Voters>,
    /// The fewest voters that the group may have until the requested changes are complete; `None` if this node cannot tell.
    pub intended_voters: Option<usize>,
    /// What this replica has lately served, per second.
    pub load: Load,
    /// Set if the shard's move has taken no step for long.
    pub stalled_move: Option<StalledMove>,
}

/// A move of a shard that has taken no step for long.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StalledMove {
    /// The time since its last step.
    pub waited: Duration,
    /// What the next one waits for.
    pub obstacle: MoveObstacle,
}

/// What the next step of a move waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveObstacle {
    /// A new holder does not answer.
    Unreachable(NodeId),
    /// A new holder has no disk space.
    DiskFull(NodeId),
    /// A new holder does not have the data yet.
    CatchingUp(NodeId),
    /// Too few of the voters that would remain answer.
    NoQuorum,
    /// The leader has not begun the move, because it does not get the metadata.
    LeaderUninformed(NodeId),
    /// The last step is not committed yet.
    Uncommitted,
}

impl core::fmt::Display for MoveObstacle {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Unreachable(node) => write!(f, "its new holder {node} does not answer"),
            Self::DiskFull(node) => write!(f, "its new holder {node} has no room for it"),
            Self::CatchingUp(node) => write!(f, "its new holder {node} does not have the data yet"),
            Self::LeaderUninformed(node) => {
                write!(f, "its leader {node} does not get the metadata")
            }
            Self::NoQuorum => f.write_str("too few of its remaining voters answer"),
            Self::Uncommitted => f.write_str("its last change of members is not committed yet"),
        }
    }
}

/// The health of a keyspace as one node knows it, from its own replicas or from the nodes that have some. Every API builds
/// its health responses from this value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyspaceStatus {
    /// The leader of its first shard; `None` unless every shard has a leader.
    pub leader: Option<NodeId>,
    /// The longest time since this node heard of the leader of a shard; zero for the leader itself.
    pub last_contact: Duration,
    /// The voters of its only shard; during a change, the old ones. Empty if it has several, or no replica answers.
    pub voters: Vec<NodeId>,
    /// The old and the new voters that this node does not reach. Empty if it has no replica.
    pub unreached: Vec<NodeId>,
    /// What this node knows about the quorums of the metadata group, of `default` and of the keyspace's only shard.
    /// Empty if the keyspace has several shards. The node cannot see the links between other voters, and assumes that
    /// they work.
    pub groups: Vec<placement::tolerance::Group>,
    /// Set if this node leads its first shard.
    pub followers: Option<FollowerCounts>,
    /// This member is not known to vote in every group in which it should, of whichever keyspace. No signal of
    /// readiness is green meanwhile: whoever waits for one stops another member next.
    pub lacks_vote: bool,
    /// This member has no disk space to keep up with one of its groups, of whichever keyspace. It is not ready either.
    pub lacks_space: bool,
    /// The members that lack a vote or that space as far as this node knows, including itself.
    pub unready: Vec<NodeId>,
    /// If the keyspace stands for a whole cluster: the members that have left its shard, and still vote in other groups.
    pub drained_voters: Vec<NodeId>,
    /// The most severe alarm of some shard.
    pub alarm: Option<model::AlarmKind>,
    /// Whether the ACLs of its data model are in use; `None` if no replica that is heard can tell.
    pub has_acls: Option<bool>,
}

/// The other voters of a shard, as its leader sees them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerCounts {
    /// Those that it reaches.
    pub reached: usize,
    /// Those of them whose vote is committed, that keep up, and that have a disk that answers.
    pub synced: usize,
}

impl KeyspaceStatus {
    /// The `last_contact` if nothing is known of a shard's leader.
    pub const NO_CONTACT: Duration = Duration::from_millis(u32::MAX as u64);

    /// The status of these shards and a further one.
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

/// Requests of clients, in total or per second. Each counts at the one replica that executes it, which need not lead.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Load {
    /// Reads, with the renewals of sessions. A read of several shards counts in each.
    pub reads: u64,
    /// Writes that were admitted.
    pub writes: u64,
    /// The size of these writes in the log.
    pub written_bytes: u64,
}

impl Load {
    pub(crate) const ONE_READ: Self = Self { reads: 1, writes: 0, written_bytes: 0 };

    /// Combines each number with the same one of `other`.
    pub(crate) fn combine(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            reads: combine(self.reads, other.reads),
            writes: combine(self.writes, other.writes),
            written_bytes: combine(self.written_bytes, other.written_bytes),
        }
    }
}

/// A node's part of one keyspace. The parts of all nodes add up to the whole.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct KeyspaceLoad {
    /// The name of the keyspace.
    pub name: String,
    /// What this node has served since its start, also in shards that it no longer holds.
    pub total: Load,
    /// The keys of the shards that this node leads.
    pub keys: u64,
    /// Bytes that the states of these shards hold.
    pub bytes: u64,
    /// The part of the quota that these shards have.
    pub quota: u64,
    /// How many of these shards have an alarm.
    pub alarmed: u64,
    /// The shards that this node has lately served: the number of each, and its requests per second.
    pub active: Vec<(usize, u64)>,
}

/// The lengths of a lane's queues.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Queues {
    /// Pending requests, at most [`base::limits::REQUESTS_MAX`].
    pub requests: usize,
    /// Their bytes, of at most [`base::limits::REQUEST_BYTES_IN_FLIGHT_MAX`].
    pub request_bytes: usize,
    /// Writes for which no leader is known.
    pub writes_parked: usize,
    /// Forwarded writes whose log position the leader has not reported yet.
    pub writes_forwarded: usize,
    /// Writes that are in the log but not applied yet.
    pub writes_placed: usize,
    /// Record bytes that are not durable yet.
    pub log_bytes: usize,
    /// Bytes of entries that stay in memory only for absent or lagging members, of about [`base::limits::BACKLOG_BYTES`].
    pub backlog_bytes: usize,
    /// Messages that wait for their writes.
    pub messages: usize,
    /// Watches that are open.
    pub watches: usize,
    /// Watches whose changes come from other nodes, in any keyspace.
    pub watches_relayed: usize,
    /// Bytes of responses that are being sent to or received from other nodes in parts.
    pub part_bytes: usize,
    /// Watches that have run out of credit.
    pub watches_stalled: usize,
    /// How often a watch has run out of credit since the lane started.
    pub watch_stalls: u64,
    /// Bytes of changes that watches have yet to receive, at most [`base::limits::WATCH_BACKLOG_BYTES_MAX`].
    pub watch_backlog_bytes: u64,
    /// Costly reads that wait for a job or run in one.
    pub costly_reads: usize,
    /// The reads of large values.
    pub values: ValueCounts,
}

/// How a node reads large values.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ValueCounts {
    /// Bytes of the large values of its replicas.
    pub stored_bytes: u64,
    /// Bytes in the cache.
    pub cache_bytes: u64,
    /// The replicas whose next entry has long waited for a value.
    pub stuck_shards: usize,
    /// Bytes that were read from the disk and are in memory, in the cache or on their way to a client.
    pub loaded_bytes: u64,
    /// Requests, entries and watches that wait for their reads to begin.
    pub waiting: usize,
    /// Values that were read from the disk since the lane started.
    pub reads: u64,
    /// Values that somebody waits for, and that neither copy and no peer has given so far.
    pub unreadable: usize,
    /// Chunks that have no whole copy, and still hold values.
    pub damaged_chunks: usize,
    /// Values that peers have supplied since the lane started.
    pub repaired: u64,
}

/// A notification to a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchEvent {
    /// It is open; the first of all its events.
    Opened {
        /// The keyspace's revision at that moment.
        revision: Revision,
    },
    /// Whole revisions in order, none twice, none left out. Takes one credit.
    Changes {
        /// The keyspace's revision at that moment.
        revision: Revision,
        /// The revisions that hold something for this watch.
        changes: Events,
    },
    /// All events up to this revision were delivered to the listed watches.
    Progress {
        /// The keyspace's revision.
        revision: Revision,
        /// Those watches of the progress request that are in this shard.
        all: Vec<WatchKey>,
    },
    /// The watch needs history that is no longer kept, and is closed.
    NotRetained {
        /// The oldest revision that can be watched.
        oldest: Revision,
    },
    /// It was not opened.
    Error(RequestError),
}
