//! Defines the interface between a lane and its driver: [`Event`]s go in, and [`Action`]s come out.
//!
//! A lane never blocks. To write to disk, it emits an action and later receives an event with the
//! result. For example, a write at the leader of a three-node group takes these turns:
//!
//! ```text
//! events from the driver     actions from the lane
//! Request, TurnEnd           Disk (append and sync), Send, Send
//! Disk, TurnEnd              (the entry is durable, but has no quorum yet)
//! Frame (ack), TurnEnd       Respond, Send, Send (the new commit index)
//! ```
//!
//! The driver does not have to order disk writes and messages. The lane emits a message only after
//! the writes that it depends on are durable.
//!
//! A *frame* is a batch of messages for one peer. A [`Note`] is purely informational: the driver
//! turns it into log messages and metrics.

mod client;
mod start_status;
mod trust;

use crate::job::{Job, JobDone, JobKind};
pub use crate::request::response::{
    BlockedChange, ChangeObstacle, Delays, FollowerCounts, KeyspaceLoad, KeyspaceStatus, Load,
    MoveObstacle, NO_TERM, Queues, Response, Served, ShardName, ShardStatus, StalledMove, Status,
    ValueCounts, VersionStatus, WatchEvent,
};
pub use crate::request::stream::{RemoteParts, Streamed};
pub use crate::request::{Body, MemberChange, Request, StateQuery, WatchOpen};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
pub use any_model::{Change, Command, Events, Filter, Query, ServiceResponse};
use base::cipher::{Key, KeyId};
use base::{ClusterId, GroupId, Incarnation, Index, KeyspaceId, NodeId, RequestId, WatchKey};
use bytes::Bytes;
pub use client::{ClientInput, ClientOutput, CloseReason};
use consensus::kind::ProtocolKind;
use consensus::members::Members;
pub use consensus::members::quorum::Voters;
use core::time::Duration;
use journal::disk::{DiskDone, DiskError, DiskOp};
pub use metadata::member::{Member, MemberError};
pub use metadata::protection::{AccessConfig, Protection};
use metadata::rebuild::RebuildStage;
pub use metadata::users::Caller;
use metadata::users::Identity;
pub use metadata::version::{Supported, Unsupported, Version};
pub use model::session::ConnectionId;
use model::value::ValueNeeds;
pub use model::{
    BadRequest, Consistency, Forbidden, KeyRange, Need, RequestError, Summary, Unavailable,
    UnknownOutcome,
};
pub use start_status::{LinkStatus, Progress, StartStatus};
pub use trust::Trust;

/// An input to a lane.
///
/// The driver delivers all pending events, followed by [`Event::TurnEnd`]. The lane buffers
/// messages, disk operations and watch events until then, so inputs that arrive together are
/// written, synced and sent as one batch.
#[derive(Clone, Debug)]
pub enum Event {
    /// The lane's deadline may have passed. Spurious timeouts are harmless.
    Timeout,
    /// Starts a short turn, for a thread that must return to other work quickly. The lane postpones
    /// any work that could be expensive.
    ShortTurn,
    /// Reports that the node has idle clients, or a DNS listener, whose clients have no connection.
    /// Their reads must not lag, so the node keeps asking for prompt commit notices. While this is
    /// the case, the driver delivers the event before each [`Event::Timeout`].
    ClientsConnected,
    /// Resumes postponed work.
    ///
    /// If `Lane::has_postponed_work` returns true after a turn that was not short, the driver first
    /// performs that turn's actions. It then runs another turn with only this event, without
    /// advancing the time.
    Resume,
    /// Ends the turn and flushes the buffered output.
    TurnEnd,
    /// The in-flight WAL operation has completed.
    Disk(DiskDone),
    /// A job started by [`Action::Job`] has finished.
    JobDone(JobDone),
    /// A frame arrived from a peer, over a connection that has completed its handshake.
    Frame {
        /// The sender.
        from: NodeId,
        /// The frame, without its length prefix.
        frame: Bytes,
    },
    /// The connections to a peer were established, closed or refused.
    Link {
        /// The peer.
        peer: NodeId,
        /// True if frames can be sent to the peer.
        up: bool,
    },
    /// Frames sent over a connection may have been lost, because the connection was replaced or its
    /// queue overflowed. Subsequent frames arrive exactly once and in order, until the next such
    /// event.
    FramesLost {
        /// The peer.
        peer: NodeId,
        /// The affected connection.
        class: Class,
    },
    /// A spare connection requested with [`Connections::DialSpare`] has completed its handshake.
    SpareConnected {
        /// The peer.
        peer: NodeId,
    },
    /// Signals backpressure. A connection has no capacity while it has too much unsent data. In the
    /// meantime, entries wait in the log, where they use no additional memory.
    Capacity {
        /// The peer.
        peer: NodeId,
        /// The affected connection.
        class: Class,
        /// True if the connection can accept more data. This is always the case for a new
        /// connection.
        free: bool,
    },
    /// A client request. The lane emits exactly one [`Action::Respond`] for it, unless it is
    /// cancelled with [`Event::Forget`].
    Request {
        /// The ID that matches the response to this request. IDs are never reused.
        id: RequestId,
        /// The request, boxed because it is large and moved several times.
        request: Box<Request>,
    },
    /// Loads the large values that a scan or snapshot needs. The lane responds as it does to a
    /// request, with [`Response::Values`] or an error.
    LoadValues {
        /// The ID that matches the response to this request. IDs are never reused.
        id: RequestId,
        /// The values to load. Permissions are not checked again, because the handles come from an
        /// authorized read.
        needs: Box<ValueNeeds>,
    },
    /// Fetches the next part of a [`Response::Streamed`] from another node. The lane responds as it
    /// does to a request, with [`Response::Part`] or an error.
    NextPart {
        /// The ID that matches the response to this request. IDs are never reused.
        id: RequestId,
        /// The response to continue. Only one of its parts may be requested at a time.
        parts: RemoteParts,
    },
    /// The client disconnected and no longer needs a response. The request may still take effect.
    Forget {
        /// The ID of the abandoned request.
        id: RequestId,
    },
    /// An input from an ordered client connection.
    Client {
        /// The connection.
        id: ConnectionId,
        /// The input.
        input: ClientInput,
    },
    /// Opens a watch.
    Watch {
        /// The key that identifies this watch in later events and actions. Keys are never reused.
        key: WatchKey,
        /// The parameters of the watch.
        open: WatchOpen,
    },
    /// Grants watches credit for more event batches. Watches that receive credit at the same time
    /// stay in the same cohort, so they can share their batches.
    Credit {
        /// The watches that receive the credit.
        keys: Vec<WatchKey>,
        /// The number of additional batches that each watch may receive.
        batches: u32,
    },
    /// Requests one progress notification per shard. If all listed watches in a shard are up to
    /// date at the end of the turn, the first of them receives [`WatchEvent::Progress`] after all
    /// other events. Otherwise no notification is sent.
    Progress {
        /// The watches that must be up to date.
        all: Vec<WatchKey>,
    },
    /// Starts a graceful shutdown. The lane transfers leadership of its groups, and emits
    /// [`Note::Left`] when the transfers finish or time out.
    Leave,
    /// Updates the restrictions that the startup state machine places on the lane.
    StartStatus(Box<StartStatus>),
    /// Rotates the encryption keys of the data directory. The lane acknowledges this with a
    /// [`Note::Encryption`] in which `handled` is incremented.
    RotateKeys(Box<Rotation>),
    /// Closes a watch. It receives no further events.
    Unwatch {
        /// The watch to close.
        key: WatchKey,
    },
}

/// An output of a lane, which the driver must perform.
#[derive(Debug)]
pub enum Action {
    /// Perform this WAL operation, and report the result with [`Event::Disk`]. At most one
    /// operation is in flight at a time.
    Disk(DiskOp),
    /// Run this job in the background, and report the result with [`Event::JobDone`]. Jobs may run
    /// in any order. The lane limits how many are outstanding.
    Job(Job),
    /// Send this frame to a peer. Delivery is best effort.
    Send {
        /// The recipient.
        to: NodeId,
        /// The connection to use.
        class: Class,
        /// The frame, without its length prefix.
        frame: Bytes,
    },
    /// Manage the connections to a peer.
    Connect {
        /// The peer.
        peer: NodeId,
        /// The operation to perform.
        connections: Connections,
    },
    /// Use these settings to authenticate callers from now on. Authentication is disabled until the
    /// first such action.
    Identity(Identity),
    /// Those settings were recently confirmed to be current.
    IdentityConfirmed {
        /// The time after which their signing key must no longer be used to verify new tokens,
        /// since it may have been replaced.
        until: base::Time,
    },
    /// Enforce this protection level while authentication is disabled. `None` means that the level
    /// is not known yet.
    Protection(Option<Protection>),
    /// Replace the set of peers. The initial set is the one returned at startup.
    Peers(Vec<Peer>),
    /// Respond to a client's request.
    Respond {
        /// The ID of the request.
        id: RequestId,
        /// The group and log position at which the request was served. This is `None` if and only
        /// if the response is [`Response::Error`].
        served: Option<Served>,
        /// The response.
        response: Response,
    },
    /// Write this output to an ordered connection. Outputs must be delivered in the order of their
    /// actions.
    Client {
        /// The connection.
        id: ConnectionId,
        /// The output to deliver.
        output: ClientOutput,
    },
    /// Deliver a watch event.
    Watch {
        /// The watch that receives the event.
        key: WatchKey,
        /// The term to report to the client.
        term: u64,
        /// The event.
        event: WatchEvent,
    },
    /// Report an event to operators.
    Note(Note),
    /// The lane has stopped permanently. It will not acknowledge any further writes.
    Halt(Halt),
}

impl Action {
    pub(crate) const fn job(kind: JobKind) -> Self {
        Self::Job(Job::new(kind))
    }
}

/// Another node in the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// The node ID.
    pub id: NodeId,
    /// The member name. Empty until the node has published it.
    pub name: String,
    /// The peer URLs.
    pub urls: Vec<String>,
    /// The incarnation of the node's disk, or `None` if the local metadata has no record of one.
    pub registered: Option<Incarnation>,
    /// The trust level, which determines the messages that are accepted from the node.
    pub trust: Trust,
}

impl Peer {
    /// Creates a peer that is trusted as a member and has no registered disk.
    #[must_use]
    pub const fn new(id: NodeId, name: String, urls: Vec<String>) -> Self {
        Self { id, name, urls, registered: None, trust: Trust::Member }
    }
}

impl From<&Member> for Peer {
    fn from(member: &Member) -> Self {
        Self::new(member.id, member.name.clone(), member.peer_urls.clone())
    }
}

/// The information that a node receives from the cluster that it is joining.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Joining {
    /// The cluster ID.
    pub cluster: ClusterId,
    /// The ID of the member that is registered at this node's peer URLs. If that member previously
    /// had a different disk, the node requests a new ID.
    pub me: NodeId,
    /// The consensus protocol of the cluster.
    pub protocol: ProtocolKind,
    /// All members, including this node.
    pub members: Vec<Member>,
}

impl Joining {
    /// Creates the join information from raw cluster and node IDs.
    #[must_use]
    pub const fn new(cluster: u64, me: u64, protocol: ProtocolKind, members: Vec<Member>) -> Self {
        Self { cluster: ClusterId(cluster), me: NodeId(me), protocol, members }
    }
}

/// An operation on the open outbound connections to a peer. The driver redials closed connections
/// automatically.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Connections {
    /// The connections may be dead. Dial spare connections, and report each completed handshake
    /// with [`Event::SpareConnected`].
    DialSpare,
    /// The connections are dead. Replace each one with its spare as soon as the spare has completed
    /// its handshake.
    Replace,
    /// The connections are working. Close the spares.
    Keep,
}

/// The traffic class of a frame.
///
/// Each class has its own connection to a peer. This prevents log entries from delaying an
/// election, and checkpoint transfers from delaying a write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum Class {
    /// Votes, heartbeats, reads and small responses.
    Urgent = 0,
    /// Log entries and forwarded client requests.
    Bulk = 1,
    /// Checkpoint chunks.
    Checkpoints = 2,
}

impl Class {
    /// All classes, in numeric order.
    pub const ALL: [Self; 3] = [Self::Urgent, Self::Bulk, Self::Checkpoints];
    /// The number of classes.
    pub const COUNT: usize = Self::ALL.len();
}

/// A leader change, as observed by one replica. All durations are measured from the last time that
/// the old leader was known to be active.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Failover {
    /// The group.
    pub group: GroupId,
    /// The term of the new leader.
    pub term: u64,
    /// The old leader.
    pub from: NodeId,
    /// The new leader, which may be the same node as the old one.
    pub to: NodeId,
    /// The reason for the leader change.
    pub cause: FailoverCause,
    /// The time until the replica considered the old leader lost.
    pub detected: Duration,
    /// The time until the replica learned of the new leader.
    pub elected: Duration,
    /// The time until the replica applied the new leader's first entry.
    pub outage: Duration,
}

/// The reason why a group lost its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailoverCause {
    /// The connections to the leader closed.
    Disconnected,
    /// The leader's heartbeats stopped arriving.
    Unresponsive,
    /// The leader transferred its leadership.
    Transfer,
    /// The leader stepped down, but remained reachable.
    SteppedDown,
}

/// A request to rotate a node's encryption keys.
#[derive(Clone, Debug)]
pub struct Rotation {
    /// The new master key, which may be the same as the current one.
    pub master: Key,
    /// True to also generate a new data key and re-encrypt all files with it.
    pub renews_data_key: bool,
}

/// The encryption status of a node's log and checkpoints.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct EncryptionStatus {
    /// The key that wraps the data keys, or `None` if the data directory is not encrypted.
    pub master_key: Option<KeyId>,
    /// The key that encrypts new files.
    pub data_key: KeyId,
    /// True if some files may still contain plaintext.
    pub has_plaintext: bool,
    /// True if some files may not be encrypted with the current data key yet.
    pub is_rotating: bool,
    /// The progress of the rotation, or `None` if it is not known yet.
    pub progress: Option<RotationProgress>,
    /// The number of [`Event::RotateKeys`] requests that this process has handled.
    pub handled: u64,
    /// The error from the most recent rotation request, if it failed. A failed request changes
    /// nothing.
    pub failure: Option<String>,
}

/// The progress of a data key rotation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RotationProgress {
    /// The size of the files that are not yet encrypted with the current key, in bytes.
    pub left_bytes: u64,
    /// The size of all files, in bytes.
    pub total_bytes: u64,
    /// True if the remaining files include a quarantined log, which is kept until the repair
    /// finishes.
    pub awaits_repair: bool,
}

/// An event that is of interest to operators. The driver logs it and updates its metrics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Note {
    /// The encryption keys have changed, or a rotation has made progress.
    Encryption(Box<EncryptionStatus>),
    /// A replica's view of its group's leader has changed.
    Lead {
        /// The group.
        group: GroupId,
        /// The term, as reported to clients.
        term: u64,
        /// The leader, or `None` if no leader is known.
        leader: Option<NodeId>,
    },
    /// A group has had no leader for several election timeouts, and some voters in its latest
    /// configuration are unavailable.
    AwaitsVoters {
        /// The group.
        group: GroupId,
        /// The voters that are unreachable from this node or have a wiped disk.
        voters: Vec<NodeId>,
        /// The names of those voters that the metadata still lists.
        names: Vec<String>,
    },
    /// A group has committed the first entry of a new leader.
    Failover(Failover),
    /// The leader of `default`, as reported to this node's clients, has changed.
    DefaultLeader(Option<NodeId>),
    /// All shards of a named keyspace have lost their leaders, or that condition has ended.
    KeyspaceLeader {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// False while the keyspace is known to have no leader.
        has_leader: bool,
    },
    /// The move of a local shard has made no progress for a long time.
    MoveStalled {
        /// The shard's group.
        group: GroupId,
        /// The obstacle that blocks the move.
        obstacle: MoveObstacle,
    },
    /// This node, as the metadata leader, has taken an automatic step to keep the cluster healthy,
    /// such as replacing a member. This is unrelated to the repair of a damaged log, whose end is
    /// reported by [`Note::RepairFinished`].
    Repair(AutomaticStep),
    /// Another member was removed. The note includes the name because the metadata no longer has
    /// it.
    MemberRemoved {
        /// The ID of the removed member.
        node: NodeId,
        /// The name of the removed member.
        name: String,
    },
    /// A removed member has ignored its removal notices and is still sending messages, which are
    /// dropped.
    RemovedMemberActive {
        /// The ID of the removed member.
        node: NodeId,
        /// The member's last known peer URLs.
        urls: Vec<String>,
    },
    /// A group's membership has changed.
    Members {
        /// The group.
        group: GroupId,
        /// The new membership.
        members: Members,
    },
    /// The cluster was upgraded to this version.
    VersionRaised(Version),
    /// A dead member is being removed without being drained. Its shards are re-replicated from the
    /// remaining replicas.
    RemovedWithoutDrain {
        /// The dead member.
        node: NodeId,
    },
    /// The connections to a peer have opened or closed. They close immediately when the peer's
    /// process exits.
    Link {
        /// The peer.
        peer: NodeId,
        /// True if the connections are open.
        up: bool,
    },
    /// A peer has been unresponsive for longer than the failure timeout of its link. The groups
    /// that it leads may elect a new leader.
    Suspected {
        /// The peer.
        peer: NodeId,
        /// The time since the last frame from the peer.
        unresponsive_for: Duration,
    },
    /// A suspected peer responded again within the election timeout. Its failure timeout is
    /// temporarily raised to the election timeout.
    FalseAlarm {
        /// The peer.
        peer: NodeId,
        /// The time for which the peer was unresponsive.
        unresponsive_for: Duration,
    },
    /// This node, as the metadata leader, has changed a shard's placement or preferred leader.
    Assigned {
        /// The shard's group.
        group: GroupId,
        /// The nodes that the shard was assigned to before.
        from: Vec<NodeId>,
        /// The nodes that the shard is assigned to now.
        to: Vec<NodeId>,
        /// The preferred leader.
        leader: NodeId,
        /// The reason for the change.
        why: Reason,
    },
    /// A frame or message was dropped.
    Dropped {
        /// The sender.
        from: NodeId,
        /// The reason, which is also used as a metric label.
        why: &'static str,
    },
    /// The node is ready to serve clients and to be advertised to them. This is emitted once, when
    /// every local group has a leader, the metadata lists this node, and the node votes in every
    /// group in which it should.
    Ready,
    /// This node's disk was wiped, so it has forgotten its votes and acknowledgements. It counts
    /// towards no quorum, and requests a new member ID.
    NonVoting,
    /// The metadata leader cannot give this wiped node a new member ID yet. The node keeps
    /// retrying.
    NotReplaced(ReplacementObstacle),
    /// A leader has shown that this node is missing entries that it acknowledged, so the data
    /// directory was rolled back. The node does not vote until it is repaired.
    RolledBack {
        /// The group in which the entries are missing.
        group: GroupId,
        /// A description of the missing entries.
        why: String,
    },
    /// A peer has committed different entries than this node. The two replicas now ignore each
    /// other's messages.
    Contradicted {
        /// The group.
        group: GroupId,
        /// The peer.
        peer: NodeId,
        /// The lowest index at which the logs are known to differ.
        index: Index,
    },
    /// A quorum has committed different entries than this node. The node stops serving, but keeps
    /// its data because it may have the only copy of some acknowledged writes.
    Diverged {
        /// A description of the conflict.
        why: String,
    },
    /// A chunk of a local checkpoint is damaged. The node replaces the checkpoint with a new one.
    CheckpointDamaged {
        /// The name of the chunk file.
        file: String,
    },
    /// A file that stores large values is damaged.
    ValuesDamaged {
        /// The name of the file.
        file: String,
        /// True if the file was restored from its second local copy. Otherwise the intact values
        /// are moved to a new file, and the damaged ones are fetched from peers.
        is_repaired: bool,
    },
    /// Missing copies of value chunks were written. Copies can be missing after a checkpoint fetch,
    /// a key rotation or the deletion of a file.
    ValueCopiesWritten {
        /// The number of files written.
        files: usize,
    },
    /// Some of a replica's large values have no readable copy on this node. The replica requests
    /// them from its peers.
    ValuesMissing {
        /// The shard's group.
        group: GroupId,
    },
    /// A replica is no longer missing any large values. Each one was fetched from a peer, became
    /// readable again, or was compacted.
    ValuesComplete {
        /// The shard's group.
        group: GroupId,
    },
    /// A large value is needed, but cannot be read from the local disk or from any peer.
    ValueUnreadable {
        /// The shard's group.
        group: GroupId,
        /// The key and revision of the value, formatted for an operator.
        value: String,
    },
    /// A keyspace rebuild has entered a new stage. Only the metadata leader reports this.
    Rebuild {
        /// The name of the keyspace.
        keyspace: String,
        /// The new stage.
        stage: RebuildStage,
    },
    /// The repair of this node's log has finished, and the node votes again.
    RepairFinished,
    /// The leadership transfers started by [`Event::Leave`] have finished or timed out. The driver
    /// may now stop the node.
    Left,
    /// The disk is full. This node rejects writes that need more space, but keeps serving other
    /// requests.
    DiskFull {
        /// The error from the operation that ran out of space.
        why: DiskError,
    },
    /// There is not enough space to fetch a copy of a shard, so the local replica cannot catch up.
    CopyRejected {
        /// The shard's group.
        group: GroupId,
        /// The space that is needed and the space that is available.
        shortfall: placement::sizing::Shortfall,
        /// True if a rebuild has reserved space, which may become available when the rebuild
        /// finishes.
        is_reserved: bool,
    },
    /// The node deleted a lagging replica, because there was not enough space to keep it while
    /// fetching an up-to-date copy. The replica does not vote until [`Note::RepairFinished`].
    ReplicaDiscarded {
        /// The shard's group.
        group: GroupId,
    },
    /// A local shard has raised an alarm and is rejecting writes.
    Alarm {
        /// The shard's group.
        group: GroupId,
        /// The name of the shard's keyspace.
        keyspace: String,
        /// The most severe active alarm.
        kind: model::AlarmKind,
        /// The node that reached its memory limit, if that caused the alarm.
        out_of_memory: Option<NodeId>,
    },
    /// All alarms of a local shard have been cleared.
    AlarmEnded {
        /// The shard's group.
        group: GroupId,
    },
    /// The disk has free space again.
    DiskHasSpace,
    /// A disk operation has been pending for several election timeouts. Nothing becomes durable on
    /// this node while a WAL operation is stalled.
    DiskStalled {
        /// The time for which the disk has been unresponsive.
        unresponsive_for: Duration,
    },
    /// A stalled disk is responding again.
    DiskStallEnded {
        /// The duration of the stall.
        lasted: Duration,
    },
    /// A reachable follower is more than five seconds behind in a group that this node leads.
    Lagging {
        /// The lagging follower.
        peer: NodeId,
    },
    /// A checkpoint was written.
    Checkpoint {
        /// The group.
        group: GroupId,
        /// The last log index that the checkpoint includes.
        index: Index,
        /// The number of chunks.
        chunks: usize,
        /// The uncompressed size, in bytes.
        bytes: u64,
    },
    /// This node is fetching a checkpoint, because its peers no longer have the log entries that it
    /// needs.
    Behind {
        /// The group.
        group: GroupId,
        /// The last log index that the checkpoint includes.
        index: Index,
        /// The uncompressed size, in bytes.
        bytes: u64,
        /// The node that serves the checkpoint.
        from: NodeId,
    },
    /// A fetched checkpoint was installed.
    Installed {
        /// The group.
        group: GroupId,
        /// The last log index that the checkpoint includes.
        index: Index,
        /// The uncompressed size, in bytes.
        bytes: u64,
    },
    /// This release cannot decode a checkpoint that was fetched from a peer.
    Unreadable {
        /// The group.
        group: GroupId,
        /// The decoding error.
        why: String,
    },
}

/// The reason for moving a replica, a leadership or a vote to another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// The previous node was declared dead.
    Dead {
        /// The dead node.
        node: NodeId,
    },
    /// The previous node is being drained.
    Drained {
        /// The drained node.
        node: NodeId,
    },
    /// The current or intended node does not have enough disk space, or its disk has stalled.
    Full {
        /// The node with the full or stalled disk.
        node: NodeId,
    },
    /// The shard is under-replicated because a node has left the cluster.
    Missing,
    /// Other nodes have less than their share of replicas or leaderships.
    Balance,
    /// Too many of the replicas or voters are in the same zone.
    Zones,
}

/// A step that the cluster takes automatically in response to member failures. This is unrelated to
/// the repair of a damaged log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AutomaticStep {
    /// A member was declared dead.
    Dead {
        /// The member.
        node: NodeId,
        /// The time for which the member has been unresponsive.
        unresponsive_for: Duration,
    },
    /// A member that was declared dead is responding again.
    Returned(NodeId),
    /// A member that returned with a wiped disk was given a new ID.
    Replaced {
        /// The old ID, which is never used again.
        old: NodeId,
        /// The new ID.
        new: NodeId,
    },
    /// A voter is being demoted, a standby is being promoted, or both.
    Vote {
        /// The voter to demote, or `None` if there were too few voters.
        from: Option<NodeId>,
        /// The standby to promote, or `None` if there were too many voters.
        to: Option<NodeId>,
        /// The reason for replacing the voter with a standby.
        why: Reason,
    },
    /// A dead member that no longer has a vote or any shards was removed.
    Removed {
        /// The member.
        node: NodeId,
        /// The time for which the member has been unresponsive since it was declared dead.
        unresponsive_for: Duration,
    },
    /// At least half of the members are unresponsive. The cluster takes no automatic steps until
    /// more of them respond.
    Paused {
        /// The number of unresponsive members.
        unresponsive: usize,
        /// The number of members that have started at least once.
        members: usize,
    },
    /// More than half of the members are responding again, so automatic steps resume.
    Resumed,
}

/// The reason why a member with a wiped disk cannot be given a new ID, even though the metadata
/// group has a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplacementObstacle {
    /// Another process is running as the same member.
    DuplicateProcess,
    /// This shard has no quorum without the wiped member.
    Shard(GroupId),
}

/// The reason why a lane stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Halt {
    /// A disk operation failed. The lane does not access the disk again.
    Disk(DiskError),
    /// The log contains a command that this release cannot decode.
    UnknownCommand {
        /// The group whose log contains the command.
        group: GroupId,
        /// The log index of the command.
        index: Index,
    },
    /// This shard's checkpoints are missing, and its state cannot be rebuilt from the log. The node
    /// only finds this out after it has booted, when the metadata assigns it the shard, and stops
    /// instead of starting a log repair.
    MissingCheckpoints(GroupId),
    /// This build does not support the cluster version. The data directory is intact.
    Version(Unsupported),
    /// This node's settings would block unauthenticated access, but clients are using the etcd API
    /// without credentials. The node stops before it becomes ready.
    EtcdInUse,
    /// This node requires authentication, but authentication is disabled and the node cannot enable
    /// it. The node stops before it becomes ready.
    AuthDisabled,
    /// The node was removed from the cluster.
    Removed,
    /// The node's member was given a new ID before the node ever voted. The driver must boot the
    /// node again with this join information.
    Rejoin(Box<Joining>),
}
