//! Defines Raft's messages (Raft, figure 2) and their encoding.
//!
//! Some names differ from the paper's: `Vote` is RequestVote, `Append` is AppendEntries, and `matched` replaces its
//! success flag. Numbers are varints; a log position is (round, node, index).

use crate::entry::encode::{
    invalid, put_entries, put_place, read_bool, read_entries, read_index, read_number, read_place,
};
use crate::entry::{Entry, Place};
use alloc::vec::Vec;
use base::Index;
use base::codec::{CodecError, Reader, Writer};
use base::limits::FRAME_BYTES_MAX;

/// Responses of non-voting replicas have their own tags, so a receiver that does not know them drops the message
/// instead of counting it.
const NON_VOTING_APPEND_ANSWER: u8 = 15;
const NON_VOTING_REJECT: u8 = 16;
const NON_VOTING_HEARTBEAT_ANSWER: u8 = 17;
const NON_VOTING_READ_ASK: u8 = 20;

/// A message between two replicas.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The sender's term. In `PreVote` and a granted `PreVoteAnswer`, the term that the candidate would campaign in.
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
    PreVoteAnswer {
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
    VoteAnswer {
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
    AppendAnswer {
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
    HeartbeatAnswer {
        /// The log agrees with the leader's up to here, perhaps in memory only.
        held: Index,
        /// The durable part of `held`.
        matched: Index,
        /// The round that the heartbeat began or repeated.
        round: u64,
    },
    /// Requests the read index for reads that start now.
    ReadAsk {
        /// The request id; never reused.
        ctx: u64,
    },
    /// The response to `ReadAsk`.
    ReadAnswer {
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
            Content::PreVoteAnswer { .. } | Content::VoteAnswer { .. } => None,
            _ => Some(Self { non_voting: self.non_voting || self.content.counts(), ..self }),
        }
    }

    /// Whether this is part of the stream of entries.
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        matches!(self.content, Content::Append { .. } | Content::Pulled { .. })
    }

    /// Appends the bytes.
    pub fn encode(&self, into: &mut Vec<u8>) {
        into.put_u8(self.number());
        into.put_varint(self.term);
        match &self.content {
            Content::PreVote { last } | Content::Vote { last } | Content::VoteForced { last } => {
                put_place(into, *last);
            }
            Content::PreVoteAnswer { granted, last } | Content::VoteAnswer { granted, last } => {
                into.put_u8(u8::from(*granted));
                put_place(into, *last);
            }
            Content::Append { prev, commit, entries } => put_append(into, *prev, *commit, entries),
            Content::AppendAnswer { matched } => into.put_varint(matched.0),
            Content::Reject { tried, near } => {
                into.put_varint(tried.0);
                put_place(into, *near);
            }
            Content::Heartbeat { commit, round } => {
                into.put_varint(commit.0);
                into.put_varint(*round);
            }
            Content::HeartbeatAnswer { held, matched, round } => {
                into.put_varint(held.0);
                into.put_varint(matched.0);
                into.put_varint(*round);
            }
            Content::ReadAsk { ctx } => into.put_u64(*ctx),
            Content::ReadAnswer { ctx, index } => {
                into.put_u64(*ctx);
                into.put_varint(index.0);
            }
            Content::TermOver | Content::TimeoutNow => {}
            Content::Pull { near: place } | Content::Commit { place } => put_place(into, *place),
            Content::Pulled { prev, last, entries } => {
                put_place(into, *last);
                put_place(into, *prev);
                put_entries(into, entries);
            }
        }
    }

    /// Reads a message that fills the rest of `reader`.
    pub fn decode(mut reader: Reader) -> Result<Self, CodecError> {
        if reader.left() > FRAME_BYTES_MAX {
            return Err(invalid("length of a message", reader.left() as u64));
        }
        let (number, non_voting) = split_tag(reader.u8()?);
        let term = read_number(&mut reader, "term")?;
        let content = read_content(&mut reader, number)?;
        reader.finish()?;
        Ok(Self { term, non_voting, content })
    }

    const fn number(&self) -> u8 {
        match self.content {
            Content::AppendAnswer { .. } if self.non_voting => NON_VOTING_APPEND_ANSWER,
            Content::Reject { .. } if self.non_voting => NON_VOTING_REJECT,
            Content::HeartbeatAnswer { .. } if self.non_voting => NON_VOTING_HEARTBEAT_ANSWER,
            Content::ReadAsk { .. } if self.non_voting => NON_VOTING_READ_ASK,
            _ => self.content.number(),
        }
    }
}

/// Splits a tag into the message type and the non-voting flag.
const fn split_tag(number: u8) -> (u8, bool) {
    match number {
        NON_VOTING_APPEND_ANSWER => (6, true),
        NON_VOTING_REJECT => (7, true),
        NON_VOTING_HEARTBEAT_ANSWER => (9, true),
        NON_VOTING_READ_ASK => (10, true),
        number => (number, false),
    }
}

impl Content {
    /// Whether a leader counts this message, so that it must carry the non-voting flag.
    pub(crate) const fn counts(&self) -> bool {
        matches!(
            self,
            Self::AppendAnswer { .. }
                | Self::Reject { .. }
                | Self::HeartbeatAnswer { .. }
                | Self::ReadAsk { .. }
        )
    }

    const fn number(&self) -> u8 {
        match self {
            Self::PreVote { .. } => 1,
            Self::PreVoteAnswer { .. } => 2,
            Self::Vote { .. } => 3,
            Self::VoteAnswer { .. } => 4,
            Self::Append { .. } => 5,
            Self::AppendAnswer { .. } => 6,
            Self::Reject { .. } => 7,
            Self::Heartbeat { .. } => 8,
            Self::HeartbeatAnswer { .. } => 9,
            Self::ReadAsk { .. } => 10,
            Self::ReadAnswer { .. } => 11,
            Self::TermOver => 12,
            Self::TimeoutNow => 13,
            Self::VoteForced { .. } => 14,
            Self::Pull { .. } => 18,
            Self::Pulled { .. } => 19,
            Self::Commit { .. } => 21,
        }
    }
}

fn read_content(reader: &mut Reader, number: u8) -> Result<Content, CodecError> {
    Ok(match number {
        1 => Content::PreVote { last: read_place(reader)? },
        2 => Content::PreVoteAnswer { granted: read_bool(reader)?, last: read_place(reader)? },
        3 => Content::Vote { last: read_place(reader)? },
        4 => Content::VoteAnswer { granted: read_bool(reader)?, last: read_place(reader)? },
        5 => read_append(reader)?,
        6 => Content::AppendAnswer { matched: read_index(reader)? },
        7 => Content::Reject { tried: read_index(reader)?, near: read_place(reader)? },
        8 => {
            Content::Heartbeat { commit: read_index(reader)?, round: read_number(reader, "round")? }
        }
        9 => Content::HeartbeatAnswer {
            held: read_index(reader)?,
            matched: read_index(reader)?,
            round: read_number(reader, "round")?,
        },
        10 => Content::ReadAsk { ctx: reader.u64()? },
        11 => Content::ReadAnswer { ctx: reader.u64()?, index: read_index(reader)? },
        12 => Content::TermOver,
        13 => Content::TimeoutNow,
        14 => Content::VoteForced { last: read_place(reader)? },
        18 => Content::Pull { near: read_place(reader)? },
        19 => {
            let (last, prev) = (read_place(reader)?, read_place(reader)?);
            Content::Pulled { prev, last, entries: read_entries(reader, prev.index)? }
        }
        21 => Content::Commit { place: read_place(reader)? },
        other => return Err(invalid("kind of a raft message", u64::from(other))),
    })
}

/// Indexes are not sent: the entries are dense.
fn put_append(into: &mut Vec<u8>, prev: Place, commit: Index, entries: &[Entry]) {
    put_place(into, prev);
    into.put_varint(commit.0);
    put_entries(into, entries);
}

fn read_append(reader: &mut Reader) -> Result<Content, CodecError> {
    let prev = read_place(reader)?;
    let commit = read_index(reader)?;
    Ok(Content::Append { prev, commit, entries: read_entries(reader, prev.index)? })
}
