//! Rebuilds a group's state from checkpoint chunks.

use crate::state::machine::GroupMachine;
use alloc::sync::Arc;
use any_model::{Restore, ServiceKind};
use base::codec::CodecError;
use base::{GroupId, Index, KeyspaceId};
use bytes::Bytes;
use core::fmt;
use metadata::state::Metadata;
use model::chunk::{SnapshotError, refuse_if};
use model::value::ValueChunk;

/// A state that is being rebuilt from chunks.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a node restores few states at a time")]
pub enum StateRestore {
    /// The metadata group.
    Metadata(Option<Metadata>),
    /// A shard.
    Service(Restore),
    /// A shard of a service that this build does not have. Every step fails.
    Unknown(u8),
}

/// Why chunks do not form a valid state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StateRestoreError {
    /// The metadata group's state cannot be decoded.
    Metadata(CodecError),
    /// A service's state cannot be decoded.
    Service(SnapshotError),
    /// This build does not have the service with this number.
    Unknown(u8),
    /// The state is at the wrong log index.
    Place {
        /// The index that the checkpoint names.
        expected: Index,
        /// The index that the state has applied.
        got: Index,
    },
}

impl fmt::Display for StateRestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Metadata(error) => write!(f, "the cluster metadata cannot be read: {error}"),
            Self::Service(error) => error.fmt(f),
            Self::Unknown(service) => write!(f, "a newer version wrote it (service {service})"),
            Self::Place { expected, got } => write!(f, "the state is of {got}, not of {expected}"),
        }
    }
}

impl StateRestore {
    /// Starts restoring the state of a group whose checkpoint names this service.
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

    /// Adds the next chunk of large values, which stay on disk. They are verified if its `content` is given.
    pub fn add_stored(
        &mut self,
        chunk: &Arc<ValueChunk>,
        content: Option<&[u8]>,
    ) -> Result<(), StateRestoreError> {
        match self {
            Self::Service(restore) => restore.add_stored(chunk, content),
            Self::Metadata(_) | Self::Unknown(_) => {
                refuse_if(true, "this group has no large values")
            }
        }
        .map_err(StateRestoreError::Service)
    }

    /// The state, which must have applied everything up to `expected` and no more.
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
