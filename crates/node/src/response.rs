//! What a request is answered with, and what a watch is notified of.

use crate::keyspace::{Keyspace, KeyspaceError};
use crate::snapshot::Snapshot;
use crate::users::{UsersAnswer, UsersError};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Index, NodeId, Revision, WatchKey};
use consensus::kind::ProtocolKind;
use core::time::Duration;
use service::request::{Answer, WatchChanges};
/// What every service has in common.
pub use service::request::{Level, RequestError};
use service::state::Summary;

/// Why the members are what they were.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberError {
    /// There is no such member.
    Unknown,
    /// Somebody has or had this id.
    IdTaken,
    /// Another member is reached there.
    UrlsTaken,
    /// It has a vote already.
    NotLearner,
    /// There are as many learners as there may be.
    TooManyLearners,
    /// There are as many members with a vote as there may be.
    TooManyVoters,
    /// Nobody with a vote would be left.
    LastVoter,
    /// A shard is on this node alone.
    LastCopy,
    /// It still holds shards. Others get them first, and it leaves when that is done and
    /// somebody asks again.
    HoldsShards,
    /// The others are too few to hold all copies of its shards.
    TooFewHolders,
    /// It was to give up its shards first, and somebody called that off.
    CalledOff,
    /// It is dead, and a shard that it holds has no majority without it.
    NoMajority,
}

/// What a request is answered with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Response {
    /// What the service of the keyspace answers.
    Service(Answer),
    /// The members, in the order of their ids.
    Members(Vec<Member>),
    /// A node was let in.
    Joined {
        /// Its id.
        node: NodeId,
        /// The members, with it.
        members: Vec<Member>,
    },
    /// The members are what they were.
    Unchanged(MemberError),
    /// The keyspaces beside `default`, in the order of their ids.
    Keyspaces(Vec<Keyspace>),
    /// The keyspaces are what they were.
    KeyspaceUnchanged(KeyspaceError),
    /// The shards that this node holds.
    Shards(Vec<ShardStatus>),
    /// Members that are to hold no shards, in the order of their ids.
    Drained(Vec<NodeId>),
    /// What came of a change of the users, or of a question about them.
    Users(Result<UsersAnswer, UsersError>),
    /// How this node is.
    Status(Box<Status>),
    /// A whole state.
    Snapshot(Snapshot),
    /// Leadership was handed over.
    Moved,
    /// Not done, or not known to be done.
    Error(RequestError),
}

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// Its name; empty until it has started once.
    pub name: String,
    /// Where other nodes reach it.
    pub peer_urls: Vec<String>,
    /// Where clients reach it; empty until it has started once.
    pub client_urls: Vec<String>,
    /// It gets what is written and has no vote.
    pub learner: bool,
}

impl Member {
    /// Whether it may hold shards: it has a vote, and has started. One that was let in and has
    /// never been there would count as a copy that nobody has.
    #[must_use]
    pub const fn may_hold(&self) -> bool {
        !self.learner && !self.name.is_empty()
    }
}

/// How a node is, seen from itself, about its default keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// What its groups speak.
    pub protocol: ProtocolKind,
    /// Who leads, if known.
    pub leader: Option<NodeId>,
    /// The term that clients see.
    pub term: u64,
    /// The last index of the log that is known to be chosen.
    pub commit: Index,
    /// The last index that the state has applied.
    pub applied: Index,
    /// What the state comes to, as far as this node has applied.
    pub state: Summary,
    /// Bytes that the state may hold; `None` is no limit.
    pub quota: Option<u64>,
    /// Whether it gets the log and has no vote.
    pub learner: bool,
    /// The disk of this node has no room for something that must be made.
    pub no_room: bool,
    /// Members whose disks are full, if they are so many that writes which need space are refused.
    pub full_disks: Vec<NodeId>,
    /// How long the operation of the log that is under way has lasted.
    pub disk_wait: Duration,
    /// How many reachable followers need more than five seconds for the entries of a group that this node leads.
    pub lagging: usize,
    /// For how long the disk of this node has not answered, if that is several election timeouts
    /// or was so the last time.
    pub disk_stalled: Option<Duration>,
    /// Members whose disks have stalled, if they are so many that writes wait for them.
    pub stalled_disks: Vec<NodeId>,
    /// What this node has lost of its log and does not have again: until it has, it
    /// neither votes nor counts.
    pub healing: Option<Box<str>>,
    /// What waits in the lane.
    pub queues: Queues,
}

/// How a shard of a keyspace is, as its replica on this node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardStatus {
    /// Its group.
    pub group: GroupId,
    /// Who leads it, if known.
    pub leader: Option<NodeId>,
    /// The term that clients see.
    pub term: u64,
    /// The revision of its state.
    pub revision: Revision,
    /// How many keys it has.
    pub keys: u64,
    /// Bytes that its state holds.
    pub bytes: u64,
    /// Who has a vote in it.
    pub voters: Vec<NodeId>,
    /// Those of them that this node reaches, itself among them.
    pub reached: Vec<NodeId>,
    /// This replica has forgotten what it promised: no quorum counts it.
    pub non_voting: bool,
    /// Writes that need space are refused.
    pub read_only: bool,
    /// Those who have a vote and whose disks have stalled: they are there, and count for no write.
    pub stalled: Vec<NodeId>,
    /// Those who have a vote and lack what was written five seconds ago, as its leader knows.
    pub behind: Vec<NodeId>,
    /// Those who have a vote and whose disks have no space.
    pub full: Vec<NodeId>,
}

/// What waits in a lane, queue by queue.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Queues {
    /// Asks in hand, of at most [`base::limits::ASKS_MAX`].
    pub asks: usize,
    /// Their bytes, of at most [`base::limits::ASK_BYTES_MAX`].
    pub ask_bytes: usize,
    /// Writes for which no leader is known.
    pub writes_parked: usize,
    /// Writes that went to the leader, which has not said yet where they stand.
    pub writes_forwarded: usize,
    /// Writes that have a place in the log and are not applied yet.
    pub writes_placed: usize,
    /// Record bytes that are not durable yet.
    pub log_bytes: usize,
    /// Messages that wait for their writes.
    pub messages: usize,
    /// Watches that are open.
    pub watches: usize,
    /// Those that have something to hear and no room for it.
    pub watches_stalled: usize,
    /// How often a watch got there, since the lane began.
    pub watch_stalls: u64,
}

/// What a watch is told.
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
        changes: WatchChanges,
    },
    /// Everything up to here was told, to all that were asked about.
    Progress {
        /// The keyspace's revision.
        revision: Revision,
        /// Those that were asked about.
        all: Vec<WatchKey>,
    },
    /// It asked for what is no longer kept, and is closed.
    Compacted {
        /// The oldest revision that can be watched.
        oldest: Revision,
    },
    /// It was not opened.
    Error(RequestError),
}
