//! The two slots in which a group stores its checkpoints.

use crate::format::keyring::DataKey;
use crate::format::record::Owner;
use base::{GroupId, Index};

/// The files of one checkpoint. Its manifest and all its chunks are under one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotFiles {
    /// The owner of the directory.
    pub owner: Owner,
    /// The group.
    pub group: GroupId,
    /// Its slot.
    pub slot: Slot,
    /// Its key.
    pub key: DataKey,
    /// What the manifest records: the index of the last checkpoint that the replica has installed from a peer, which may
    /// be this one, or zero. `None` if it records nothing, as at cluster version 1.
    pub installed: Option<Index>,
}

/// The location of a checkpoint. The two retained checkpoints use different slots and share no file, so one bad
/// sector cannot destroy both.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(missing_docs, reason = "the slots differ only in their names")]
pub enum Slot {
    A,
    B,
}

impl Slot {
    /// Every slot that a group can have a checkpoint in.
    pub const ALL: [Self; 2] = [Self::A, Self::B];

    /// The other slot.
    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::A => Self::B,
            Self::B => Self::A,
        }
    }

    /// The slot's letter in file names.
    pub(super) const fn letter(self) -> char {
        match self {
            Self::A => 'a',
            Self::B => 'b',
        }
    }
}
