//! Defines the messages of Multi-Paxos (Lamport, "Paxos made simple") and their encoding.
//!
//! `Canvass` is not in the paper: it is a pre-vote and changes no state. `Learn` carries the commit index and is the
//! leader's heartbeat.

use super::table::message_table;
use crate::entry::Entry;
use crate::entry::encode::{
    Counter, read_count, read_entries, read_entry, write_entries, write_entry,
};
use alloc::vec::Vec;
use base::codec::{Format, List, Read, Reader, write_list};
use base::limits::STRETCHES_MAX;
use base::{Ballot, Index};

/// The minimum encoded size of an accepted entry: eight one-byte fields.
const SLOT_BYTES_MIN: usize = 8;

/// A message between two replicas.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The ballot that the message refers to. In `Nack` and a negative `CanvassResponse`, the sender's promised ballot.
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
    CanvassResponse {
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
    LearnResponse {
        /// Accepted under this ballot or chosen up to here, perhaps in memory only.
        held: Index,
        /// The durable part of `held`.
        matched: Index,
        /// The round that the message began or repeated.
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
    /// Transfers leadership: the receiver has accepted all of the leader's entries and should prepare a ballot
    /// immediately.
    TakeOver,
}

impl Message {
    /// See [`crate::message::ProtocolMessage::of_another`].
    pub(crate) fn of_another(self) -> Option<Self> {
        match self.content {
            Content::CanvassResponse { .. } | Content::Promise { .. } => None,
            _ => Some(Self { non_voting: self.non_voting || self.content.counts(), ..self }),
        }
    }

    /// Whether this is part of the stream of entries.
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        matches!(self.content, Content::Accept { .. } | Content::Promise { .. })
    }
}

impl Content {
    /// Whether a leader counts this message, so that it must carry the non-voting flag.
    pub(crate) const fn counts(&self) -> bool {
        matches!(
            self,
            Self::Accepted { .. } | Self::LearnResponse { .. } | Self::ReadRequest { .. }
        )
    }
}

message_table! {
    "kind of a paxos message", ballot;
    1 => Canvass { commit: Counter }
    2 => CanvassResponse { granted }
    3 => Prepare { from: Counter, forced }
    4 => Promise { from: Counter, upto: Counter, last: Counter, commit: Counter, slots: Slots }
    5 => Nack {}
    6 => Accept { prev: Counter, commit: Counter; entries after prev }
    7 => Accepted { prev: Counter, matched: Counter, after_gap: List<(Counter, Counter), STRETCHES_MAX> }
    8 => Learn { commit: Counter, round: Counter }
    9 => LearnResponse { held: Counter, matched: Counter, round: Counter }
    10 => ReadRequest { ctx }
    11 => ReadResponse { ctx, index: Counter }
    12 => TakeOver {}
    13 => Commit { commit: Counter }
}

/// The entries of a promise. They may have gaps, so each carries its index.
struct Slots;

impl Format<Vec<Accepted>> for Slots {
    fn put(slots: &Vec<Accepted>, out: &mut Vec<u8>) {
        write_list(out, slots.iter(), |out, slot| {
            Counter::put(&slot.entry.index, out);
            Counter::put(&slot.accepted, out);
            write_entry(out, &slot.entry);
        });
    }

    fn take(reader: &mut Reader) -> Read<Vec<Accepted>> {
        let count = read_count(reader, SLOT_BYTES_MIN)?;
        let mut slots = Vec::with_capacity(count);
        for _ in 0..count {
            let index = Counter::take(reader)?;
            let accepted = Counter::take(reader)?;
            slots.push(Accepted { accepted, entry: read_entry(reader, index)? });
        }
        Ok(slots)
    }
}
