//! Defines Zab's messages and their encoding (Junqueira, Reed and Serafini, "Zab: high-performance broadcast for
//! primary-backup systems", DSN 2011, section IV).
//!
//! Names follow the paper and `ZooKeeper`, with four additions: `Claim` requests CEPOCH, `Pull` and `Pulled` fetch
//! one history instead of receiving all in full, and `Reject` reports a log mismatch. `UpToDate` is the COMMIT of the
//! inherited history. Numbers are varints; a log position is (epoch, owner, index).

use crate::entry::encode::{
    invalid, put_ballot, put_entries, put_place, read_ballot, read_bool, read_entries, read_index,
    read_number, read_place,
};
use crate::entry::{Entry, Place};
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::limits::FRAME_BYTES_MAX;
use base::{Ballot, Index};

/// Added to the tag of a non-voting replica's response, so a receiver that does not know the flag drops the message
/// instead of counting it.
const NON_VOTING: u8 = 128;

/// A message between two replicas.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// In `Claim`, `CEpoch` and `EpochOver`, the sender's promised epoch. Otherwise the epoch that the message refers
    /// to, with its owner.
    pub ballot: Ballot,
    /// Whether the sender has lost its promises, so that the message is used only for flow control. Set only on
    /// messages to a leader.
    pub non_voting: bool,
    /// The payload.
    pub content: Content,
}

/// A log and the epoch that it was accepted in as a whole: the order decides whose
/// history a new leader takes over (DSN 2011, phase 1, step l.1.2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct History {
    /// f.a, `ZooKeeper`'s `currentEpoch`.
    pub accepted: Ballot,
    /// Where the log ends.
    pub last: Place,
}

/// The payload of a message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    /// A prospective leader requests the receiver's promised epoch. Changes no state.
    Claim {
        /// The sender's log.
        history: History,
    },
    /// Reports the promised epoch (CEPOCH). The sender has no live leader.
    CEpoch,
    /// Requests a promise to reject earlier epochs and follow the sender in this one (NEWEPOCH).
    NewEpoch {
        /// Set during a leadership transfer, to override leader stickiness.
        forced: bool,
    },
    /// Grants the promise and reports the sender's history (ACKEPOCH).
    AckEpoch {
        /// Its log.
        history: History,
    },
    /// Requests the entries after `near`, or after the last earlier position that both logs may share. Changes no
    /// state at the receiver.
    Pull {
        /// A position in the sender's log.
        near: Place,
    },
    /// The response to `Pull`.
    Pulled {
        /// The position before the entries.
        prev: Place,
        /// Where the sender's log ends.
        last: Place,
        /// The entries, contiguous after `prev`.
        entries: Vec<Entry>,
    },
    /// Entries of the leader's history that the receiver lacks (DIFF).
    Diff {
        /// The position before the entries.
        prev: Place,
        /// Contiguous after `prev`. Empty in a probe for `prev`.
        entries: Vec<Entry>,
    },
    /// Marks the end of the leader's history. The receiver truncates later entries (TRUNC) and accepts the rest in
    /// this epoch (NEWLEADER).
    NewLeader {
        /// The end of the history.
        history: Place,
    },
    /// The sender has accepted the history (ACK of NEWLEADER).
    AckNewLeader {
        /// The sender's durable index; at least the end of the history.
        matched: Index,
    },
    /// Entries that the leader proposes in its epoch (PROPOSAL), and what is committed.
    Proposal {
        /// The position before the entries.
        prev: Place,
        /// Everything up to here is committed.
        commit: Index,
        /// Contiguous after `prev`. Empty in a probe for `prev`.
        entries: Vec<Entry>,
    },
    /// The same for an observer: entries that are committed (INFORM).
    Inform {
        /// The position before the entries.
        prev: Place,
        /// Everything up to here is committed.
        commit: Index,
        /// The entries, contiguous after `prev`.
        entries: Vec<Entry>,
    },
    /// Announces the commit index (COMMIT). It may overtake entries in flight, which are then committed on arrival.
    Commit {
        /// The commit index.
        commit: Index,
    },
    /// The sender's log is durable up to here (a cumulative ACK). Zero means that the sender is alive and its disk is
    /// busy.
    Ack {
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
    /// The leader's heartbeat to a follower that it does not serve yet.
    Ping,
    /// The leader's heartbeat once its history is committed and the receiver is in sync (UPTODATE, repeated at every
    /// tick).
    UpToDate {
        /// Everything up to here is committed.
        commit: Index,
        /// The newest leadership round.
        round: u64,
    },
    /// The heartbeat response of a follower that is in sync.
    Pong {
        /// The log ends here, perhaps in memory only.
        held: Index,
        /// And up to here it is on disk.
        matched: Index,
        /// The newest round that it has received.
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
    /// Transfers leadership: the receiver has the leader's whole log and should claim the next epoch immediately.
    HandOver,
    /// The receiver's epoch is over, or was promised to another node.
    EpochOver,
}

impl Message {
    /// See [`crate::message::ProtocolMessage::of_another`].
    pub(crate) fn of_another(self) -> Option<Self> {
        match self.content {
            Content::CEpoch => None,
            _ => Some(Self { non_voting: self.non_voting || self.content.counts(), ..self }),
        }
    }

    /// Whether this is part of the stream of entries and of what goes with it in order.
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        matches!(
            self.content,
            Content::Pulled { .. }
                | Content::Diff { .. }
                | Content::NewLeader { .. }
                | Content::Proposal { .. }
                | Content::Inform { .. }
        )
    }

    /// Appends the bytes.
    pub fn encode(&self, into: &mut Vec<u8>) {
        into.put_u8(self.content.number() | if self.non_voting { NON_VOTING } else { 0 });
        put_ballot(into, self.ballot);
        match &self.content {
            Content::Claim { history } | Content::AckEpoch { history } => {
                put_ballot(into, history.accepted);
                put_place(into, history.last);
            }
            Content::NewEpoch { forced } => into.put_u8(u8::from(*forced)),
            Content::Pull { near: place } | Content::NewLeader { history: place } => {
                put_place(into, *place);
            }
            Content::Pulled { prev, last, entries } => {
                put_place(into, *last);
                put_place(into, *prev);
                put_entries(into, entries);
            }
            Content::Diff { prev, entries } => {
                put_place(into, *prev);
                put_entries(into, entries);
            }
            Content::Proposal { prev, commit, entries }
            | Content::Inform { prev, commit, entries } => {
                put_place(into, *prev);
                into.put_varint(commit.0);
                put_entries(into, entries);
            }
            Content::AckNewLeader { matched: index }
            | Content::Ack { matched: index }
            | Content::Commit { commit: index } => into.put_varint(index.0),
            Content::Reject { tried, near } => {
                into.put_varint(tried.0);
                put_place(into, *near);
            }
            Content::UpToDate { commit, round } => {
                into.put_varint(commit.0);
                into.put_varint(*round);
            }
            Content::Pong { held, matched, round } => {
                into.put_varint(held.0);
                into.put_varint(matched.0);
                into.put_varint(*round);
            }
            Content::ReadAsk { ctx } => into.put_u64(*ctx),
            Content::ReadAnswer { ctx, index } => {
                into.put_u64(*ctx);
                into.put_varint(index.0);
            }
            Content::CEpoch | Content::Ping | Content::HandOver | Content::EpochOver => {}
        }
    }

    /// Reads a message that fills the rest of `reader`.
    pub fn decode(mut reader: Reader) -> Result<Self, CodecError> {
        if reader.left() > FRAME_BYTES_MAX {
            return Err(invalid("length of a message", reader.left() as u64));
        }
        let number = reader.u8()?;
        let non_voting = number & NON_VOTING != 0;
        let ballot = read_ballot(&mut reader)?;
        let content = read_content(&mut reader, number & !NON_VOTING)?;
        if non_voting && !content.counts() {
            return Err(invalid("kind of a zab message", u64::from(number)));
        }
        reader.finish()?;
        Ok(Self { ballot, non_voting, content })
    }
}

impl Content {
    /// Whether a leader counts this message, so that it must carry the non-voting flag.
    pub(crate) const fn counts(&self) -> bool {
        matches!(
            self,
            Self::AckEpoch { .. }
                | Self::AckNewLeader { .. }
                | Self::Ack { .. }
                | Self::Reject { .. }
                | Self::Pong { .. }
                | Self::ReadAsk { .. }
        )
    }

    /// Whether only an epoch's leader, which has a quorum of promises, sends this message.
    pub(crate) const fn is_leaders(&self) -> bool {
        matches!(
            self,
            Self::Diff { .. }
                | Self::NewLeader { .. }
                | Self::Proposal { .. }
                | Self::Inform { .. }
                | Self::Commit { .. }
                | Self::Ping
                | Self::UpToDate { .. }
                | Self::ReadAnswer { .. }
                | Self::HandOver
        )
    }

    const fn number(&self) -> u8 {
        match self {
            Self::Claim { .. } => 1,
            Self::CEpoch => 2,
            Self::NewEpoch { .. } => 3,
            Self::AckEpoch { .. } => 4,
            Self::Pull { .. } => 5,
            Self::Pulled { .. } => 6,
            Self::Diff { .. } => 7,
            Self::NewLeader { .. } => 8,
            Self::AckNewLeader { .. } => 9,
            Self::Proposal { .. } => 10,
            Self::Inform { .. } => 11,
            Self::Commit { .. } => 12,
            Self::Ack { .. } => 13,
            Self::Reject { .. } => 14,
            Self::Ping => 15,
            Self::UpToDate { .. } => 16,
            Self::Pong { .. } => 17,
            Self::ReadAsk { .. } => 18,
            Self::ReadAnswer { .. } => 19,
            Self::HandOver => 20,
            Self::EpochOver => 21,
        }
    }
}

fn read_content(reader: &mut Reader, number: u8) -> Result<Content, CodecError> {
    Ok(match number {
        1 => Content::Claim { history: read_history(reader)? },
        2 => Content::CEpoch,
        3 => Content::NewEpoch { forced: read_bool(reader)? },
        4 => Content::AckEpoch { history: read_history(reader)? },
        5 => Content::Pull { near: read_place(reader)? },
        6 => {
            let (last, prev) = (read_place(reader)?, read_place(reader)?);
            Content::Pulled { prev, last, entries: read_entries(reader, prev.index)? }
        }
        7 => {
            let prev = read_place(reader)?;
            Content::Diff { prev, entries: read_entries(reader, prev.index)? }
        }
        8 => Content::NewLeader { history: read_place(reader)? },
        9 => Content::AckNewLeader { matched: read_index(reader)? },
        10 => {
            let (prev, commit) = (read_place(reader)?, read_index(reader)?);
            Content::Proposal { prev, commit, entries: read_entries(reader, prev.index)? }
        }
        11 => {
            let (prev, commit) = (read_place(reader)?, read_index(reader)?);
            Content::Inform { prev, commit, entries: read_entries(reader, prev.index)? }
        }
        12 => Content::Commit { commit: read_index(reader)? },
        13 => Content::Ack { matched: read_index(reader)? },
        14 => Content::Reject { tried: read_index(reader)?, near: read_place(reader)? },
        15 => Content::Ping,
        16 => {
            Content::UpToDate { commit: read_index(reader)?, round: read_number(reader, "round")? }
        }
        17 => Content::Pong {
            held: read_index(reader)?,
            matched: read_index(reader)?,
            round: read_number(reader, "round")?,
        },
        18 => Content::ReadAsk { ctx: reader.u64()? },
        19 => Content::ReadAnswer { ctx: reader.u64()?, index: read_index(reader)? },
        20 => Content::HandOver,
        21 => Content::EpochOver,
        other => return Err(invalid("kind of a zab message", u64::from(other))),
    })
}

fn read_history(reader: &mut Reader) -> Result<History, CodecError> {
    Ok(History { accepted: read_ballot(reader)?, last: read_place(reader)? })
}
