//! The whole interface of a lane: what happens to it, and what it wants done.

use crate::job::{Job, JobDone};
use crate::peers::Peer;
pub use crate::request::{Body, Caller, MemberChange, Request, StateQuery, WatchOpen};
pub use crate::response::{
    Level, Member, MemberError, Queues, RequestError, Response, ShardStatus, Status, WatchEvent,
};
use crate::users::Identity;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Index, NodeId, RequestId, WatchKey};
use bytes::Bytes;
use consensus::members::Members;
use core::time::Duration;
use journal::disk::{DiskDone, DiskError, DiskOp};
pub use service::request::{
    Answer, Command, Filter, KeyRange, LeaseAsk, Need, Query, WatchChanges,
};
pub use service::state::Summary;

/// What happens to a lane.
///
/// A driver hands over everything that has arrived, one event after another,
/// then [`Event::TurnEnd`]; only then are messages, disk operations and watch
/// events put together, so that whatever arrives together is written, synced
/// and sent together.
#[derive(Clone, Debug)]
pub enum Event {
    /// The deadline may have passed.
    Timeout,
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
    /// What was sent to a peer over this connection may be lost: it was replaced by a new
    /// one, or had no room. What is sent from now on arrives, once and in order, until
    /// this is said again.
    Lost {
        /// The peer.
        peer: NodeId,
        /// Which connection.
        class: Class,
    },
    /// A connection that was dialled as [`Connections::DialBeside`] wants it is there, and waits for
    /// what is to be done with it.
    Greeted {
        /// The peer.
        peer: NodeId,
    },
    /// Whether this connection to a peer can take more: not while much of what it was given
    /// is unsent. What is not handed to it waits in the log, where it costs nothing.
    Capacity {
        /// The peer.
        peer: NodeId,
        /// Which connection.
        class: Class,
        /// It can; so can every new connection.
        free: bool,
    },
    /// Somebody wants something. Answered by exactly one [`Action::Reply`], unless it is
    /// forgotten.
    Request {
        /// Names the answer; never used twice.
        id: RequestId,
        /// What is wanted. It is large, and handed on several times.
        request: Box<Request>,
    },
    /// The client has gone: the answer is no longer wanted. What was asked may
    /// still take effect.
    Forget {
        /// The ask.
        id: RequestId,
    },
    /// Opens a watch.
    Watch {
        /// Names its events; never used twice.
        key: WatchKey,
        /// What is watched.
        open: WatchOpen,
    },
    /// Allows each of these watches so many further batches of events. Those that
    /// are given room together stay together, and share what they are told.
    Credit {
        /// The watches.
        keys: Vec<WatchKey>,
        /// How many batches.
        batches: u32,
    },
    /// Asks how far watches are: told as [`WatchEvent::Progress`] on `key` at the
    /// end of the turn, behind all events, if every one of `all` has been told
    /// everything there is; not at all otherwise.
    Progress {
        /// The watch that is told.
        key: WatchKey,
        /// The watches that must be up to date.
        all: Vec<WatchKey>,
    },
    /// The node is about to stop in good order: it hands over what it leads, and
    /// notes [`Note::Left`] when that is done or has taken too long.
    Leave,
    /// Closes a watch: nothing is said about it any more.
    Unwatch {
        /// The watch.
        key: WatchKey,
    },
}

/// What a lane wants done.
#[derive(Debug)]
pub enum Action {
    /// Perform this disk operation; there is never more than one in flight.
    Disk(DiskOp),
    /// Do this job beside everything else, and tell [`Event::JobDone`] how it
    /// ended. Jobs may be done in any order; how many there are is bounded.
    Job(Job),
    /// Send this frame; it may be lost.
    Send {
        /// To whom.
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
    /// These are the other nodes from now on; until it is said first, those of the start.
    Peers(Vec<Peer>),
    /// Answer a client's request.
    Reply {
        /// Which ask.
        id: RequestId,
        /// The term that clients see.
        term: u64,
        /// The answer.
        answer: Response,
    },
    /// Tell a watch.
    Watch {
        /// Which watch.
        key: WatchKey,
        /// The term that clients see.
        term: u64,
        /// What to tell.
        event: WatchEvent,
    },
    /// Something people should know.
    Note(Note),
    /// The lane has stopped for good: it acknowledges nothing any more.
    Halt(Halt),
}

/// What is to be done with the connections that this node has opened to a peer. Those that are not open are
/// dialled without a word, until they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Connections {
    /// They may be dead: dial new ones beside them, and tell [`Event::Greeted`] of those that are greeted.
    DialBeside,
    /// They are dead: each new one takes the place of its old one, now or when it is greeted.
    Replace,
    /// They live: the new ones are closed.
    Keep,
}

/// Which connection to a peer a frame takes, so that bulk never delays an election, and a
/// checkpoint never delays a write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum Class {
    /// Votes, heartbeats, reads, small answers.
    Urgent = 0,
    /// Log entries, and what is asked of another node for a client.
    Bulk = 1,
    /// Chunks of checkpoints.
    Checkpoints = 2,
}

impl Class {
    /// All, in the order of their numbers.
    pub const ALL: [Self; 3] = [Self::Urgent, Self::Bulk, Self::Checkpoints];
    /// How many there are.
    pub const COUNT: usize = Self::ALL.len();

    /// The one with this number.
    pub(crate) fn decode(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|class| *class as u8 == number)
    }
}

/// Something people should know; the world writes it to its log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Note {
    /// Who leads a group, or that nobody is known to.
    Lead {
        /// The group.
        group: GroupId,
        /// The term that clients see.
        term: u64,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// These take part in a group from now on.
    Members {
        /// The group.
        group: GroupId,
        /// Who they are.
        members: Members,
    },
    /// A dead member is removed at once: its copies of shards are given up, and others are made
    /// of those that are left.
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
    /// This node, which leads the directory, has a shard held by other nodes, or led by another
    /// one of them.
    Assigned {
        /// The group of the shard.
        group: GroupId,
        /// Who held it.
        from: Vec<NodeId>,
        /// Who is to hold it.
        to: Vec<NodeId>,
        /// Who is to lead it.
        leader: NodeId,
        /// Why.
        why: Reason,
    },
    /// A frame or message was dropped.
    Dropped {
        /// From whom it came.
        from: NodeId,
        /// Why.
        why: &'static str,
    },
    /// Every group of this node knows a leader, for the first time, and the directory
    /// knows this node: clients can be served, and can be told of it.
    Ready,
    /// The node had another disk before, and with it made promises that it has
    /// forgotten: it follows and serves, and neither votes nor counts.
    NonVoting,
    /// The node's log had lost something, and is whole again: it votes and counts.
    Healed,
    /// The node leads nothing any more, or waited long enough for that, after
    /// [`Event::Leave`]: it may stop.
    Left,
    /// The disk has no room for something that must be made: as long as that is
    /// so, writes that need room are refused here, and all else goes on.
    DiskFull {
        /// What found none.
        why: DiskError,
    },
    /// The disk has room again.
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
        /// Of which group.
        group: GroupId,
        /// Of which place of its log.
        index: Index,
        /// How many chunks it has.
        chunks: usize,
        /// Their plain bytes.
        bytes: u64,
    },
    /// The log of the others begins behind what this node has: it takes over a checkpoint.
    Behind {
        /// Of which group.
        group: GroupId,
        /// Of which place of its log.
        index: Index,
        /// Its plain bytes.
        bytes: u64,
        /// Who has it.
        from: NodeId,
    },
    /// A checkpoint of another node was taken over.
    Installed {
        /// Of which group.
        group: GroupId,
        /// Of which place of its log.
        index: Index,
        /// Its plain bytes.
        bytes: u64,
    },
    /// A checkpoint of another node cannot be read by this version.
    Unreadable {
        /// Of which group.
        group: GroupId,
        /// Why.
        why: String,
    },
}

/// Why a shard gets other nodes or another leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// A node that held it was silent for so many milliseconds, and longer than it may.
    Away {
        /// The node.
        node: NodeId,
        /// Its silence.
        silent_ms: u64,
    },
    /// A node that held it is drained.
    Drained {
        /// The node.
        node: NodeId,
    },
    /// It is on fewer nodes than it should be: one has left the cluster.
    Missing,
    /// Others hold or lead less than their share.
    Balance,
}

/// Why a lane stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Halt {
    /// The disk failed; it is never asked again.
    Disk(DiskError),
    /// The log holds a command that this version does not know.
    UnknownCommand {
        /// In which group.
        group: GroupId,
        /// Where.
        index: Index,
    },
    /// The node is no member of its cluster any more.
    Removed,
}
