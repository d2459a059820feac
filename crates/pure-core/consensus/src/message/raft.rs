//! Defines Raft's messages (Raft, figure 2) and their encoding.
//!
//! Some names differ from the paper's: `Vote` is RequestVote, `Append` is AppendEntries, and `matched` replaces its
//! success flag. Numbers are varints; a log position is (round, node, index).

use super::table::message_table;
use crate::entry::encode::{Counter, Position, read_entries, write_entries};
use crate::entry::{Entry, Place};
use alloc::vec::Vec;
use base::Index;
use base::codec::{Format, Read, Reader};

/// A message between two replicas.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The sender's term. In `PreVote` and a granted `PreVoteResponse`, the term that the candidate would campaign in.
    pub term: u64,
    /// Whether the sender has lost its promises, so that the message is used only for flow control. Set only on
    /// messages that a leader counts.
    pub non_voting: bool,
    /// The payload.
    pub content: Content,
}

/// The payload of a message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    /// Asks whether the receiver would grant a vote. Changes no state (dissertation, 9.6).
    PreVote {
        /// Where the candidate's log ends.
        last: Place,
    },
    /// The response to `PreVote`.
    PreVoteResponse {
        /// Whether the request is granted.
        granted: bool,
        /// Where the sender's log ends.
        last: Place,
    },
    /// Requests a vote.
    Vote {
        /// Where the candidate's log ends.
        last: Place,
    },
    /// The response to a vote request. A granted vote is durable.
    VoteResponse {
        /// Whether the request is granted.
        granted: bool,
        /// Where the sender's log ends.
        last: Place,
    },
    /// Entries for a follower.
    Append {
        /// The position before the entries.
        prev: Place,
        /// The leader's commit index.
        commit: Index,
        /// Contiguous after `prev`. Empty in a probe for `prev`.
        entries: Vec<Entry>,
    },
    /// Announces the leader's commit position. It may overtake entries in flight, which are then committed on
    /// arrival.
    Commit {
        /// The last committed position.
        place: Place,
    },
    /// The log agrees with the leader's up to here, on the sender's disk.
    AppendResponse {
        /// The match index.
        matched: Index,
    },
    /// The sender's log does not have the leader's entry at `tried`.
    Reject {
        /// The `prev` of the refused message.
        tried: Index,
        /// The last position at which the two logs can still match.
        near: Place,
    },
    /// The leader's heartbeat.
    Heartbeat {
        /// The commit index, capped at the receiver's match index.
        commit: Index,
        /// The newest leadership round.
        round: u64,
    },
    /// The response to a heartbeat.
    HeartbeatResponse {
        /// The log agrees with the leader's up to here, perhaps in memory only.
        held: Index,
        /// The durable part of `held`.
        matched: Index,
        /// The round that the heartbeat began or repeated.
        round: u64,
    },
    /// Requests the read index for reads that start now.
    ReadRequest {
        /// The request id; never reused.
        ctx: u64,
    },
    /// The response to `ReadRequest`.
    ReadResponse {
        /// The request id.
        ctx: u64,
        /// The read index.
        index: Index,
    },
    /// The receiver's term is over; the sender's is in `term`.
    TermOver,
    /// Transfers leadership: the receiver has the leader's whole log and should campaign immediately (dissertation,
    /// 3.10).
    TimeoutNow,
    /// Requests a vote during a leadership transfer, overriding leader stickiness.
    VoteForced {
        /// Where the candidate's log ends.
        last: Place,
    },
    /// Requests the entries after `near`, or after the last earlier position that both logs may share. Changes no
    /// state at the receiver.
    Pull {
        /// A position in the sender's log.
        near: Place,
    },
    /// The response to `Pull`, sent with the requester's term.
    Pulled {
        /// The position before the entries.
        prev: Place,
        /// Where the sender's log ends.
        last: Place,
        /// The entries, contiguous after `prev`.
        entries: Vec<Entry>,
    },
}

impl Message {
    /// See [`crate::message::ProtocolMessage::of_another`].
    pub(crate) fn of_another(self) -> Option<Self> {
        match self.content {
            Content::PreVoteResponse { .. } | Content::VoteResponse { .. } => None,
            _ => Some(Self { non_voting: self.non_voting || self.content.counts(), ..self }),
        }
    }

    /// Whether this is part of the stream of entries.
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        matches!(self.content, Content::Append { .. } | Content::Pulled { .. })
    }
}

impl Content {
    /// Whether a leader counts this message, so that it must carry the non-voting flag.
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
    "kind of a raft message", term;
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
