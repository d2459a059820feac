//! Defines the messages of Multi-Paxos (Lamport, "Paxos made simple") and their encoding.
//!
//! `Canvass` is not in the paper: it is a pre-vote and changes no state. `Learn` carries the commit index and is the
//! leader's heartbeat.

use crate::entry::Entry;
use crate::entry::encode::{
    invalid, put_ballot, put_entries, put_entry, read_ballot, read_bool, read_entries, read_entry,
    read_index, read_number,
};
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::limits::{FRAME_BYTES_MAX, MESSAGE_ENTRIES_MAX, STRETCHES_MAX};
use base::{Ballot, Index};

/// The minimum encoded size of an accepted entry: eight one-byte fields.
const SLOT_BYTES_MIN: usize = 8;

/// Responses of non-voting replicas have their own tags, so a receiver that does not know them drops the message
/// instead of counting it.
const NON_VOTING_ACCEPTED: u8 = 13;
const NON_VOTING_LEARN_ANSWER: u8 = 14;
const NON_VOTING_READ_ASK: u8 = 15;

/// A message between two replicas.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The ballot that the message refers to. In `Nack` and a negative `CanvassAnswer`, the sender's promised ballot.
    pub ballot: Ballot,
    /// Whether the sender has lost its promises, so that the message is used only for flow control. Set only on
    /// messages to a leader.
    pub non_voting: bool,
    /// The payload.
    pub content: Content,
}

/// An entry and the ballot under which it was accepted last.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Accepted {
    /// The accepted ballot.
    pub accepted: Ballot,
    /// The entry.
    pub entry: Entry,
}

/// The payload of a message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    /// Asks whether the receiver would promise this ballot. Changes no state.
    Canvass {
        /// The candidate's commit index.
        commit: Index,
    },
    /// The response to `Canvass`.
    CanvassAnswer {
        /// Whether the request is granted.
        granted: bool,
    },
    /// Requests a promise for this ballot, and the accepted entries (phase 1a).
    Prepare {
        /// The first slot to report.
        from: Index,
        /// Set during a leadership transfer, to override leader stickiness.
        forced: bool,
    },
    /// A durable promise, with one part of the accepted entries (phase 1b).
    Promise {
        /// The first slot requested.
        from: Index,
        /// The last slot that this part covers.
        upto: Index,
        /// The sender's last accepted slot.
        last: Index,
        /// Entries up to here are chosen, whatever their ballots.
        commit: Index,
        /// In ascending order.
        slots: Vec<Accepted>,
    },
    /// The sender has promised a higher ballot.
    Nack,
    /// Requests that the entries be accepted, unless a higher ballot was promised (phase 2a).
    Accept {
        /// The index right before them.
        prev: Index,
        /// The sender's commit index.
        commit: Index,
        /// Contiguous after `prev`. Empty in a probe.
        entries: Vec<Entry>,
    },
    /// Announces the commit index. It may overtake entries in flight, which are then chosen on arrival.
    Commit {
        /// The commit index.
        commit: Index,
    },
    /// The entries are accepted and durable (phase 2b).
    Accepted {
        /// The `prev` of the message that is answered.
        prev: Index,
        /// All slots up to here are chosen, or accepted under this ballot.
        matched: Index,
        /// The first and last index of each accepted range after a gap.
        after_gap: Vec<(Index, Index)>,
    },
    /// The leader's heartbeat.
    Learn {
        /// The commit index. It applies only to slots that the receiver accepted under this ballot.
        commit: Index,
        /// The newest leadership round.
        round: u64,
    },
    /// The response to a heartbeat.
    LearnAnswer {
        /// Accepted under this ballot or chosen up to here, perhaps in memory only.
        held: Index,
        /// The durable part of `held`.
        matched: Index,
        /// The round that the message began or repeated.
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
    /// Transfers leadership: the receiver has accepted all of the leader's entries and should prepare a ballot
    /// immediately.
    TakeOver,
}

impl Message {
    /// See [`crate::message::ProtocolMessage::of_another`].
    pub(crate) fn of_another(self) -> Option<Self> {
        match self.content {
            Content::CanvassAnswer { .. } | Content::Promise { .. } => None,
            _ => Some(Self { non_voting: self.non_voting || self.content.counts(), ..self }),
        }
    }

    /// Whether this is part of the stream of entries.
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        matches!(self.content, Content::Accept { .. } | Content::Promise { .. })
    }

    /// Appends the bytes.
    pub fn encode(&self, into: &mut Vec<u8>) {
        into.put_u8(self.number());
        put_ballot(into, self.ballot);
        match &self.content {
            Content::Canvass { commit } | Content::Commit { commit } => into.put_varint(commit.0),
            Content::CanvassAnswer { granted } => into.put_u8(u8::from(*granted)),
            Content::Prepare { from, forced } => {
                into.put_varint(from.0);
                into.put_u8(u8::from(*forced));
            }
            Content::Promise { from, upto, last, commit, slots } => {
                [from, upto, last, commit].iter().for_each(|index| into.put_varint(index.0));
                put_slots(into, slots);
            }
            Content::Nack | Content::TakeOver => {}
            Content::Accept { prev, commit, entries } => {
                into.put_varint(prev.0);
                into.put_varint(commit.0);
                put_entries(into, entries);
            }
            Content::Accepted { prev, matched, after_gap } => {
                into.put_varint(prev.0);
                into.put_varint(matched.0);
                put_stretches(into, after_gap);
            }
            Content::Learn { commit, round } => {
                into.put_varint(commit.0);
                into.put_varint(*round);
            }
            Content::LearnAnswer { held, matched, round } => {
                into.put_varint(held.0);
                into.put_varint(matched.0);
                into.put_varint(*round);
            }
            Content::ReadAsk { ctx } => into.put_u64(*ctx),
            Content::ReadAnswer { ctx, index } => {
                into.put_u64(*ctx);
                into.put_varint(index.0);
            }
        }
    }

    /// Reads a message that fills the rest of `reader`.
    pub fn decode(mut reader: Reader) -> Result<Self, CodecError> {
        if reader.left() > FRAME_BYTES_MAX {
            return Err(invalid("length of a message", reader.left() as u64));
        }
        let (number, non_voting) = match reader.u8()? {
            NON_VOTING_ACCEPTED => (7, true),
            NON_VOTING_LEARN_ANSWER => (9, true),
            NON_VOTING_READ_ASK => (10, true),
            number => (number, false),
        };
        let ballot = read_ballot(&mut reader)?;
        let content = read_content(&mut reader, number)?;
        reader.finish()?;
        Ok(Self { ballot, non_voting, content })
    }

    const fn number(&self) -> u8 {
        match self.content {
            Content::Accepted { .. } if self.non_voting => NON_VOTING_ACCEPTED,
            Content::LearnAnswer { .. } if self.non_voting => NON_VOTING_LEARN_ANSWER,
            Content::ReadAsk { .. } if self.non_voting => NON_VOTING_READ_ASK,
            _ => self.content.number(),
        }
    }
}

impl Content {
    /// Whether a leader counts this message, so that it must carry the non-voting flag.
    pub(crate) const fn counts(&self) -> bool {
        matches!(self, Self::Accepted { .. } | Self::LearnAnswer { .. } | Self::ReadAsk { .. })
    }

    const fn number(&self) -> u8 {
        match self {
            Self::Canvass { .. } => 1,
            Self::CanvassAnswer { .. } => 2,
            Self::Prepare { .. } => 3,
            Self::Promise { .. } => 4,
            Self::Nack => 5,
            Self::Accept { .. } => 6,
            Self::Accepted { .. } => 7,
            Self::Learn { .. } => 8,
            Self::LearnAnswer { .. } => 9,
            Self::ReadAsk { .. } => 10,
            Self::ReadAnswer { .. } => 11,
            Self::TakeOver => 12,
            Self::Commit { .. } => 16,
        }
    }
}

fn read_content(reader: &mut Reader, number: u8) -> Result<Content, CodecError> {
    Ok(match number {
        1 => Content::Canvass { commit: read_index(reader)? },
        2 => Content::CanvassAnswer { granted: read_bool(reader)? },
        3 => Content::Prepare { from: read_index(reader)?, forced: read_bool(reader)? },
        4 => Content::Promise {
            from: read_index(reader)?,
            upto: read_index(reader)?,
            last: read_index(reader)?,
            commit: read_index(reader)?,
            slots: read_slots(reader)?,
        },
        5 => Content::Nack,
        6 => {
            let (prev, commit) = (read_index(reader)?, read_index(reader)?);
            Content::Accept { prev, commit, entries: read_entries(reader, prev)? }
        }
        7 => Content::Accepted {
            prev: read_index(reader)?,
            matched: read_index(reader)?,
            after_gap: read_stretches(reader)?,
        },
        8 => Content::Learn { commit: read_index(reader)?, round: read_number(reader, "round")? },
        9 => Content::LearnAnswer {
            held: read_index(reader)?,
            matched: read_index(reader)?,
            round: read_number(reader, "round")?,
        },
        10 => Content::ReadAsk { ctx: reader.u64()? },
        11 => Content::ReadAnswer { ctx: reader.u64()?, index: read_index(reader)? },
        12 => Content::TakeOver,
        16 => Content::Commit { commit: read_index(reader)? },
        other => return Err(invalid("kind of a paxos message", u64::from(other))),
    })
}

fn put_slots(into: &mut Vec<u8>, slots: &[Accepted]) {
    into.put_varint(slots.len() as u64);
    for Accepted { accepted, entry } in slots {
        into.put_varint(entry.index.0);
        put_ballot(into, *accepted);
        put_entry(into, entry);
    }
}

fn read_slots(reader: &mut Reader) -> Result<Vec<Accepted>, CodecError> {
    let claimed = reader.varint()?;
    let count = usize::try_from(claimed).unwrap_or(usize::MAX);
    if count > MESSAGE_ENTRIES_MAX || count > reader.left() / SLOT_BYTES_MIN {
        return Err(invalid("count of entries", claimed));
    }
    let mut slots = Vec::with_capacity(count);
    for _ in 0..count {
        let (index, accepted) = (read_index(reader)?, read_ballot(reader)?);
        slots.push(Accepted { accepted, entry: read_entry(reader, index)? });
    }
    Ok(slots)
}

fn put_stretches(into: &mut Vec<u8>, stretches: &[(Index, Index)]) {
    into.put_varint(stretches.len() as u64);
    for (first, last) in stretches {
        into.put_varint(first.0);
        into.put_varint(last.0);
    }
}

fn read_stretches(reader: &mut Reader) -> Result<Vec<(Index, Index)>, CodecError> {
    let claimed = reader.varint()?;
    let count = usize::try_from(claimed).unwrap_or(usize::MAX);
    if count > STRETCHES_MAX {
        return Err(invalid("count of stretches", claimed));
    }
    (0..count).map(|_| Ok((read_index(reader)?, read_index(reader)?))).collect()
}
