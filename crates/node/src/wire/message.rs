//! What nodes tell each other, as messages mean it.

use crate::event::Class;
use crate::fetch::Offer;
use crate::heartbeat::{Disk, GroupHeartbeat};
use crate::response::RequestError;
use crate::round_trip::Stamp;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::CodecError;
use base::{Ballot, ChunkId, Era, GroupId, Incarnation, Index, NodeId};
use bytes::Bytes;
use consensus::heal::SoFar;
use consensus::message::ProtocolMessage;
use service::request::{Answer, Query};

/// One message in a frame: which copies of which group speak, and what is said.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GroupMessage {
    /// The group.
    pub(crate) group: GroupId,
    /// The era that the sender's replica is in.
    pub(crate) era: Era,
    /// The life of the sender's disk.
    pub(crate) incarnation: Incarnation,
    /// What is said.
    pub(crate) message: PeerMessage,
}

/// What a message says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum PeerMessage {
    /// A message of the group's protocol.
    ProtocolMessage(ProtocolMessage),
    /// Please propose this, if you still lead under `ballot`: my client waits for it here.
    Forward {
        /// Names the answer.
        call_id: CallId,
        /// The leadership it is meant for: under any other it is stale.
        ballot: Ballot,
        /// The encoded command.
        body: Bytes,
    },
    /// Where the forwarded command stands; `None`: this message did not get it proposed,
    /// but an earlier one may have.
    Forwarded {
        /// Which command.
        call_id: CallId,
        /// Its place in the leader's log.
        place: Option<(Index, Ballot)>,
    },
    /// The forwarded command was not proposed and never will be, however often
    /// its message is repeated.
    NotProposed {
        /// Which command.
        call_id: CallId,
        /// Why.
        why: NotProposed,
    },
    /// A query of my client that only the leader can answer.
    LeaderQuery {
        /// Names the answer.
        call_id: CallId,
        /// The revision of the users by which the client's rights were checked.
        checked: u64,
        /// What is asked. Boxed, as all messages are as large as the largest.
        query: Box<Query>,
    },
    /// What the leader answers; `None`: this node does not lead.
    LeaderAnswer {
        /// Which query.
        call_id: CallId,
        /// The answer.
        answer: Option<Box<Answer>>,
    },
    /// My log begins behind what you have: take over this checkpoint.
    Offer(Offer),
    /// Please send me the bytes of this name.
    Want {
        /// A chunk of your checkpoint, or the contents of one that you offered.
        id: ChunkId,
    },
    /// Bytes that were wanted.
    Part {
        /// Their name.
        id: ChunkId,
        /// The bytes.
        plain: Bytes,
    },
    /// What was wanted is not here any more.
    Gone {
        /// Its name.
        id: ChunkId,
    },
    /// My disk has the life of this message: have you known me with another?
    WhoAmI,
    /// What is known of you.
    YouAre {
        /// The life that was asked about.
        asked: Incarnation,
        /// The life that is known, if any.
        known: Option<Incarnation>,
    },
    /// A tick: whether I hear you, and what the triggers of my groups tell yours.
    Heartbeat {
        /// Whether the receiver was heard lately.
        hears: bool,
        /// What is wrong with my disk. Only who is heard is told.
        disk: Disk,
        /// Each group that does not rest, and its heartbeat.
        groups: Vec<GroupHeartbeat>,
    },
    /// With each heartbeat: when I speak, and when you did.
    Stamp(Stamp),
    /// My log lost something, and I am not whole yet: how far are you?
    HowFar {
        /// Names the answer.
        ctx: u64,
    },
    /// How far the sender is.
    SoFar(SoFar),
    /// You may not know this member: me, or who leads.
    Here {
        /// The member.
        node: NodeId,
        /// Where it is reached.
        urls: Vec<String>,
    },
    /// Somebody says that I am no member any more: is that so?
    VerifyRemoval {
        /// The answer repeats it.
        nonce: u64,
    },
    /// What I answered over this connection may be lost: ask again for what you still wait for.
    Lost {
        /// Which connection. With the urgent one such a message may have been lost too, so
        /// then it is about all of them.
        class: Class,
    },
    /// You are no member any more.
    RemovalNotice {
        /// What the receiver has asked with; 0 if it has not.
        nonce: u64,
    },
    /// My client asks for something of a shard that you hold and I do not.
    RemoteRequest {
        /// Names the answer.
        call_id: CallId,
        /// The process that was asked first: if the receiver is a later one, nobody knows what that did.
        process: u64,
        /// What is asked.
        body: Bytes,
    },
    /// What came of a remote request.
    RemoteAnswer {
        /// Which one.
        call_id: CallId,
        /// The answer.
        body: Bytes,
    },
}

/// Names a forwarded command: unique over all lives of the node that forwards.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct CallId {
    /// Drawn at random when the process started.
    pub(crate) process: u64,
    /// Counts the commands of that life from 1.
    pub(crate) number: u64,
}

/// Why a forwarded command was not proposed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(crate) enum NotProposed {
    /// This node does not lead any more, or is about to hand over: ask the next leader.
    NotLeader = 1,
    /// The leader has too much in hand.
    Busy = 2,
    /// The disk of the leader has no room.
    NoSpace = 3,
    /// The leader does not know such a command.
    NotUnderstood = 4,
    /// Too few of the members that would be left are there.
    AtRisk = 5,
    /// The learner that is to have a vote does not have the log yet.
    LearnerBehind = 6,
    /// Members of this cluster cannot change.
    Fixed = 7,
}

impl From<NotProposed> for RequestError {
    fn from(why: NotProposed) -> Self {
        match why {
            NotProposed::NotLeader | NotProposed::NotUnderstood => Self::LeaderChanged,
            NotProposed::Busy => Self::TooManyRequests,
            NotProposed::NoSpace => Self::NoSpace,
            NotProposed::AtRisk => Self::AtRisk,
            NotProposed::LearnerBehind => Self::LearnerBehind,
            NotProposed::Fixed => Self::Fixed,
        }
    }
}

impl NotProposed {
    pub(super) fn decode(number: u8) -> Result<Self, CodecError> {
        match number {
            1 => Ok(Self::NotLeader),
            2 => Ok(Self::Busy),
            3 => Ok(Self::NoSpace),
            4 => Ok(Self::NotUnderstood),
            5 => Ok(Self::AtRisk),
            6 => Ok(Self::LearnerBehind),
            7 => Ok(Self::Fixed),
            got => Err(CodecError::Invalid { what: "why not proposed", got: u64::from(got) }),
        }
    }
}
