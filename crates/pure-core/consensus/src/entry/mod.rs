//! Log entries and log positions.
//!
//! The `encode` submodule defines their wire format. This module does not depend on any other
//! module in the crate.

pub(crate) mod encode;

use alloc::string::String;
use base::limits::PROTOCOL_MESSAGE_BYTES_MAX;
use base::{Ballot, Index};
use bytes::Bytes;
use core::fmt;

/// The type of an entry. The discriminant is its encoding on disk and on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[repr(u8)]
pub enum EntryKind {
    /// A command for the state machine.
    Command = 1,
    /// The first entry that a new leader appends. It contains no command, only the leader's log
    /// time and a body that identifies the leader's process.
    Open = 2,
    /// A new membership, which applies from this entry onward.
    Members = 3,
    /// A filler for a slot that a new leader found empty, so that the entries after it can be
    /// applied (Multi-Paxos).
    NoOp = 4,
}

impl EntryKind {
    /// Returns the kind with this discriminant, or `None` if there is no such kind.
    #[must_use]
    pub const fn from_u8(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Command),
            2 => Some(Self::Open),
            3 => Some(Self::Members),
            4 => Some(Self::NoOp),
            _ => None,
        }
    }
}

/// The [accounted size](base::limits#accounted-sizes) of an [`Entry`] without its body, in bytes.
const STRUCT_COST: usize = 72;
base::assert_cost!(Entry, STRUCT_COST);

/// The estimated memory overhead of an entry, in bytes. It covers the struct itself, the same
/// amount again for spare vector capacity, and the bookkeeping of the allocator and the
/// reference-counted body.
pub const ENTRY_COST: usize = 2 * STRUCT_COST + 48;

/// Copies a body out of the network frame in which it arrived, unless it fills most of that frame.
///
/// A frame also carries the messages of other groups. If a quiet group kept a slice of it, each of
/// that group's entries could keep a whole frame in memory without being charged for it.
#[must_use]
pub fn detach(body: Bytes) -> Bytes {
    if body.len() < PROTOCOL_MESSAGE_BYTES_MAX / 2 { Bytes::copy_from_slice(&body) } else { body }
}

/// An entry in a group's log. Cloning is cheap because the body is reference-counted.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Entry {
    /// The entry's index in the log, starting at 1.
    pub index: Index,
    /// The ballot under which the entry was first proposed. In Raft, this is the term and its
    /// leader. A leader proposes at most one entry per index, so the ballot and the index uniquely
    /// identify the entry.
    pub ballot: Ballot,
    /// The entry type.
    pub kind: EntryKind,
    /// The leader's clock when it proposed the entry, in milliseconds. This *log time* never
    /// decreases from one entry to the next (I18), even if the nodes' clocks disagree.
    pub log_time: u64,
    /// The payload. A command is encoded once, by the node that received the request.
    pub body: Bytes,
}

impl Entry {
    /// Returns the approximate memory usage of the entry, in bytes.
    #[must_use]
    pub const fn cost(&self) -> usize {
        ENTRY_COST + self.body.len()
    }

    /// Returns the entry's log position, given the ballot of the preceding position. A no-op does
    /// not mark the start of a leadership, so its position keeps the preceding ballot.
    #[must_use]
    pub fn place(&self, before: Ballot) -> Place {
        let ballot = if self.kind == EntryKind::NoOp { before } else { self.ballot };
        Place { ballot, index: self.index }
    }
}

/// A position in the log, consisting of a ballot and an index.
///
/// Positions are ordered by ballot first and then by index, which is how elections decide which of
/// two logs is more up to date (Raft, 5.4.1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Place {
    /// The ballot of the entry at `index`. If that entry is a no-op, this is the ballot of the
    /// nearest earlier entry that is not.
    pub ballot: Ballot,
    /// The log index. Index 0 is the position before the first entry.
    pub index: Index,
}

/// Formats the position as `i3=b2.1`, meaning index 3 in round 2 of node 1.
impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ballot {
            Ballot::ZERO => f.write_str("start"),
            ballot => write!(f, "{}={ballot}", self.index),
        }
    }
}

/// Formats the entry as its position followed by its content, as in `i3=b2.1 "x"`. Long commands
/// are truncated.
impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = Place { ballot: self.ballot, index: self.index };
        let start = self.body.get(..16).unwrap_or(&self.body);
        match self.kind {
            EntryKind::Open => write!(f, "{at} open"),
            EntryKind::Members => write!(f, "{at} members"),
            EntryKind::NoOp => write!(f, "{at} no-op"),
            EntryKind::Command => write!(f, "{at} {:?}", String::from_utf8_lossy(start)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::NodeId;

    #[test]
    fn log_positions_are_ordered_by_ballot_then_by_index() {
        let place =
            |index, round| Place { ballot: Ballot::new(round, NodeId(1)), index: Index(index) };
        assert!(place(1, 3) > place(9, 2));
        assert!(place(4, 3) > place(3, 3));
    }
}
