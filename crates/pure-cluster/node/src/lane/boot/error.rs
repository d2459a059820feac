//! Errors that prevent a node from starting.

use crate::disk::restore::RestoreError;
use crate::disk::stable::EntryFault;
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

/// Why a node does not start. Nothing was changed, except that a torn end of
/// the log may have been cut.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BootError {
    /// The initial cluster configuration is invalid.
    Bootstrap(BootstrapError),
    /// The identity of the data directory cannot be read.
    Identity(IdentityError),
    /// Its keys cannot be used.
    Keys(KeysError),
    /// The log cannot be used.
    Recover(RecoverError),
    /// The disk failed while a checkpoint was read.
    Disk(DiskError),
    /// The checkpoints cannot be used.
    Checkpoint(CheckpointError),
    /// A checkpoint is intact, and this build cannot decode it. The text names the file and the field.
    NewerCheckpoint(String),
    /// This build does not support the cluster version of the data directory.
    Version(Unsupported),
    /// The data directory was made for another protocol.
    Protocol {
        /// The name of the protocol that it was made for, or its number if this
        /// version does not know it.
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
    /// A group's log holds what this version cannot read.
    Log {
        /// The group.
        group: GroupId,
        /// The index of the affected entry.
        index: Index,
        /// What is wrong.
        why: EntryFault,
        /// Checkpoints that cannot be read.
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
    /// Whether startup failed because the disk is full. Nothing is lost, and the node starts once there is space.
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

    /// What is lost, if durable data is lost and not merely inaccessible. It lacks the advice, which applies only to a node
    /// without peers.
    pub(super) fn loss(&self) -> Option<String> {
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
        let advice = "; nothing is lost: free some disk space and start again";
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
                "a checkpoint is intact, but this release of Trimaran cannot read it ({why}); nothing was \
                 changed\n  try: the release that the other members run"
            ),
            Self::Protocol { is, given: Some(given) } => write!(
                f,
                "the data directory was made for {is}, this node was started for {}; leave \
                 --protocol out or say --protocol {is}: a cluster cannot change its protocol yet",
                given.name()
            ),
            Self::Protocol { is, given: None } => write!(
                f,
                "the data directory was made for a protocol that this version does not know \
                 ({is}); start a newer version"
            ),
            Self::Open { group, error } => write!(f, "the log of {group}: {error}"),
            Self::Log { group, index, why, damaged } => {
                let advice =
                    if damaged.is_empty() { "" } else { "; restore these files or a backup" };
                write!(f, "{}{advice}", why.describe(*group, *index, damaged))
            }
        }
    }
}

impl core::error::Error for BootError {}
