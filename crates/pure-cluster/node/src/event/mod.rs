//! The interface of a lane: input events and output actions.

mod client;
mod start_status;
mod trust;

use crate::job::{Job, JobDone, JobKind};
pub use crate::request::response::{
    BlockedChange, ChangeObstacle, Delays, FollowerCounts, KeyspaceLoad, KeyspaceStatus, Load,
    MoveObstacle, NO_TERM, Queues, Response, Served, ShardName, ShardStatus, StalledMove, Status,
    ValueCounts, VersionStatus, WatchEvent,
};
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
/// The driver delivers all pending events, then [`Event::TurnEnd`]. Only then does the lane emit messages, disk
/// operations and watch events, so inputs that arrive together are written, synced and sent as one batch.
#[derive(Clone, Debug)]
pub enum Event {
    /// The deadline may have passed.
    Timeout,
    /// Begins a turn on a thread that has other duties. The lane postpones all work that may be costly.
    ShortTurn,
    /// Goes on with postponed work. If `Lane::has_postponed_work` after a turn that was not short, the driver performs that
    /// turn's actions, and then runs one turn with only this event, at the same time.
    Resume,
    /// The turn is over.
    TurnEnd,
    /// The disk operation in flight ended.
    Disk(DiskDone),
    /// A job of [`Action::Job`] has ended.
    JobDone(JobDone),
    /// A frame from another node, over a connection whose handshake passed.
    Frame {
        /// The node at the other end.
        from: NodeId,
        /// The frame, without its length.
        frame: Bytes,
    },
    /// The connections to a peer are open, or closed or refused.
    Link {
        /// The peer.
        peer: NodeId,
        /// Whether frames can be sent.
        up: bool,
    },
    /// Frames sent over this connection may be lost, because it was replaced or overflowed. Later frames arrive once
    /// and in order, until the next such event.
    Lost {
        /// The peer.
        peer: NodeId,
        /// Which connection.
        class: Class,
    },
    /// A connection dialled for [`Connections::DialBeside`] has completed its handshake and is on standby.
    Greeted {
        /// The peer.
        peer: NodeId,
    },
    /// Backpressure: a connection has no capacity while much of its data is unsent. Entries wait in the log
    /// meanwhile, at no extra cost.
    Capacity {
        /// The peer.
        peer: NodeId,
        /// Which connection.
        class: Class,
        /// Whether it has capacity. A new connection always has.
        free: bool,
    },
    /// A client request. It gets exactly one [`Action::Respond`], unless [`Event::Forget`] cancels that.
    Request {
        /// Identifies the response; never reused.
        id: RequestId,
        /// The request, boxed because it is large and moved several times.
        request: Box<Request>,
    },
    /// Reads the large values that a scan or a snapshot has asked for. It is answered like a request, with
    /// [`Response::Values`] or an error.
    LoadValues {
        /// Identifies the response; never reused.
        id: RequestId,
        /// The values. Whoever has them was allowed to read them.
        needs: Box<ValueNeeds>,
    },
    /// The client has gone and needs no response. The request may still take effect.
    Forget {
        /// The request.
        id: RequestId,
    },
    /// Something has happened on an ordered connection of a client.
    Client {
        /// The connection.
        id: ConnectionId,
        /// What has happened.
        input: ClientInput,
    },
    /// Opens a watch.
    Watch {
        /// Identifies the watch's events; never reused.
        key: WatchKey,
        /// What is watched.
        open: WatchOpen,
    },
    /// Grants each watch credit for more event batches. Watches that get credit together stay in one cohort and share
    /// their batches.
    Credit {
        /// The watches.
        keys: Vec<WatchKey>,
        /// How many batches.
        batches: u32,
    },
    /// Requests progress notifications, one for each shard. At the end of the turn, after all other events, the first
    /// watch in a shard receives [`WatchEvent::Progress`] if all in that shard are up to date. Otherwise nothing is sent.
    Progress {
        /// The watches that must be up to date.
        all: Vec<WatchKey>,
    },
    /// Starts a graceful shutdown. The lane transfers its leaderships and emits [`Note::Left`] on completion or
    /// timeout.
    Leave,
    /// Says what the start of the node has decided so far.
    StartStatus(Box<StartStatus>),
    /// Changes the keys of the data directory. A [`Note::Encryption`] with the next `handled` answers it.
    RotateKeys(Box<Rotation>),
    /// Closes a watch. It receives no further events.
    Unwatch {
        /// The watch.
        key: WatchKey,
    },
}

/// An output of a lane, for the driver to perform.
#[derive(Debug)]
pub enum Action {
    /// Perform this disk operation; there is never more than one in flight.
    Disk(DiskOp),
    /// Run this job in the background and report the result with [`Event::JobDone`]. Jobs may run in any order; their
    /// number is bounded.
    Job(Job),
    /// Send this frame; it may be lost.
    Send {
        /// The receiver.
        to: NodeId,
        /// Over which connection.
        class: Class,
        /// The frame, without its length.
        frame: Bytes,
    },
    /// Do this with the connections to a peer.
    Connect {
        /// The peer.
        peer: NodeId,
        /// What to do.
        connections: Connections,
    },
    /// How callers are authenticated from now on; until the first of these, authentication is disabled.
    Identity(Identity),
    /// The level that this node enforces without users; `None` while it cannot know.
    Protection(Option<Protection>),
    /// Replace the set of peers, which is initially the one given at startup.
    Peers(Vec<Peer>),
    /// Respond to a client's request.
    Respond {
        /// The request.
        id: RequestId,
        /// Where in which log it was served; `None` exactly if the response is [`Response::Error`].
        served: Option<Served>,
        /// The response.
        response: Response,
    },
    /// Pass this on to an ordered connection, in the order of the actions.
    Client {
        /// The connection.
        id: ConnectionId,
        /// What it gets.
        output: ClientOutput,
    },
    /// Deliver a watch event.
    Watch {
        /// Which watch.
        key: WatchKey,
        /// The term that clients see.
        term: u64,
        /// The event.
        event: WatchEvent,
    },
    /// Log an event for operators.
    Note(Note),
    /// The lane has stopped permanently and acknowledges nothing more.
    Halt(Halt),
}

impl Action {
    pub(crate) const fn job(kind: JobKind) -> Self {
        Self::Job(Job::new(kind))
    }
}

/// Another node of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// Its id.
    pub id: NodeId,
    /// Its name; empty until it is published.
    pub name: String,
    /// Where it is reached.
    pub urls: Vec<String>,
    /// Its disk, if this node's metadata has registered one.
    pub registered: Option<Incarnation>,
    /// How far this node believes it.
    pub trust: Trust,
}

impl Peer {
    /// A member without a registered disk.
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

/// The information that a cluster gives to a joining node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Joining {
    /// The cluster.
    pub cluster: ClusterId,
    /// The id of the member at its peer URLs. If that has had another disk, the node has it replaced.
    pub me: NodeId,
    /// The protocol of its groups.
    pub protocol: ProtocolKind,
    /// The members, with this node.
    pub members: Vec<Member>,
}

impl Joining {
    /// Creates the join information from raw cluster and node ids.
    #[must_use]
    pub const fn new(cluster: u64, me: u64, protocol: ProtocolKind, members: Vec<Member>) -> Self {
        Self { cluster: ClusterId(cluster), me: NodeId(me), protocol, members }
    }
}

/// A command for the open outbound connections to a peer. The driver redials closed connections on its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Connections {
    /// They may be dead: dial standby connections and report each completed handshake with [`Event::Greeted`].
    DialBeside,
    /// They are dead: replace each with its standby connection, now or after the handshake.
    Replace,
    /// They work: close the standby connections.
    Keep,
}

/// Which connection to a peer a frame takes, so that bulk never delays an election, and a
/// checkpoint never delays a write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum Class {
    /// Votes, heartbeats, reads, small answers.
    Urgent = 0,
    /// Log entries and forwarded client requests.
    Bulk = 1,
    /// Chunks of checkpoints.
    Checkpoints = 2,
}

impl Class {
    /// All classes, in numeric order.
    pub const ALL: [Self; 3] = [Self::Urgent, Self::Bulk, Self::Checkpoints];
    /// The number of classes.
    pub const COUNT: usize = Self::ALL.len();
}

/// A change of leader, as one replica saw it. Times count from the last moment at which it knew the old leader to be at work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Failover {
    /// The group.
    pub group: GroupId,
    /// The term of the new leader.
    pub term: u64,
    /// The old leader.
    pub from: NodeId,
    /// The new leader, which may be the same node.
    pub to: NodeId,
    /// Why the old leader was lost.
    pub cause: FailoverCause,
    /// Until the replica gave up the old leader.
    pub detected: Duration,
    /// Until it knew the new leader.
    pub elected: Duration,
    /// Until it applied the new leader's first entry.
    pub outage: Duration,
}

/// Why a group lost its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailoverCause {
    /// Its connections closed.
    Disconnected,
    /// Its heartbeats stopped.
    Silent,
    /// It handed over.
    Transfer,
    /// It was still there, but no longer led.
    SteppedDown,
}

/// A change of a node's keys.
#[derive(Clone, Debug)]
pub struct Rotation {
    /// The master key from now on. It may be the old one.
    pub master: Key,
    /// Whether all files are written again under a new data key.
    pub renews_data_key: bool,
}

/// The keys of a node's log and checkpoints.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct EncryptionStatus {
    /// The key that wraps the data keys; `None` if the directory is plain.
    pub master_key: Option<KeyId>,
    /// The key of new files.
    pub data_key: KeyId,
    /// Whether some file may have plaintext.
    pub has_plaintext: bool,
    /// Whether some file may be under a former data key, or under none although there is one.
    pub is_rotating: bool,
    /// How far that rotation is, once it is known.
    pub progress: Option<RotationProgress>,
    /// How many [`Event::RotateKeys`] this process has answered.
    pub handled: u64,
    /// Why the last of them has changed nothing, if so.
    pub failure: Option<String>,
}

/// What a rotation of the data key has left to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RotationProgress {
    /// Bytes of the files that are not under the current key.
    pub left_bytes: u64,
    /// Bytes of all files.
    pub total_bytes: u64,
    /// Some of them are a damaged log, which stays until the node is repaired.
    pub awaits_repair: bool,
}

/// An event for operators, which the driver logs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Note {
    /// The keys of the data directory have changed, or a rotation has made progress.
    Encryption(Box<EncryptionStatus>),
    /// The known leader of a group changed.
    Lead {
        /// The group.
        group: GroupId,
        /// The term that clients see.
        term: u64,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// A group has had no leader for some election timeouts, and lacks voters of its newest configuration.
    AwaitsVoters {
        /// The group.
        group: GroupId,
        /// The voters that this node does not reach, or that have lost their disks.
        voters: Vec<NodeId>,
        /// Their names, as far as the metadata has them.
        names: Vec<String>,
    },
    /// A group has committed the first entry of a new leader.
    Failover(Failover),
    /// The leader of `default` that this node names to its clients changed.
    DefaultLeader(Option<NodeId>),
    /// This node knows that no shard of a named keyspace has a leader, or no longer does.
    KeyspaceLeader {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// False while it is known to have none.
        has_leader: bool,
    },
    /// The move of a shard that this node holds has taken no step for long.
    MoveStalled {
        /// The group of the shard.
        group: GroupId,
        /// What it waits for.
        obstacle: MoveObstacle,
    },
    /// This node, as the metadata leader, has taken a step to keep the cluster whole.
    Repair(RepairStep),
    /// Another node is no longer a member, and the metadata forgets its name.
    MemberRemoved {
        /// Its id.
        node: NodeId,
        /// Its name.
        name: String,
    },
    /// A removed member has ignored the notices of its removal, and keeps sending. Its messages are dropped.
    RemovedMemberActive {
        /// Its id.
        node: NodeId,
        /// Its last peer URLs.
        urls: Vec<String>,
    },
    /// The members of a group changed.
    Members {
        /// The group.
        group: GroupId,
        /// The new members.
        members: Members,
    },
    /// The cluster version has risen to this one.
    VersionRaised(Version),
    /// A dead member is removed without draining. Its shards are re-replicated from the remaining replicas.
    GivenUp {
        /// The member.
        node: NodeId,
    },
    /// The connections to another node are open, or closed: a dead process closes them at once.
    Link {
        /// The other node.
        peer: NodeId,
        /// Whether they are open.
        up: bool,
    },
    /// Another node has been silent for the failure timeout of its link. The groups that it leads may elect another.
    Suspected {
        /// The other node.
        peer: NodeId,
        /// The time since its last frame.
        silent_for: Duration,
    },
    /// A suspected node was heard again within the election timeout, which is now its failure timeout for a while.
    FalseAlarm {
        /// The other node.
        peer: NodeId,
        /// The length of its silence.
        silent_for: Duration,
    },
    /// This node, as the metadata leader, assigned a shard to other nodes or to another leader.
    Assigned {
        /// The group of the shard.
        group: GroupId,
        /// The previous nodes.
        from: Vec<NodeId>,
        /// The new nodes.
        to: Vec<NodeId>,
        /// The preferred leader.
        leader: NodeId,
        /// Why.
        why: Reason,
    },
    /// A frame or message was dropped.
    Dropped {
        /// The sender.
        from: NodeId,
        /// Why.
        why: &'static str,
    },
    /// For the first time, every local group knows a leader, the metadata lists this node, and it votes where it
    /// should. The node can serve clients and be advertised to them.
    Ready,
    /// The node lost an earlier disk and the promises on it. It counts for no quorum, and asks to be replaced.
    NonVoting,
    /// The metadata leader does not replace it for now. The node keeps asking.
    NotReplaced(ReplacementObstacle),
    /// A leader has shown that this node lacks entries which it had acknowledged. It does not vote until it is
    /// repaired.
    RolledBack {
        /// The group of those entries.
        group: GroupId,
        /// The evidence.
        why: String,
    },
    /// A peer has committed other entries than this node. The two replicas ignore each other.
    Contradicted {
        /// The group.
        group: GroupId,
        /// The other node.
        peer: NodeId,
        /// The lowest index that is known to differ.
        index: Index,
    },
    /// A quorum has committed other entries than this node. It stops serving and keeps its data.
    Diverged {
        /// The evidence.
        why: String,
    },
    /// A chunk of a local checkpoint cannot be read. A new checkpoint replaces it.
    CheckpointDamaged {
        /// The chunk's file.
        file: String,
    },
    /// A copy of a chunk of large values is damaged.
    ValuesDamaged {
        /// Its file.
        file: String,
        /// Whether it was written again from the other copy. Otherwise its values are moved, and peers supply the damaged ones.
        is_repaired: bool,
    },
    /// Chunks of values lacked a copy, as after a fetched checkpoint, a new key or a deleted file, and have it now.
    ValueCopiesWritten {
        /// How many copies were written.
        files: usize,
    },
    /// A replica has large values without a readable copy on this node. It asks its peers for them.
    ValuesMissing {
        /// Its shard.
        group: GroupId,
    },
    /// That has ended: each of those values was supplied by a peer, read after all, or compacted.
    ValuesComplete {
        /// The shard.
        group: GroupId,
    },
    /// Neither the disk nor a peer gives a large value that somebody waits for.
    ValueUnreadable {
        /// Its shard.
        group: GroupId,
        /// Its key and revision, for an operator.
        value: String,
    },
    /// The rebuild of a keyspace has reached a stage. The leader of the metadata reports that.
    Rebuild {
        /// Its name.
        keyspace: String,
        /// The stage.
        stage: RebuildStage,
    },
    /// The node's damaged log is repaired, and the node votes again.
    Healed,
    /// After [`Event::Leave`], the leadership transfers have finished or timed out. The node may stop.
    Left,
    /// The disk is full. Writes that need space are rejected here; everything else continues.
    DiskFull {
        /// The failed operation.
        why: DiskError,
    },
    /// The copy of a shard does not fit, so the local replica cannot catch up.
    CopyRefused {
        /// Its group.
        group: GroupId,
        /// What this node lacks.
        shortfall: placement::sizing::Shortfall,
        /// A rebuild has reserved room, which the copy may get afterwards.
        is_reserved: bool,
    },
    /// The node has deleted a replica that was behind, because a current copy fits only in its place. The replica does not vote
    /// until [`Note::Healed`].
    ReplicaDiscarded {
        /// Its group.
        group: GroupId,
    },
    /// A local shard has an alarm, and refuses writes.
    Alarm {
        /// Its group.
        group: GroupId,
        /// The name of its keyspace.
        keyspace: String,
        /// Its most severe alarm.
        kind: model::AlarmKind,
        /// The node whose memory limit has raised it, if one has.
        out_of_memory: Option<NodeId>,
    },
    /// A local shard no longer has an alarm.
    AlarmEnded {
        /// Its group.
        group: GroupId,
    },
    /// The disk has free space again.
    DiskHasSpace,
    /// An operation of the log has lasted for several election timeouts, and nothing becomes
    /// durable here until it ends.
    DiskStalled {
        /// For how long the disk has not answered.
        silent_for: Duration,
    },
    /// The disk answers again.
    DiskAnswers {
        /// For how long it had stalled.
        lasted: Duration,
    },
    /// A follower that is reachable needs more than five seconds for the entries of a group that this node leads.
    Lagging {
        /// Which follower.
        peer: NodeId,
    },
    /// A checkpoint was made.
    Checkpoint {
        /// The group.
        group: GroupId,
        /// The log index that it covers.
        index: Index,
        /// How many chunks it has.
        chunks: usize,
        /// Their uncompressed size.
        bytes: u64,
    },
    /// The peers no longer have the entries that this node needs, so it fetches a checkpoint.
    Behind {
        /// The group.
        group: GroupId,
        /// The log index that the checkpoint covers.
        index: Index,
        /// Its uncompressed size.
        bytes: u64,
        /// The source node.
        from: NodeId,
    },
    /// A fetched checkpoint was installed.
    Installed {
        /// The group.
        group: GroupId,
        /// The log index that the checkpoint covers.
        index: Index,
        /// Its uncompressed size.
        bytes: u64,
    },
    /// A checkpoint of another node cannot be read by this version.
    Unreadable {
        /// The group.
        group: GroupId,
        /// Why.
        why: String,
    },
}

/// Why a shard gets other nodes or another leader, or a vote moves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// A node that held it was declared dead.
    Dead {
        /// The node.
        node: NodeId,
    },
    /// A node that held it is drained.
    Drained {
        /// The node.
        node: NodeId,
    },
    /// The disk of a node that held it, or was to, has no room for it or has stalled.
    Full {
        /// The node.
        node: NodeId,
    },
    /// It is on fewer nodes than it should be: one has left the cluster.
    Missing,
    /// Others hold or lead less than their share.
    Balance,
    /// One zone has too many of its replicas, or too many voters.
    Zones,
}

/// A step that the cluster takes by itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairStep {
    /// A member is declared dead.
    Dead {
        /// The member.
        node: NodeId,
        /// How long it has been silent.
        silent_for: Duration,
    },
    /// A dead member answers again.
    Returned(NodeId),
    /// A member that has returned on an empty disk gets a new id.
    Replaced {
        /// Its id so far, which is retired.
        old: NodeId,
        /// The new one.
        new: NodeId,
    },
    /// A vote moves.
    Vote {
        /// The voter that loses it; `None` if it was free.
        from: Option<NodeId>,
        /// The standby that gets it; `None` if there are too many voters.
        to: Option<NodeId>,
        /// Why a voter loses it to a standby.
        why: Reason,
    },
    /// A dead member that has no vote and no shards is removed.
    Removed {
        /// The member.
        node: NodeId,
        /// How long it has been silent since it was declared dead.
        silent_for: Duration,
    },
    /// Half of the members or more are silent. The cluster takes no step until more answer.
    Paused {
        /// The silent members.
        silent: usize,
        /// All members that have started.
        members: usize,
    },
    /// More than half of the members answer again.
    Resumed,
}

/// Why a member that has returned on an empty disk is not replaced, although the metadata group has a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplacementObstacle {
    /// Another process runs as that member.
    DuplicateProcess,
    /// This shard has no majority without the lost disk.
    Shard(GroupId),
}

/// Why a lane stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Halt {
    /// The disk failed. The lane does not use it again.
    Disk(DiskError),
    /// The log holds a command that this version does not know.
    UnknownCommand {
        /// In which group.
        group: GroupId,
        /// Where.
        index: Index,
    },
    /// The checkpoints of this shard are gone, and its log cannot replace them.
    LostReplica(GroupId),
    /// This build does not support the cluster version. The data directory is intact.
    Version(Unsupported),
    /// The node would close a cluster whose clients use etcd's API without users. It has not been ready.
    EtcdInUse,
    /// The node requires authentication, which is disabled and which it cannot enable. It has not been ready.
    AuthDisabled,
    /// The node was removed from the cluster.
    Removed,
    /// The node has never voted, and its member has a new id. The driver boots it again with this.
    Rejoin(Box<Joining>),
}
