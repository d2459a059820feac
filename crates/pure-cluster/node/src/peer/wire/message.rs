//! Defines the messages that nodes exchange.

use super::leaders::LeaderReport;
use crate::event::{Class, Member, Progress, ReplacementObstacle};
use crate::peer::heartbeat::{GroupHeartbeat, MemoryHealth, NodeHeartbeat};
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
    /// The group that the message belongs to.
    pub(crate) group: GroupId,
    /// The current era of the sending replica.
    pub(crate) era: Era,
    /// The incarnation of the sender's disk.
    pub(crate) incarnation: Incarnation,
    pub(crate) message: PeerMessage,
}

/// The payload of a message between nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum PeerMessage {
    /// A consensus protocol message.
    ProtocolMessage(ProtocolMessage),
    /// Forwards a command to the leader, which proposes it only if it still leads under `ballot`.
    Forward {
        /// Matches the response to this request.
        call_id: CallId,
        /// The ballot that the command is meant for. The message is stale under any other ballot.
        ballot: Ballot,
        /// The encoded command.
        body: Bytes,
    },
    /// Reports the log position of a forwarded command.
    Forwarded {
        /// The ID of the forwarded command.
        call_id: CallId,
        /// The command's position in the leader's log.
        place: (Index, Ballot),
    },
    /// This copy of a forwarded command was not proposed, but an earlier copy may have been.
    MaybeProposed {
        /// The ID of the forwarded command.
        call_id: CallId,
    },
    /// The forwarded command was not proposed and never will be, even if it is retransmitted.
    NotProposed {
        /// The ID of the forwarded command.
        call_id: CallId,
        why: NotProposed,
    },
    /// A client query that only the leader can serve.
    LeaderQuery {
        /// Matches the response to this query.
        call_id: CallId,
        /// The auth revision at which the client was authorized.
        auth_revision: u64,
        /// Boxed to keep the enum small.
        query: Box<Query>,
    },
    /// The response to a leader query.
    LeaderResponse {
        /// The ID of the query.
        call_id: CallId,
        /// The session's status according to the leader's timers, or `None` if the sender is not
        /// the leader.
        status: Option<SessionStatus>,
    },
    /// Checks which of the given groups are still quiescent on the receiver.
    QuiescenceQuery {
        /// Matches the response to this query.
        call_id: CallId,
        /// The groups in ascending order, each with the ballot and last index at which the sender
        /// quiesced.
        groups: Vec<(GroupId, (Ballot, Index))>,
    },
    /// The response to a quiescence query.
    QuiescenceResponse {
        /// The ID of the query.
        call_id: CallId,
        /// The groups in which the sender is a voter and is quiescent at the queried position.
        groups: Vec<GroupId>,
    },
    /// Requests the leaders of groups that the sender has no replica of.
    LeadersQuery { groups: Vec<GroupId> },
    /// The response to a leaders query.
    LeadersResponse {
        /// One report per queried group.
        reports: Vec<LeaderReport>,
    },
    /// An indirect probe, which checks whether the receiver can reach nodes that the sender cannot.
    LivenessQuery {
        /// The nodes to probe.
        nodes: Vec<NodeId>,
    },
    /// The response to a liveness query. It is not sent if none of the nodes are reachable.
    LivenessResponse {
        /// The probed nodes that the sender can reach.
        nodes: Vec<NodeId>,
    },
    /// Offers a checkpoint, because the sender's log no longer has the entries that the receiver
    /// needs.
    Offer(Offer),
    /// Requests part of an offered checkpoint.
    ChunkRequest {
        /// The ID of a chunk or of the table of contents.
        id: ChunkId,
    },
    /// A requested part of a checkpoint.
    Part {
        /// The content hash of the part.
        id: ChunkId,
        /// The contents of the part.
        plain: Bytes,
    },
    /// Requests a large value that the sender cannot read from its own disk. The receiver does not
    /// respond if it cannot read the value either.
    ValueRequest {
        /// The value's name in the data model.
        name: Bytes,
        /// The index of the entry that the sender cannot apply without a value, or 0 if there is
        /// none. If the receiver has already compacted the value, it offers a checkpoint past this
        /// entry instead.
        stuck_at: Index,
    },
    /// The response to a value request.
    ValueResponse {
        /// The name from the request.
        name: Bytes,
        value: Bytes,
    },
    /// The requested part no longer exists.
    Gone {
        /// The content hash of the part.
        id: ChunkId,
    },
    /// Checks whether the receiver has a different incarnation on record for the sender.
    IncarnationQuery,
    /// The response to an incarnation query.
    IncarnationResponse {
        /// The incarnation from the query.
        requested: Incarnation,
        /// The incarnation on record for the querying node, if any.
        known: Option<Incarnation>,
    },
    /// Requests a new node ID from the metadata leader, because the sender has lost its disk.
    ReplacementRequest,
    /// Reports why a replacement request cannot be granted yet.
    ReplacementRejected(ReplacementObstacle),
    /// Notifies the receiver that its ID has been retired, and that a new member now has its peer
    /// URL.
    Successor {
        /// The ID of the new member.
        node: NodeId,
        /// The IDs, names and peer URLs of all members.
        members: Vec<Member>,
    },
    /// The node heartbeat, which also carries the state of the groups' election coordinators.
    Heartbeat {
        /// The state of the sending node.
        node: NodeHeartbeat,
        /// One heartbeat for each non-quiescent group that the receiver participates in.
        groups: Vec<GroupHeartbeat>,
    },
    /// Timestamps for measuring round trips, sent with each heartbeat.
    Stamp(Stamp),
    /// The progress of the sender's data directory, sent with each heartbeat.
    Progress(Progress),
    /// The sender's spare capacity for background work, sent with each heartbeat.
    Headroom(Headroom),
    /// Precedes each heartbeat that reports memory pressure, and exempts keyspaces from it.
    KeyspaceMemory {
        /// The first group of each keyspace whose pressure differs from that in the heartbeat.
        keyspaces: Vec<(GroupId, MemoryHealth)>,
    },
    /// Declares or withdraws that the sender has no clients, so that its commit notices may be
    /// deferred (see [`crate::peer::outgoing::deferred`]).
    Passive {
        /// False for a withdrawal.
        is_passive: bool,
    },
    /// Requests the receiver's log position. Sent by a node that is repairing its log.
    PositionQuery {
        /// Matches the response to this query.
        ctx: u64,
    },
    /// The sender's log position.
    PositionResponse(LogReport),
    /// Reports the position that a follower has acknowledged. The leader sends this when the
    /// follower's log appears to be shorter than that.
    Acknowledged(Acknowledged),
    /// The follower's response to `Acknowledged` if it has lost the entries and cannot be repaired.
    RolledBack {
        /// The ballot from the `Acknowledged` message.
        ballot: Ballot,
    },
    /// The sequence of leaderships in the applied part of the sender's log.
    Timeline(Timeline),
    /// Announces the address of a member that may be unknown to the receiver. The member is either
    /// the sender or the leader.
    MemberAddress {
        node: NodeId,
        /// The member's peer URLs.
        urls: Vec<String>,
    },
    /// Requests confirmation of a notice that the sender was removed from the cluster.
    VerifyRemoval {
        /// A random number that the response must echo.
        nonce: u64,
    },
    /// Reports that responses on a connection may have been lost, so the receiver should retransmit
    /// its pending requests.
    Lost {
        /// The affected connection. `Urgent` implies all classes, because notices for the other
        /// classes may have been lost along with it.
        class: Class,
    },
    /// Notifies the receiver that it was removed from the cluster.
    RemovalNotice {
        /// The nonce from the receiver's `VerifyRemoval`, or 0 if the notice is unsolicited.
        nonce: u64,
    },
    /// Forwards a client request for a shard that the receiver holds and the sender does not.
    RemoteRequest {
        /// Matches the response to this request.
        call_id: CallId,
        /// The ID of the process that the request was first sent to. If the receiver has restarted
        /// since then, the outcome is unknown.
        process: u64,
        /// The encoded request.
        body: Bytes,
    },
    /// The response to a remote request.
    RemoteResponse {
        /// The ID of the request.
        call_id: CallId,
        /// The encoded response.
        body: Bytes,
    },
    /// One part of a response that is too large for a single message. The first part is sent
    /// unprompted, and the receiver requests each of the others.
    ResponsePart {
        /// The ID of the remote request.
        call_id: CallId,
        part: PartId,
        /// Whether this is the final part.
        is_last: bool,
        body: Bytes,
    },
    /// Requests the next part of a response.
    ResponsePartRequest {
        /// The ID of the remote request.
        call_id: CallId,
        part: PartId,
    },
}

/// An offer to transfer a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Offer {
    /// The content hash of the checkpoint's table of contents.
    pub(crate) id: ChunkId,
    /// The last log index that the checkpoint covers.
    pub(crate) index: Index,
    /// The total uncompressed size of all chunks, in bytes.
    pub(crate) bytes: u64,
    /// The in-memory size of the sender's state, in bytes. Release 0.1 does not send it, so it
    /// decodes as 0.
    pub(crate) memory: u64,
}

/// Identifies a part of a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PartId {
    /// A random ID for the response. A read that is executed twice produces two responses, and
    /// their parts must not be mixed.
    pub(crate) response: u64,
    /// The part number, starting at 0.
    pub(crate) number: u64,
}

impl PartId {
    /// A placeholder that checks on a call without requesting data. The peer responds with an error
    /// unless it is still executing the call or sending its response in parts.
    pub(crate) const PROBE: Self = Self { response: 0, number: 0 };

    /// Returns the part that follows this one.
    pub(crate) const fn next(self) -> Self {
        Self { number: self.number.wrapping_add(1), ..self }
    }
}

/// The log position that a follower has acknowledged to its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Acknowledged {
    /// The leader's ballot.
    pub(crate) ballot: Ballot,
    /// The position up to which the follower's log was durable.
    pub(crate) place: Place,
    /// Identifies which of the node's successive replicas acknowledged the position, or 0 if the
    /// group's membership does not record one.
    pub(crate) incarnation: u64,
    /// Whether the group can elect a leader and commit without this follower, according to the
    /// leader's configuration.
    pub(crate) is_repairable: bool,
}

/// A call ID together with the peer at the other end of the call.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PeerCall {
    pub(crate) peer: NodeId,
    pub(crate) id: CallId,
}

/// Identifies a forwarded command. IDs are unique across restarts of the forwarding node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct CallId {
    /// A random ID that the process chose at startup.
    pub(crate) process: u64,
    /// The sequence number within that process, starting at 1.
    pub(crate) number: u64,
}

/// The reason that a forwarded command was not proposed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NotProposed {
    /// The node is no longer the leader, or is transferring leadership. The sender should retry
    /// with the next leader.
    NotLeader,
    /// The leader is overloaded.
    Busy,
    /// The leader's disk is full.
    NoSpace,
    /// The leader does not recognize the command.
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
