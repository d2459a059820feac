//! Errors from creating a data directory from a backup.

use crate::bump::TargetTooLow;
use alloc::string::String;
use base::{ClusterId, GroupId, KeyspaceId};
use journal::disk::DiskError;
use journal::identity::IdentityError;
use journal::recover::RecoverError;
use metadata::bootstrap::BootstrapError;
use node::state::restore::StateRestoreError;

/// An error importing a backup into a new data directory.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ImportError {
    /// The initial cluster configuration is invalid.
    #[error("{0}")]
    Bootstrap(#[from] BootstrapError),
    /// The new cluster would have the same ID as the cluster that the backup came from.
    #[error(
        "the new cluster would have the same ID as cluster {0}, which the snapshot was taken \
         from, so the members of the two clusters could not be told apart; choose a different \
         --initial-cluster-token"
    )]
    SameCluster(ClusterId),
    /// The revision cannot be raised as requested.
    #[error("{0}")]
    Bump(#[from] TargetTooLow),
    /// The data directory is not empty.
    #[error("the data directory is not empty")]
    NotEmpty,
    /// The state does not belong to any known group.
    #[error("the snapshot belongs to keyspace {}, which does not exist in a new cluster", (.0).0)]
    Keyspace(KeyspaceId),
    /// The backup contains some shards of a keyspace, but is missing this one.
    #[error("the snapshot contains only part of a keyspace: shard {0} is missing")]
    Missing(GroupId),
    /// The backup does not contain the requested keyspace.
    #[error("the snapshot has no keyspace {0:?}")]
    Nothing(String),
    /// The chunks do not form a valid state.
    #[error("the snapshot does not contain a valid state: {0}")]
    State(String),
    /// The new data directory failed verification when it was read back.
    #[error("failed to verify the new data directory: {0}")]
    ReadBack(String),
    /// A disk operation failed.
    #[error("{0}")]
    Disk(#[from] DiskError),
    /// The log could not be created.
    #[error("{0}")]
    Log(#[from] RecoverError),
    /// The identity file could not be written.
    #[error("{0}")]
    Identity(#[from] IdentityError),
}

impl From<StateRestoreError> for ImportError {
    fn from(error: StateRestoreError) -> Self {
        Self::State(alloc::format!("{error}"))
    }
}
