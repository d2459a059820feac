//! Raft messages (Raft, figure 2) and their wire format. See [`crate::raft`] for how they are used.
//!
//! Some names differ from the paper: `Vote` is RequestVote, `Append` is AppendEntries, and the
//! `success` flag is replaced by separate `AppendResponse` and `Reject` messages. Numbers are
//! encoded as varints, and a log position as (round, node, index).

use super::table::message_table;
use crate::entry::encode::{Counter, Position, read_entries, write_entries};
use crate::entry::{Entry, Place};
use alloc::vec::Vec;
use base::Index;
use base::codec::{Format, Read, Reader};

/// A Raft message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The sender's term. In a `PreVote` or a granted `PreVoteResponse`, this is the term in which
    /// the candidate intends to campaign.
    pub term: u64,
    /// True if the sender has lost its promises, in which case the leader uses the message only for
    /// flow control. Only set on messages that would otherwise count toward a quorum.
    pub non_voting: bool,
    /// The payload.
    pub content: Content,
}

/// The payload of a message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    /// Checks whether the receiver would grant a vote, without changing its term (Ongaro's
    /// dissertation, 9.6).
    PreVote {
        /// The end of the candidate's log.
        last: Place,
    },
    /// The response to `PreVote`.
    PreVoteResponse {
        /// True if the sender would grant its vote.
        granted: bool,
        /// The end of the sender's log.
        last: Place,
    },
    /// Requests a vote (RequestVote).
    Vote {
        /// The end of the candidate's log.
        last: Place,
    },
    /// The response to a vote request. A granted vote is synced to disk before this message is
    /// sent.
    VoteResponse {
        /// True if the sender granted its vote.
        granted: bool,
        /// The end of the sender's log.
        last: Place,
    },
    /// Replicates entries to a follower (AppendEntries).
    Append {
        /// The position immediately before `entries`. The follower rejects the message unless its
        /// log contains this position.
        prev: Place,
        /// The leader's commit index.
        commit: Index,
        /// Consecutive entries that start after `prev`. Empty if the message only probes whether
        /// the follower has `prev`.
        entries: Vec<Entry>,
    },
    /// Announces the leader's commit position. This message can overtake entries that are still in
    /// flight, in which case they are committed when they arrive.
    Commit {
        /// The last committed position.
        place: Place,
    },
    /// Acknowledges an `Append`.
    AppendResponse {
        /// The sender's log is durable and matches the leader's log up to this index.
        matched: Index,
    },
    /// Rejects an `Append` because the sender's log does not contain its `prev` position.
    Reject {
        /// The index of `prev` in the rejected message.
        tried: Index,
        /// The last position at which the two logs might still match.
        near: Place,
    },
    /// The leader's heartbeat.
    Heartbeat {
        /// The commit index, capped at the receiver's match index.
        commit: Index,
        /// The leader's latest read confirmation round.
        round: u64,
    },
    /// The response to a heartbeat.
    HeartbeatResponse {
        /// The sender's log matches the leader's log up to this index, but may not be synced yet.
        held: Index,
        /// The index up to which the matching entries are synced.
        matched: Index,
        /// The read confirmation round from the heartbeat.
        round: u64,
    },
    /// Requests a read index for the reads that are waiting on the sender.
    ReadRequest {
        /// The request ID, which is never reused.
        ctx: u64,
    },
    /// The response to `ReadRequest`.
    ReadResponse {
        /// The request ID.
        ctx: u64,
        /// The read index.
        index: Index,
    },
    /// Rejects a request from an earlier term. The message's `term` field holds the sender's newer
    /// term.
    TermOver,
    /// Tells the transferee in a leadership transfer to campaign immediately. It is sent once the
    /// transferee has the leader's entire log (Ongaro's dissertation, 3.10).
    TimeoutNow,
    /// Requests a vote during a leadership transfer. The receiver considers the request even if it
    /// is in contact with a leader.
    VoteForced {
        /// The end of the candidate's log.
        last: Place,
    },
    /// Requests the entries after `near`. If the receiver's log does not contain `near`, it starts
    /// from the last earlier position at which the logs might match. This changes no state on the
    /// receiver.
    Pull {
        /// A position in the sender's log.
        near: Place,
    },
    /// The response to `Pull`. It carries the requester's term rather than the sender's.
    Pulled {
        /// The position immediately before `entries`.
        prev: Place,
        /// The end of the sender's log.
        last: Place,
        /// Consecutive entries that start after `prev`.
        entries: Vec<Entry>,
    },
}

impl Message {
    /// See [`crate::message::ProtocolMessage::for_other_incarnation`].
    pub(crate) fn for_other_incarnation(self) -> Option<Self> {
        match self.content {
            Content::PreVoteResponse { .. } | Content::VoteResponse { .. } => None,
            _ => Some(Self { non_voting: self.non_voting || self.content.counts(), ..self }),
        }
    }

    /// Returns true if this message can carry log entries. See
    /// [`crate::message::ProtocolMessage::is_bulk`].
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        matches!(self.content, Content::Append { .. } | Content::Pulled { .. })
    }
}

impl Content {
    /// Returns true if the leader counts this message toward a quorum, in which case a non-voting
    /// sender must flag it.
    pub(crate) const fn counts(&self) -> bool {
        matches!(
            self,
            Self::AppendResponse { .. }
                | Self::Reject { .. }
                | Self::HeartbeatResponse { .. }
                | Self::ReadRequest { .. }
        )
    }
}

message_table! {
    "Raft message type", term;
    1 => PreVote { last: Position }
    2 => PreVoteResponse { granted, last: Position }
    3 => Vote { last: Position }
    4 => VoteResponse { granted, last: Position }
    5 => Append { prev: Position, commit: Counter; entries after prev.index }
    6 => AppendResponse { matched: Counter }
    7 => Reject { tried: Counter, near: Position }
    8 => Heartbeat { commit: Counter, round: Counter }
    9 => HeartbeatResponse { held: Counter, matched: Counter, round: Counter }
    10 => ReadRequest { ctx }
    11 => ReadResponse { ctx, index: Counter }
    12 => TermOver {}
    13 => TimeoutNow {}
    14 => VoteForced { last: Position }
    15 => Pull { near: Position }
    16 => Pulled { last: Position, prev: Position; entries after prev.index }
    17 => Commit { place: Position }
}
