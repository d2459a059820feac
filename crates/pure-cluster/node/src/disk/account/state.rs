//! The recorded state of the local disk: it has space, or it is full.

use alloc::collections::BTreeSet;
use base::GroupId;

/// Whether the local disk is full. Heartbeats, `status`, the admission of writes and the scheduler all read this one value.
///
/// The state is recorded instead of being computed from the free space, because the free space of a full disk fluctuates: a failed
/// checkpoint removes its files, and the reserve is removed and created again. The disk becomes full with the first
/// [`FullCause`], and has space again when the last one is resolved.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum DiskState {
    #[default]
    HasSpace,
    /// The set is never empty.
    Full(BTreeSet<FullCause>),
}

/// A reason why the disk is full. Each one is resolved only by evidence that there is space.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum FullCause {
    /// The space for client writes is used up, or a write has failed. Resolved by a measurement that shows the reserve and half
    /// as much free space.
    ClientShare,
    /// The next log segment could not be created. Resolved when it exists.
    LogSegment,
    /// A checkpoint of this group did not fit. Resolved when the group has a new one, or needs none.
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

    /// The unresolved causes; none if the disk has space.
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

    /// Records a cause, which makes the disk full.
    pub(crate) fn add(&mut self, cause: FullCause) {
        match self {
            Self::HasSpace => *self = Self::Full([cause].into()),
            Self::Full(causes) => _ = causes.insert(cause),
        }
    }

    /// Resolves the causes that match. The disk has space again if no other remains.
    pub(crate) fn resolve(&mut self, matches: impl Fn(FullCause) -> bool) {
        if let Self::Full(causes) = self {
            causes.retain(|cause| !matches(*cause));
            if causes.is_empty() {
                *self = Self::HasSpace;
            }
        }
    }
}
