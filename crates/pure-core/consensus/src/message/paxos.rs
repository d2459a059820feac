//! Multi-Paxos messages (Lamport, "Paxos made simple") and their wire format. See [`crate::paxos`]
//! for how they are used.
//!
//! `Canvass` does not appear in the paper. It is a pre-vote, and changes no state. `Learn` is the
//! leader's heartbeat, and carries the commit index.

use super::table::message_table;
use crate::entry::Entry;
use crate::entry::encode::{
    Counter, read_count, read_entries, read_entry, write_entries, write_entry,
};
use alloc::vec::Vec;
use base::codec::{Format, List, Read, Reader, write_list};
use base::limits::ACCEPTED_RANGES_MAX;
use base::{Ballot, Index};

/// The minimum encoded size of an accepted entry: eight one-byte fields.
const SLOT_BYTES_MIN: usize = 8;

/// A Multi-Paxos message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The ballot that the message refers to. In a `Nack` or a negative `CanvassResponse`, this is
    /// the ballot that the sender has promised.
    pub ballot: Ballot,
    /// True if the sender has lost its promises, in which case the leader uses the message only for
    /// flow control. Only set on messages to a leader.
    pub non_voting: bool,
    /// The payload.
    pub content: Content,
}

/// An entry together with the ballot under which an acceptor last accepted it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Accepted {
    /// The ballot under which the entry was last accepted.
    pub accepted: Ballot,
    /// The entry.
    pub entry: Entry,
}

/// The payload of a message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    /// A pre-vote request, which checks whether the receiver would promise this ballot. It changes
    /// no persistent state.
    Canvass {
        /// The candidate's commit index.
        commit: Index,
    },
    /// The response to `Canvass`.
    CanvassResponse {
        /// True if the sender would promise the ballot.
        granted: bool,
    },
    /// Requests a promise for this ballot, along with the entries that the receiver has accepted
    /// (phase 1a).
    Prepare {
        /// The first slot to include in the response.
        from: Index,
        /// True during a leadership transfer. The receiver then responds even if it is in contact
        /// with a leader.
        forced: bool,
    },
    /// A durable promise, along with the sender's accepted entries (phase 1b). If the entries do
    /// not fit into one message, the proposer requests the next part with another `Prepare`.
    Promise {
        /// The first slot requested.
        from: Index,
        /// The last slot that this part covers.
        upto: Index,
        /// The sender's last accepted slot.
        last: Index,
        /// The sender's commit index. Entries up to this index are chosen, regardless of their
        /// ballots.
        commit: Index,
        /// The accepted entries in this part, in index order.
        slots: Vec<Accepted>,
    },
    /// Rejects a request because the sender has promised a higher ballot, or has promised the same
    /// round to another proposer.
    Nack,
    /// Requests that the receiver accept these entries, unless it has promised a higher ballot
    /// (phase 2a).
    Accept {
        /// The index immediately before `entries`.
        prev: Index,
        /// The sender's commit index.
        commit: Index,
        /// Consecutive entries that start after `prev`. Empty if the message is a probe.
        entries: Vec<Entry>,
    },
    /// Announces the leader's commit index. This message can overtake entries that are still in
    /// flight, in which case they are marked as chosen when they arrive.
    Commit {
        /// The commit index.
        commit: Index,
    },
    /// Acknowledges entries that the sender has accepted and synced (phase 2b).
    Accepted {
        /// The `prev` field of the `Accept` that this message responds to.
        prev: Index,
        /// All slots up to this index are either chosen or accepted under this ballot.
        matched: Index,
        /// The first and last index of each range of slots that was accepted beyond a gap.
        after_gap: Vec<(Index, Index)>,
    },
    /// The leader's heartbeat.
    Learn {
        /// The commit index. It applies only to slots that the receiver accepted under this ballot.
        commit: Index,
        /// The leader's latest read confirmation round.
        round: u64,
    },
    /// The response to a heartbeat.
    LearnResponse {
        /// All slots up to this index are either chosen or accepted under this ballot, but may not
        /// be synced yet.
        held: Index,
        /// The index up to which those slots are synced.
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
    /// Tells the transferee in a leadership transfer to prepare a new ballot immediately. It is
    /// sent once the transferee has accepted all of the leader's entries.
    TakeOver,
}

impl Message {
    /// See [`crate::message::ProtocolMessage::for_other_incarnation`].
    pub(crate) fn for_other_incarnation(self) -> Option<Self> {
        match self.content {
            Content::CanvassResponse { .. } | Content::Promise { .. } => None,
            _ => Some(Self { non_voting: self.non_voting || self.content.counts(), ..self }),
        }
    }

    /// Returns true if this message can carry log entries. See
    /// [`crate::message::ProtocolMessage::is_bulk`].
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        matches!(self.content, Content::Accept { .. } | Content::Promise { .. })
    }
}

impl Content {
    /// Returns true if the leader counts this message toward a quorum, in which case a non-voting
    /// sender must flag it.
    pub(crate) const fn counts(&self) -> bool {
        matches!(
            self,
            Self::Accepted { .. } | Self::LearnResponse { .. } | Self::ReadRequest { .. }
        )
    }
}

message_table! {
    "Paxos message type", ballot;
    1 => Canvass { commit: Counter }
    2 => CanvassResponse { granted }
    3 => Prepare { from: Counter, forced }
    4 => Promise { from: Counter, upto: Counter, last: Counter, commit: Counter, slots: Slots }
    5 => Nack {}
    6 => Accept { prev: Counter, commit: Counter; entries after prev }
    7 => Accepted { prev: Counter, matched: Counter, after_gap: List<(Counter, Counter), ACCEPTED_RANGES_MAX> }
    8 => Learn { commit: Counter, round: Counter }
    9 => LearnResponse { held: Counter, matched: Counter, round: Counter }
    10 => ReadRequest { ctx }
    11 => ReadResponse { ctx, index: Counter }
    12 => TakeOver {}
    13 => Commit { commit: Counter }
}

/// The wire format of the entries in a promise. There can be gaps between them, so each entry is
/// encoded with its index.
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
