//! Defines the messages between nodes.

use super::leaders::LeaderReport;
use crate::event::{Class, Member, Progress, ReplacementObstacle};
use crate::peer::heartbeat::{GroupHeartbeat, NodeHeartbeat};
use crate::peer::round_trip::Stamp;
use crate::state::timeline::Timeline;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use any_model::Query;
use base::{Ballot, ChunkId, Era, GroupId, Incarnation, Index, NodeId};
use bytes::Bytes;
use consensus::entry::Place;
use consensus::message::ProtocolMessage;
use consensus::repair::LogReport;
use model::session::SessionStatus;
use model::{RequestError, Unavailable, UnknownOutcome};
use placement::sizing::Headroom;

/// One message in a frame, with the identity of the sending replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GroupMessage {
    /// The group.
    pub(crate) group: GroupId,
    /// The era that the sender's replica is in.
    pub(crate) era: Era,
    /// The incarnation of the sender's disk.
    pub(crate) incarnation: Incarnation,
    /// The payload.
    pub(crate) message: PeerMessage,
}

/// The payload of a message between nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum PeerMessage {
    /// A message of the group's protocol.
    ProtocolMessage(ProtocolMessage),
    /// Asks the receiver to propose a command if it still leads under `ballot`.
    Forward {
        /// Identifies the response.
        call_id: CallId,
        /// The target ballot. Under any other the message is stale.
        ballot: Ballot,
        /// The encoded command.
        body: Bytes,
    },
    /// Reports the log position of a forwarded command.
    Forwarded {
        /// Which command.
        call_id: CallId,
        /// Its position in the leader's log.
        place: (Index, Ballot),
    },
    /// This delivery of a forwarded command was not proposed, but an earlier one may have been.
    PerhapsProposed {
        /// Which command.
        call_id: CallId,
    },
    /// The forwarded command was not proposed and never will be, however often
    /// its message is repeated.
    NotProposed {
        /// Which command.
        call_id: CallId,
        /// Why.
        why: NotProposed,
    },
    /// A client query that only the leader can answer.
    LeaderQuery {
        /// Identifies the response.
        call_id: CallId,
        /// The auth revision at which the client was authorized.
        auth_revision: u64,
        /// Boxed to keep the enum small.
        query: Box<Query>,
    },
    /// The response to a leader query; `None` if the sender does not lead.
    LeaderResponse {
        /// Which query.
        call_id: CallId,
        /// What its timers say.
        status: Option<SessionStatus>,
    },
    /// Asks which of these groups are quiescent at the receiver.
    QuiescenceQuery {
        /// Identifies the response.
        call_id: CallId,
        /// Ascending, each with the ballot and the last index at which it is quiescent at the sender.
        groups: Vec<(GroupId, (Ballot, Index))>,
    },
    /// The response to a quiescence query.
    QuiescenceResponse {
        /// Which query.
        call_id: CallId,
        /// The groups in which the sender votes and is quiescent at that position.
        groups: Vec<GroupId>,
    },
    /// Asks who leads these groups, of which the sender has no replica.
    LeadersQuery {
        /// The groups.
        groups: Vec<GroupId>,
    },
    /// The response to a query for leaders.
    LeadersResponse {
        /// One for each group.
        reports: Vec<LeaderReport>,
    },
    /// Asks which of these nodes the receiver reaches. The sender does not hear them.
    LivenessQuery {
        /// The nodes.
        nodes: Vec<NodeId>,
    },
    /// The response to a liveness query, unless it would be empty.
    LivenessResponse {
        /// The nodes that the sender reaches.
        nodes: Vec<NodeId>,
    },
    /// Offers a checkpoint, because the sender's log no longer has the entries that the receiver needs.
    Offer(Offer),
    /// Requests part of an offered checkpoint.
    ChunkRequest {
        /// The id of a chunk or of the table of contents.
        id: ChunkId,
    },
    /// A requested part of a checkpoint.
    Part {
        /// Its content id.
        id: ChunkId,
        /// The bytes.
        plain: Bytes,
    },
    /// Asks for a large value that the sender cannot read. There is no answer if the receiver cannot either.
    ValueRequest {
        /// Its name in the data model.
        name: Bytes,
        /// The entry that the sender cannot apply for want of a value, or 0. A receiver that has compacted the value offers a
        /// checkpoint after that entry.
        stuck_at: Index,
    },
    /// That value.
    ValueResponse {
        /// The name in the request.
        name: Bytes,
        /// Its bytes.
        value: Bytes,
    },
    /// The requested part no longer exists.
    Gone {
        /// Its content id.
        id: ChunkId,
    },
    /// Asks whether the receiver knows the sender under an incarnation other than this message's.
    IncarnationQuery,
    /// The response to an incarnation query.
    IncarnationResponse {
        /// The incarnation in the query.
        asked: Incarnation,
        /// The incarnation that the sender knows, if any.
        known: Option<Incarnation>,
    },
    /// Asks the metadata leader for a new id, because the sender has lost the disk of its member.
    ReplacementRequest,
    /// The answer, while that cannot be done.
    ReplacementRefused(ReplacementObstacle),
    /// The receiver's id is retired, and another member has its peer URL.
    Successor {
        /// That member.
        node: NodeId,
        /// The ids, names and peer URLs of all members.
        members: Vec<Member>,
    },
    /// The node heartbeat, which also carries the state of the groups' election coordinators.
    Heartbeat {
        /// The state of the sender.
        node: NodeHeartbeat,
        /// The heartbeats of the groups that are not quiescent, and that the receiver takes part in.
        groups: Vec<GroupHeartbeat>,
    },
    /// Timestamps for measuring round trips, sent with each heartbeat.
    Stamp(Stamp),
    /// The progress of the sender's directory, sent with each heartbeat.
    Progress(Progress),
    /// The sender's room for background work, sent with each heartbeat.
    Headroom(Headroom),
    /// Asks for the receiver's log position, while the sender repairs its log.
    PositionQuery {
        /// Identifies the response.
        ctx: u64,
    },
    /// The sender's log position.
    PositionAnswer(LogReport),
    /// Reminds a follower whose log seems too short of what it has acknowledged.
    Acknowledged(Acknowledged),
    /// Answers that reminder: the entries are lost, and no repair is possible.
    RolledBack {
        /// The ballot of the reminder.
        ballot: Ballot,
    },
    /// The leaderships whose entries the sender has applied.
    Timeline(Timeline),
    /// Announces a member that the receiver may not know: the sender or the leader.
    MemberAddress {
        /// The member.
        node: NodeId,
        /// Where it is reached.
        urls: Vec<String>,
    },
    /// Asks the receiver to confirm a notice that the sender was removed.
    VerifyRemoval {
        /// The answer repeats it.
        nonce: u64,
    },
    /// Responses on this connection may be lost, so the receiver should repeat its pending requests.
    Lost {
        /// The connection. `Urgent` stands for all classes, because it may have lost such a notice too.
        class: Class,
    },
    /// Notifies the receiver that it was removed from the cluster.
    RemovalNotice {
        /// The nonce of the receiver's query; 0 if unsolicited.
        nonce: u64,
    },
    /// Forwards a client request for a shard that the receiver holds and the sender does not.
    RemoteRequest {
        /// Identifies the response.
        call_id: CallId,
        /// The process that the request was first sent to. If the receiver has restarted since, the outcome is
        /// unknown.
        process: u64,
        /// The encoded request.
        body: Bytes,
    },
    /// The response to a remote request.
    RemoteResponse {
        /// Which one.
        call_id: CallId,
        /// The answer.
        body: Bytes,
    },
    /// A part of a response that is too large for one message. The receiver requests each part after the first.
    ResponsePart {
        /// Which remote request it answers.
        call_id: CallId,
        /// Which part.
        part: PartId,
        /// Whether the response ends with it.
        is_last: bool,
        /// Its bytes.
        body: Bytes,
    },
    /// Requests the next part of a response.
    ResponsePartRequest {
        /// The remote request.
        call_id: CallId,
        /// Which part.
        part: PartId,
    },
}

/// A node offered a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Offer {
    /// The content id of its table of contents.
    pub(crate) id: ChunkId,
    /// The log index that it covers.
    pub(crate) index: Index,
    /// The uncompressed size of all chunks.
    pub(crate) bytes: u64,
    /// The bytes of memory that the sender's state takes; 0 from release 0.1.
    pub(crate) memory: u64,
}

/// Identifies a part of a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PartId {
    /// Drawn at random for each response. A read that is executed twice has two, whose parts must not be mixed.
    pub(crate) response: u64,
    /// Counts the parts from 0.
    pub(crate) number: u64,
}

impl PartId {
    /// Asks for no part. The answer is an error if the call is neither being executed nor being answered in parts.
    pub(crate) const PROBE: Self = Self { response: 0, number: 0 };
}

/// What a follower has acknowledged to its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Acknowledged {
    /// The leader's ballot.
    pub(crate) ballot: Ballot,
    /// The follower's log was durable up to here.
    pub(crate) place: Place,
    /// Which of the node's successive replicas is meant; 0 if the members name none.
    pub(crate) incarnation: u64,
    /// Whether the group can elect and commit without the follower, by the leader's membership.
    pub(crate) is_repairable: bool,
}

/// A call, and the node at its other end.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PeerCall {
    pub(crate) peer: NodeId,
    pub(crate) id: CallId,
}

/// Identifies a forwarded command, uniquely across restarts of the forwarding node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct CallId {
    /// Drawn at random when the process started.
    pub(crate) process: u64,
    /// Counts the commands of that process from 1.
    pub(crate) number: u64,
}

/// Why a forwarded command was not proposed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NotProposed {
    /// This node does not lead any more, or is about to hand over: ask the next leader.
    NotLeader,
    /// The leader is overloaded.
    Busy,
    /// The leader's disk is full.
    NoSpace,
    /// The leader does not know such a command.
    NotUnderstood,
    /// Too few of the remaining members are reachable.
    AtRisk,
    /// The learner to promote has not caught up.
    LearnerBehind,
}

impl From<NotProposed> for RequestError {
    fn from(why: NotProposed) -> Self {
        match why {
            NotProposed::NotLeader | NotProposed::NotUnderstood => {
                UnknownOutcome::LeaderChanged.into()
            }
            NotProposed::Busy => Unavailable::TooManyRequests.into(),
            NotProposed::NoSpace => Unavailable::NoSpace.into(),
            NotProposed::AtRisk => Unavailable::AtRisk.into(),
            NotProposed::LearnerBehind => Unavailable::LearnerBehind.into(),
        }
    }
}
