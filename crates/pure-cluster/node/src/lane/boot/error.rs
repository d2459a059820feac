//! Defines the errors that prevent a node from starting.

use crate::disk::restore::RestoreError;
use crate::disk::stable::EntryFault;
use crate::state::describe_group;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Index};
use consensus::kind::ProtocolKind;
use consensus::protocol::OpenError;
use core::fmt::{self, Display as _};
use journal::checkpoint::CheckpointError;
use journal::disk::DiskError;
use journal::identity::IdentityError;
use journal::keys::KeysError;
use journal::recover::RecoverError;
use metadata::bootstrap::BootstrapError;
use metadata::version::Unsupported;

/// An error that prevents a node from starting. The data directory is unchanged, except that a torn
/// write at the end of the log may have been discarded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BootError {
    /// The initial cluster configuration is invalid.
    Bootstrap(BootstrapError),
    /// The identity file cannot be read.
    Identity(IdentityError),
    /// The encryption keys cannot be used.
    Keys(KeysError),
    /// The WAL cannot be recovered. If [`RecoverError::loss`] reports lost data, the node normally
    /// starts a log repair instead, unless it is the only voter of the metadata group.
    Recover(RecoverError),
    /// A disk operation failed.
    Disk(DiskError),
    /// The checkpoints cannot be used.
    Checkpoint(CheckpointError),
    /// A checkpoint is intact, but this build cannot decode it. The string names the file and the
    /// field.
    NewerCheckpoint(String),
    /// This build does not support the cluster version of the data directory.
    Version(Unsupported),
    /// The data directory was created for a different consensus protocol.
    Protocol {
        /// The name of the stored protocol, or its number if this release does not recognize it.
        is: String,
        /// The configured protocol, if any.
        given: Option<ProtocolKind>,
    },
    /// A group's protocol cannot resume from its log.
    Open {
        /// The group.
        group: GroupId,
        /// The protocol's error.
        error: OpenError,
    },
    /// A group's log has a gap, or contains an entry that this release cannot decode. A gap
    /// normally starts a log repair instead, unless the node is the only voter of the metadata
    /// group.
    Log {
        /// The group.
        group: GroupId,
        /// The index of the affected entry.
        index: Index,
        /// The problem with the entry.
        why: EntryFault,
        /// Descriptions of the group's damaged checkpoints.
        damaged: Vec<String>,
    },
}

impl From<RestoreError> for BootError {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Disk(error) => Self::Disk(error),
            RestoreError::Newer(why) => Self::NewerCheckpoint(why),
        }
    }
}

impl BootError {
    /// Returns true if startup failed because the disk is full. No data is lost, and the node can
    /// start once space is freed.
    #[must_use]
    pub const fn is_disk_full(&self) -> bool {
        match self {
            Self::Disk(error)
            | Self::Recover(RecoverError::Disk(error))
            | Self::Identity(IdentityError::Disk(error))
            | Self::Keys(KeysError::Disk(error))
            | Self::Checkpoint(CheckpointError::Disk(error)) => error.full,
            _ => false,
        }
    }

    /// Describes the damage if durable data was lost, and returns `None` if the data is merely
    /// inaccessible. Unlike the `Display` output, the description has no hint, because the hint
    /// only applies to a node without peers.
    #[must_use]
    pub fn loss(&self) -> Option<String> {
        match self {
            Self::Recover(error) => error.loss(),
            Self::Log { group, index, why: why @ EntryFault::Gap, damaged } => {
                Some(why.describe(*group, *index, damaged))
            }
            _ => None,
        }
    }
}

impl fmt::Display for BootError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_reason(f)?;
        let advice = "; no data was lost\n  try: free some disk space and restart";
        if self.is_disk_full() { f.write_str(advice) } else { Ok(()) }
    }
}

impl BootError {
    fn fmt_reason(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bootstrap(error) => error.fmt(f),
            Self::Identity(error) => error.fmt(f),
            Self::Keys(error) => error.fmt(f),
            Self::Recover(error) => error.fmt(f),
            Self::Disk(error) => error.fmt(f),
            Self::Checkpoint(error) => error.fmt(f),
            Self::Version(error) => error.fmt(f),
            Self::NewerCheckpoint(why) => write!(
                f,
                "a checkpoint is intact, but this release of Trimaran cannot read it ({why}); \
                 the data directory was not modified\n  \
                 try: install the release that the other members are running"
            ),
            Self::Protocol { is, given: Some(given) } => write!(
                f,
                "the data directory was created for {is}, but --protocol is set to {}; an \
                 existing cluster cannot change its protocol\n  \
                 try: omit --protocol, or use --protocol {is}",
                given.name()
            ),
            Self::Protocol { is, given: None } => write!(
                f,
                "the data directory uses an unknown consensus protocol ({is})\n  \
                 try: install a newer version of Trimaran"
            ),
            Self::Open { group, error } => {
                write!(f, "failed to open the log of {}: {error}", describe_group(*group))
            }
            Self::Log { group, index, why, damaged } => {
                let advice = if damaged.is_empty() {
                    ""
                } else {
                    "\n  try: restore these files, or restore from a backup"
                };
                write!(f, "{}{advice}", why.describe(*group, *index, damaged))
            }
        }
    }
}

impl core::error::Error for BootError {}
