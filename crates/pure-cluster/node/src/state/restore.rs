//! Rebuilds a group's state from checkpoint chunks.

use crate::state::machine::GroupMachine;
use alloc::sync::Arc;
use any_model::{Restore, ServiceKind};
use base::codec::CodecError;
use base::{GroupId, Index, KeyspaceId};
use bytes::Bytes;
use core::fmt;
use metadata::state::Metadata;
use model::chunk::{SnapshotError, reject_if};
use model::value::ValueChunk;

/// A state that is being rebuilt from chunks.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "only a few exist at a time")]
pub enum StateRestore {
    /// The metadata group.
    Metadata(Option<Metadata>),
    /// A shard.
    Service(Restore),
    /// A shard whose service this build does not support. Every operation fails.
    Unknown(u8),
}

/// The reason why a state could not be restored from chunks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StateRestoreError {
    /// The metadata group's state cannot be decoded.
    Metadata(CodecError),
    /// A shard's state cannot be decoded.
    Service(SnapshotError),
    /// This build does not support the service with this number.
    Unknown(u8),
    /// The restored state is not at the expected log index.
    Place {
        /// The index recorded in the checkpoint.
        expected: Index,
        /// The applied index of the restored state.
        got: Index,
    },
}

impl fmt::Display for StateRestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Metadata(error) => write!(f, "failed to decode the cluster metadata: {error}"),
            Self::Service(error) => error.fmt(f),
            Self::Unknown(service) => {
                write!(f, "written by a newer version (unknown data model {service})")
            }
            Self::Place { expected, got } => {
                write!(f, "expected a state at index {}, but found index {}", expected.0, got.0)
            }
        }
    }
}

impl StateRestore {
    /// Starts restoring a group's state. `service` is the service number recorded in the
    /// checkpoint.
    #[must_use]
    pub fn new(group: GroupId, service: u8) -> Self {
        match (group, ServiceKind::from_u8(service)) {
            (GroupId::METADATA, _) => Self::Metadata(None),
            (GroupId(shard), Some(service)) => {
                Self::Service(Restore::new(service, KeyspaceId(shard)))
            }
            (_, None) => Self::Unknown(service),
        }
    }

    /// Adds the next chunk, in canonical order.
    pub fn add(&mut self, chunk: &Bytes) -> Result<(), StateRestoreError> {
        match self {
            Self::Metadata(metadata) => {
                *metadata = Some(Metadata::decode(chunk).map_err(StateRestoreError::Metadata)?);
                Ok(())
            }
            Self::Unknown(service) => Err(StateRestoreError::Unknown(*service)),
            Self::Service(restore) => restore.add(chunk).map_err(StateRestoreError::Service),
        }
    }

    /// Registers the next chunk of large values, which remain on disk. The values are verified if
    /// `content` is provided.
    pub fn add_stored(
        &mut self,
        chunk: &Arc<ValueChunk>,
        content: Option<&[u8]>,
    ) -> Result<(), StateRestoreError> {
        match self {
            Self::Service(restore) => restore.add_stored(chunk, content),
            Self::Metadata(_) | Self::Unknown(_) => {
                reject_if(true, "unexpected large values in this group")
            }
        }
        .map_err(StateRestoreError::Service)
    }

    /// Returns the restored state. Fails unless its applied index is exactly `expected`.
    pub fn finish(self, expected: Index) -> Result<GroupMachine, StateRestoreError> {
        let machine = match self {
            Self::Metadata(metadata) => GroupMachine::Metadata(metadata.unwrap_or_default()),
            Self::Unknown(service) => return Err(StateRestoreError::Unknown(service)),
            Self::Service(restore) => {
                GroupMachine::Service(restore.finish().map_err(StateRestoreError::Service)?.into())
            }
        };
        let got = machine.applied();
        if got == expected { Ok(machine) } else { Err(StateRestoreError::Place { expected, got }) }
    }
}
