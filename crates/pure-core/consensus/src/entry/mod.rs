//! Defines log entries and log positions.
//!
//! `encode` writes them into messages. This folder uses no other.

pub(crate) mod encode;

use alloc::string::String;
use base::{Ballot, Index};
use bytes::Bytes;
use core::fmt;

/// The type of an entry. The discriminant is its encoding on disk and on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[repr(u8)]
pub enum EntryKind {
    /// A command of a client, for the state machine.
    Command = 1,
    /// A new leader's first entry: it carries the leader's clock, a body that names its process, and no command.
    Open = 2,
    /// The group's membership from this entry on.
    Members = 3,
    /// Fills a hole that a new leader found, so that later entries can be chosen (Multi-Paxos).
    NoOp = 4,
}

impl EntryKind {
    /// The kind with this number, if there is one.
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

/// The memory overhead of an entry: the struct, as much again for spare vector capacity, and the overhead of the
/// allocator and the shared body.
pub const ENTRY_COST: usize = 2 * size_of::<Entry>() + 48;

/// One entry of a group's log. Cloning shares the body.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Entry {
    /// Its position.
    pub index: Index,
    /// The ballot under which it was first proposed (Raft: term and leader). Ballot and index identify the entry,
    /// because a ballot's owner proposes one entry per index.
    pub ballot: Ballot,
    /// The entry type.
    pub kind: EntryKind,
    /// The leader's clock when it was proposed, in milliseconds of log time:
    /// never goes back along the log.
    pub log_time: u64,
    /// The command, encoded once at the node that took the request.
    pub body: Bytes,
}

impl Entry {
    /// Its approximate size in memory.
    #[must_use]
    pub const fn cost(&self) -> usize {
        ENTRY_COST + self.body.len()
    }

    /// Its log position, given the ballot of the previous position. A no-op starts no leadership, so its position
    /// keeps the previous ballot.
    #[must_use]
    pub fn place(&self, before: Ballot) -> Place {
        let ballot = if self.kind == EntryKind::NoOp { before } else { self.ballot };
        Place { ballot, index: self.index }
    }
}

/// A log position. Ordered as elections compare logs (Raft, 5.4.1): by ballot, then by index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Place {
    /// The ballot of the nearest entry at or below the index that is not a no-op: the newest leadership that got this
    /// far.
    pub ballot: Ballot,
    /// Its index; 0 is the place before the first entry.
    pub index: Index,
}

/// Index and ballot: `i3=b2.1`.
impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ballot {
            Ballot::ZERO => f.write_str("start"),
            ballot => write!(f, "{}={ballot}", self.index),
        }
    }
}

/// Index, ballot and content: `i3=b2.1 "x"`. A long command is cut off.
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
