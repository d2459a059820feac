//! The types that describe a record: its kind, its link to the previous record, and its owner.

use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::{Codec, Fixed, Writer};
use base::{Ballot, ClusterId, Era, GroupId, Incarnation, Index, Lsn, NodeId};
use bytes::Bytes;

/// The type of a record, along with the header fields that are specific to that type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordKind {
    /// An entry in a log that is written in order (Raft and Zab).
    Entry {
        /// The entry's index in the group's log.
        index: Index,
        /// The ballot under which the entry was proposed.
        ballot: Ballot,
        /// The entry kind, as numbered by the protocol.
        entry_kind: u8,
        /// The leader's clock when the entry was proposed.
        log_time: u64,
        /// The entries in this log are known to be committed up to `index - distance`; 0 means
        /// unknown.
        distance: u32,
        /// If true, the group's previously written entries at this index and above are truncated.
        cut: bool,
    },
    /// A replica's vote or promise. It supersedes earlier ones.
    Vote {
        /// The ballot that the replica voted for or promised.
        ballot: Ballot,
    },
    /// A record without a payload, which only serves to put the current durable LSN on disk. The
    /// log writes one automatically when it becomes idle.
    Watermark,
    /// A watermark record that also stores a group's commit index. The log writes one automatically
    /// if the group does not append an entry soon after its commit index advances.
    Committed {
        /// The last index that is known to be committed.
        index: Index,
    },
    /// Records that the group's log now starts after `index`, because a checkpoint covers
    /// everything up to there. It invalidates all of the group's previously written entries or, if
    /// `keep` is set, only those up to `index`.
    Restore {
        /// The last index that the checkpoint covers.
        index: Index,
        /// The ballot of the entry at `index`.
        ballot: Ballot,
        /// If true, previously written entries above `index` remain valid.
        keep: bool,
    },
    /// Truncates the group's log without appending a new entry.
    Cut {
        /// The first index to remove.
        index: Index,
    },
    /// An entry in a log that can be written in any order (Multi-Paxos). It replaces the previous
    /// entry at the same index, and leaves higher indexes alone.
    Slot {
        /// The entry's index in the group's log.
        index: Index,
        /// The ballot under which this replica accepted the value.
        accepted: Ballot,
        /// The entry kind, as numbered by the protocol.
        entry_kind: u8,
        /// The leader's clock when the value was first proposed.
        log_time: u64,
        /// The entries in this log are known to be committed up to `index - distance`; 0 means
        /// unknown.
        distance: u32,
        /// True if the value was first proposed under a different ballot. The body then starts with
        /// that ballot; see [`crate::slot`].
        inherited: bool,
    },
    /// Accepts a range of existing [`RecordKind::Slot`] entries again under a new ballot.
    Again {
        /// The first index of the range.
        first: Index,
        /// The last index of the range, inclusive.
        last: Index,
        /// The new ballot under which the entries are accepted.
        accepted: Ballot,
        /// Entries are known to be committed up to `last - distance`; 0 means unknown.
        distance: u32,
    },
}

/// A record in the write-ahead log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The group that the record belongs to.
    pub group: GroupId,
    /// The incarnation of the replica that wrote the record.
    pub incarnation: Incarnation,
    /// The group's era at the time the record was written.
    pub era: Era,
    /// The type of the record and its type-specific fields.
    pub kind: RecordKind,
    /// The payload, opaque to the log.
    pub body: Bytes,
}

impl RecordKind {
    /// Returns true for watermark records. The log writes these on its own, so losing one does not
    /// lose any group's data.
    pub(crate) const fn is_watermark(self) -> bool {
        matches!(self, Self::Watermark | Self::Committed { .. })
    }

    /// Returns the commit index stored in the record, or zero if there is none.
    pub(crate) fn committed(self) -> Index {
        let below = |index: Index, distance: u32| match distance {
            0 => Index::ZERO,
            _ => Index(index.0.saturating_sub(distance.into())),
        };
        match self {
            Self::Entry { index, distance, .. }
            | Self::Slot { index, distance, .. }
            | Self::Again { last: index, distance, .. } => below(index, distance),
            Self::Committed { index } => index,
            Self::Vote { .. } | Self::Watermark | Self::Restore { .. } | Self::Cut { .. } => {
                Index::ZERO
            }
        }
    }
}

impl Record {
    pub(crate) const fn watermark() -> Self {
        Self {
            group: GroupId(0),
            incarnation: Incarnation(0),
            era: Era(0),
            kind: RecordKind::Watermark,
            body: Bytes::new(),
        }
    }
}

/// A record's position in the hash chain of the lane's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordLink {
    /// The record's LSN, which is one higher than that of the previous record.
    pub lsn: Lsn,
    /// The highest LSN that was known to be durable when this record was written. Recovery uses it
    /// to distinguish damage from a torn write.
    ///
    /// Invariant I31: `durable < lsn`.
    pub durable: Lsn,
    /// The [`hash64`] of the previous record's header, or 0 for the first record. A header includes
    /// the checksum of its body, so the chain covers every byte of the log.
    pub prev_hash: u64,
}

/// The owner of a data directory. It is recorded in every segment header and manifest.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Owner {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The incarnation of the node's disk.
    pub incarnation: Incarnation,
}

base::record!(Owner { cluster: Fixed, node: Fixed, incarnation: Fixed });

impl Owner {
    /// Compares two owners and returns the first field that differs, as
    /// `(name, own value, other value)`.
    pub(crate) fn differs(&self, other: &Self) -> Option<(&'static str, u64, u64)> {
        let fields = [
            ("cluster id", self.cluster.0, other.cluster.0),
            ("node id", self.node.0, other.node.0),
            ("incarnation", self.incarnation.0, other.incarnation.0),
        ];
        fields.into_iter().find(|(_, here, there)| here != there)
    }
}

/// The seed for the header checksums in a segment. It makes a record valid only for one segment,
/// lane, node and incarnation.
///
/// The incarnation is random and is never revealed to clients. A client therefore cannot write a
/// value that recovery would mistake for a record while scanning the segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Seal {
    pub(super) generation: u64,
    pub(super) seed: u32,
}

impl Seal {
    /// Computes the seal for the segment with the given owner, lane and generation.
    #[must_use]
    pub fn new(owner: &Owner, lane: u16, generation: u64) -> Self {
        let mut bytes = Vec::with_capacity(34);
        owner.put(&mut bytes);
        bytes.put_u16(lane);
        bytes.put_u64(generation);
        Self { generation, seed: hash64(&bytes) as u32 }
    }

    /// Returns the generation of the segment.
    #[must_use]
    pub const fn generation(&self) -> u64 {
        self.generation
    }
}
