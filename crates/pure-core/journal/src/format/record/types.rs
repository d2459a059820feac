//! The types that describe a record: its kind, its link to the previous record, and its owner.

use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::{Codec, Fixed, Writer};
use base::{Ballot, ClusterId, Era, GroupId, Incarnation, Index, Lsn, NodeId};
use bytes::Bytes;

/// The kind of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordKind {
    /// One entry of a group's log.
    Entry {
        /// Its position in the group's log.
        index: Index,
        /// The ballot under which it was proposed.
        ballot: Ballot,
        /// The entry kind, as numbered by the protocol.
        entry_kind: u8,
        /// The leader's clock when it was proposed.
        log_time: u64,
        /// The entries in this log are known to be committed up to `index - distance`; 0 means unknown.
        distance: u32,
        /// Entries of this group with an older LSN, at this index or above, are invalid.
        cut: bool,
    },
    /// A replica's vote or promise. It supersedes earlier ones.
    Vote {
        /// The ballot that the promise is about.
        ballot: Ballot,
    },
    /// A watermark record: it carries only the `durable` of its header. Written by the log itself.
    Watermark,
    /// A watermark record that also carries a group's commit index. Written by the log itself if no entry carries
    /// that index in time.
    Committed {
        /// The last index that is known to be committed.
        index: Index,
    },
    /// The group's log begins after this position, and a checkpoint covers the rest. Invalidates the group's earlier
    /// entries up to this index, or all of them unless `keep` is set.
    Restore {
        /// The last index that the checkpoint holds.
        index: Index,
        /// The ballot of the entry there.
        ballot: Ballot,
        /// Whether earlier entries above this index stay valid.
        keep: bool,
    },
    /// Truncation: invalidates the group's earlier entries at this index and above, without replacing them.
    Cut {
        /// The first index that is invalid.
        index: Index,
    },
    /// One entry of a log that is filled in any order. It replaces only the earlier entry at this index.
    Slot {
        /// Its position in the group's log.
        index: Index,
        /// The ballot under which it was accepted.
        accepted: Ballot,
        /// The entry kind, as numbered by the protocol.
        entry_kind: u8,
        /// The leader's clock when it was first proposed.
        log_time: u64,
        /// The entries in this log are known to be committed up to `index - distance`; 0 means unknown.
        distance: u32,
        /// It was first proposed under another ballot: the body begins with that
        /// (see [`crate::format::slot`]).
        inherited: bool,
    },
    /// Accepts a range of earlier [`RecordKind::Slot`] entries again under a new ballot.
    Again {
        /// The first index.
        first: Index,
        /// The last index.
        last: Index,
        /// The ballot under which they are accepted now.
        accepted: Ballot,
        /// Entries are known to be committed up to `last - distance`; 0 means unknown.
        distance: u32,
    },
}

/// One log record of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The group.
    pub group: GroupId,
    /// The incarnation of the replica that writes.
    pub incarnation: Incarnation,
    /// The era that is in force.
    pub era: Era,
    /// The kind, with its header fields.
    pub kind: RecordKind,
    /// The payload, opaque to the log.
    pub body: Bytes,
}

impl RecordKind {
    /// Whether this is a watermark record. No group requested it, so losing it loses no data.
    pub(crate) const fn is_watermark(self) -> bool {
        matches!(self, Self::Watermark | Self::Committed { .. })
    }

    /// The commit index that the record carries, or zero.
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
    /// One more than the LSN of the previous record.
    pub lsn: Lsn,
    /// Everything up to here was known durable when this was written.
    ///
    /// I31: `durable < lsn`.
    pub durable: Lsn,
    /// [`hash64`] of the header of the record before, which holds the checksum
    /// of its body: the chain covers every byte. 0 before the first record.
    pub prev_hash: u64,
}

/// The owner of a log, recorded in every segment head.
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
    /// The first field in which `other` differs: its name, this value, and the other value.
    pub(crate) fn differs(&self, other: &Self) -> Option<(&'static str, u64, u64)> {
        let fields = [
            ("cluster id", self.cluster.0, other.cluster.0),
            ("node id", self.node.0, other.node.0),
            ("incarnation", self.incarnation.0, other.incarnation.0),
        ];
        fields.into_iter().find(|(_, here, there)| here != there)
    }
}

/// The seed of a segment's header checksums. It makes a header valid only in its own segment, lane, node and
/// incarnation. The incarnation is random and never revealed to clients, so they cannot store a value that looks like
/// a record of the segment that contains it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Seal {
    pub(super) generation: u64,
    pub(super) seed: u32,
}

impl Seal {
    /// The seal of generation `generation` of a lane.
    #[must_use]
    pub fn new(owner: &Owner, lane: u16, generation: u64) -> Self {
        let mut bytes = Vec::with_capacity(34);
        owner.put(&mut bytes);
        bytes.put_u16(lane);
        bytes.put_u64(generation);
        Self { generation, seed: hash64(&bytes) as u32 }
    }

    /// The generation it stands for.
    #[must_use]
    pub const fn generation(&self) -> u64 {
        self.generation
    }
}
