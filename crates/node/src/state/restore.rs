//! Rebuilds a group's state from checkpoint chunks.

use crate::state::machine::GroupMachine;
use base::codec::CodecError;
use base::{GroupId, Index, KeyspaceId};
use bytes::Bytes;
use core::fmt;
use metadata::state::Metadata;
use service::state::{Restore, RestoreError};

/// A state that is being rebuilt from chunks.
#[derive(Debug)]
pub enum StateRestore {
    /// The metadata group.
    Metadata(Option<Metadata>),
    /// A shard.
    Service(KeyspaceId, Restore),
}

/// Why chunks do not form a valid state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StateRestoreError {
    /// The metadata group's state cannot be decoded.
    Metadata(CodecError),
    /// A service's state cannot be decoded.
    Service(RestoreError),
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
            Self::Place { expected, got } => write!(f, "the state is of {got}, not of {expected}"),
        }
    }
}

impl StateRestore {
    /// Starts restoring the state of a group.
    pub fn new(group: GroupId) -> Self {
        match group {
            GroupId::METADATA => Self::Metadata(None),
            GroupId(shard) => {
                let keyspace = KeyspaceId(shard);
                Self::Service(keyspace, Restore::new(keyspace))
            }
        }
    }

    /// Adds the next chunk, in canonical order.
    pub fn add(&mut self, chunk: &Bytes) -> Result<(), StateRestoreError> {
        match self {
            Self::Metadata(metadata) => {
                *metadata = Some(Metadata::decode(chunk).map_err(StateRestoreError::Metadata)?);
                Ok(())
            }
            Self::Service(keyspace, restore) => {
                restore.add(*keyspace, chunk).map_err(StateRestoreError::Service)
            }
        }
    }

    /// The state, which must have applied everything up to `expected` and no more.
    pub fn finish(self, expected: Index) -> Result<GroupMachine, StateRestoreError> {
        let machine = match self {
            Self::Metadata(metadata) => GroupMachine::Metadata(metadata.unwrap_or_default()),
            Self::Service(_, restore) => {
                GroupMachine::Service(restore.finish().map_err(StateRestoreError::Service)?)
            }
        };
        let got = machine.applied();
        if got == expected { Ok(machine) } else { Err(StateRestoreError::Place { expected, got }) }
    }
}
