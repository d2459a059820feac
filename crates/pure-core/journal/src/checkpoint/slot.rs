//! The two slots in which a group stores its checkpoints.

use crate::format::keyring::DataKey;
use crate::format::record::Owner;
use base::{GroupId, Index};

/// Identifies the files of one checkpoint. The manifest and all chunks use the same data key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotFiles {
    /// The owner of the data directory.
    pub owner: Owner,
    /// The group whose state the checkpoint holds.
    pub group: GroupId,
    /// The slot that holds the checkpoint.
    pub slot: Slot,
    /// The data key that the files are encrypted with.
    pub key: DataKey,
    /// The index of the most recent checkpoint that this replica installed from a peer (possibly
    /// this checkpoint), or zero if it never installed any. It is stored in the manifest. `None` if
    /// the manifest does not record it, which is the case at cluster version 1.
    pub installed: Option<Index>,
}

/// One of the two locations for a group's checkpoints. The slots have no files in common, so a
/// single bad sector cannot destroy both checkpoints.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(missing_docs, reason = "the slots differ only in their names")]
pub enum Slot {
    A,
    B,
}

impl Slot {
    /// Both slots.
    pub const ALL: [Self; 2] = [Self::A, Self::B];

    /// Returns the other slot.
    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::A => Self::B,
            Self::B => Self::A,
        }
    }

    /// Returns the letter that stands for the slot in file names.
    pub(super) const fn letter(self) -> char {
        match self {
            Self::A => 'a',
            Self::B => 'b',
        }
    }
}
