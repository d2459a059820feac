//! What a record says, and whose it is.

use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::Writer;
use base::{Ballot, ClusterId, Era, GroupId, Incarnation, Index, Lsn, NodeId};
use bytes::Bytes;

/// What a record is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordKind {
    /// One entry of a group's log.
    Entry {
        /// Its position in the group's log.
        index: Index,
        /// Under which ballot it was proposed.
        ballot: Ballot,
        /// What the entry is for, in the protocol's own number.
        entry_kind: u8,
        /// The leader's clock when it was proposed.
        clock: u64,
        /// How far below this index everything is known to be committed, as it is
        /// written here; 0: nothing is said.
        distance: u32,
        /// Entries of this group with an older serial, at this index or above, are void.
        cut: bool,
    },
    /// What a replica promised. The newest counts.
    Vote {
        /// The ballot that the promise is about.
        ballot: Ballot,
    },
    /// Nothing but the `durable` of its header. Written by the log itself.
    Witness,
    /// A witness that also says of a group that everything up to this index is committed,
    /// as it is written here. Written by the log itself, if no entry says it in time.
    Committed {
        /// The last index that is known to be committed.
        index: Index,
    },
    /// The group's log begins behind this place: a checkpoint holds what is up to
    /// it. Entries of this group with an older serial are void as far as they
    /// stand at this index or below; without `keep`, all of them are.
    Restore {
        /// The last index that the checkpoint holds.
        index: Index,
        /// The ballot of the entry there.
        ballot: Ballot,
        /// Older entries behind this index stay.
        keep: bool,
    },
    /// Entries of this group with an older serial, at this index or above, are void,
    /// and nothing takes their place.
    Cut {
        /// The first index that is void.
        index: Index,
    },
    /// One entry of a log whose places are filled in any order: it takes the place
    /// of what was written at this index before, and voids nothing else.
    Slot {
        /// Its position in the group's log.
        index: Index,
        /// Under which ballot it was accepted.
        accepted: Ballot,
        /// What the entry is for, in the protocol's own number.
        entry_kind: u8,
        /// The leader's clock when it was proposed first.
        clock: u64,
        /// How far below this index everything is known to be chosen, with what is
        /// written here; 0: nothing is said.
        distance: u32,
        /// It was proposed first under another ballot: the body begins with that
        /// (see [`crate::slot`]).
        inherited: bool,
    },
    /// What was written at these places, in [`RecordKind::Slot`]s, is accepted once more.
    Again {
        /// The first of them.
        first: Index,
        /// The last.
        last: Index,
        /// Under which ballot they are accepted now.
        accepted: Ballot,
        /// How far below the last everything is known to be chosen; 0: nothing is said.
        distance: u32,
    },
}

/// What is written for a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The group.
    pub group: GroupId,
    /// The life of the replica that writes.
    pub incarnation: Incarnation,
    /// The era that is in force.
    pub era: Era,
    /// What it is for.
    pub kind: RecordKind,
    /// The group's own bytes.
    pub body: Bytes,
}

impl RecordKind {
    /// Whether nothing is lost with the record: no group asked for it.
    pub(crate) const fn is_witness(self) -> bool {
        matches!(self, Self::Witness | Self::Committed { .. })
    }

    /// Up to where the record says that everything is committed.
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
            Self::Vote { .. } | Self::Witness | Self::Restore { .. } | Self::Cut { .. } => {
                Index::ZERO
            }
        }
    }
}

impl Record {
    pub(crate) const fn witness() -> Self {
        Self {
            group: GroupId(0),
            incarnation: Incarnation(0),
            era: Era(0),
            kind: RecordKind::Witness,
            body: Bytes::new(),
        }
    }
}

/// How a record hangs in the lane's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Link {
    /// Its place: one more than the record before.
    pub lsn: Lsn,
    /// Everything up to here was known durable when this was written.
    ///
    /// I31: `durable < lsn`.
    pub durable: Lsn,
    /// [`hash64`] of the header of the record before, which holds the checksum
    /// of its body: the chain covers every byte. 0 before the first record.
    pub prev_hash: u64,
}

/// Who owns a log: the first thing that every segment says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Owner {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// The life of the node's disk.
    pub incarnation: Incarnation,
}

impl Owner {
    /// The first field in which `other` differs, what it is here, and what there.
    pub(crate) fn differs(&self, other: &Self) -> Option<(&'static str, u64, u64)> {
        let fields = [
            ("cluster id", self.cluster.0, other.cluster.0),
            ("node id", self.node.0, other.node.0),
            ("incarnation", self.incarnation.0, other.incarnation.0),
        ];
        fields.into_iter().find(|(_, here, there)| here != there)
    }
}

/// What the header checksums of one segment begin with, so that a header is
/// valid in its own segment, lane, node and life only. Clients are never told
/// the incarnation, which is random: they cannot store a value that looks like
/// a record of the segment it lies in.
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
        bytes.put_u64(owner.cluster.0);
        bytes.put_u64(owner.node.0);
        bytes.put_u64(owner.incarnation.0);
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
