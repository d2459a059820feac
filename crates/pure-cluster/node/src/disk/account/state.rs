//! Records whether the local disk is full, and why.

use alloc::collections::BTreeSet;
use base::GroupId;

/// Indicates whether the local disk is full. Heartbeats, `status`, write admission and the job
/// scheduler all use this one value.
///
/// The state is stored rather than derived from the free space, because the free space on a full
/// disk fluctuates: a failed checkpoint deletes its files, and the reserve is deleted and
/// recreated. The disk becomes full when the first [`FullCause`] is added, and stays full until the
/// last one is resolved.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum DiskState {
    #[default]
    HasSpace,
    /// The disk is full for these reasons. The set is never empty.
    Full(BTreeSet<FullCause>),
}

/// A reason why the disk is full. Each cause is only resolved by evidence that space is available.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum FullCause {
    /// The space for client writes is used up, or a write has failed. Resolved when a measurement
    /// shows that the reserve exists and that half as much space is free in addition.
    ClientShare,
    /// The next log segment could not be created. Resolved when the segment has been created.
    LogSegment,
    /// This group's checkpoint did not fit. Resolved when the group writes a checkpoint or no
    /// longer needs one.
    Checkpoint(GroupId),
}

impl FullCause {
    pub(crate) const fn is_checkpoint(self) -> bool {
        matches!(self, Self::Checkpoint(_))
    }
}

impl DiskState {
    pub(crate) const fn is_full(&self) -> bool {
        matches!(self, Self::Full(_))
    }

    /// Returns the unresolved causes. There are none unless the disk is full.
    pub(crate) fn causes(&self) -> impl Iterator<Item = FullCause> {
        let causes = match self {
            Self::HasSpace => None,
            Self::Full(causes) => Some(causes),
        };
        causes.into_iter().flatten().copied()
    }

    pub(crate) fn has(&self, cause: FullCause) -> bool {
        matches!(self, Self::Full(causes) if causes.contains(&cause))
    }

    /// Adds a cause and marks the disk as full.
    pub(crate) fn add(&mut self, cause: FullCause) {
        match self {
            Self::HasSpace => *self = Self::Full([cause].into()),
            Self::Full(causes) => _ = causes.insert(cause),
        }
    }

    /// Resolves the matching causes. The disk is no longer full once all causes are resolved.
    pub(crate) fn resolve(&mut self, matches: impl Fn(FullCause) -> bool) {
        if let Self::Full(causes) = self {
            causes.retain(|cause| !matches(*cause));
            if causes.is_empty() {
                *self = Self::HasSpace;
            }
        }
    }
}
