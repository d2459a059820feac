//! Errors from creating a data directory from a backup.

use crate::bump::TargetTooLow;
use alloc::string::String;
use base::{ClusterId, GroupId, KeyspaceId};
use journal::disk::DiskError;
use journal::identity::IdentityError;
use journal::recover::RecoverError;
use metadata::bootstrap::BootstrapError;
use node::state::restore::StateRestoreError;

/// Why a backup cannot be imported into a new data directory.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ImportError {
    /// The initial cluster configuration is invalid.
    #[error("{0}")]
    Bootstrap(#[from] BootstrapError),
    /// The new cluster would have the same id as the one that the backup came from.
    #[error(
        "token and members are those of cluster {0}, which the snapshot was taken \
         from: its members and this one would take each other for their own; choose \
         another --initial-cluster-token"
    )]
    SameCluster(ClusterId),
    /// The revision cannot be raised as requested.
    #[error("{0}")]
    Bump(#[from] TargetTooLow),
    /// The data directory is not empty.
    #[error("the data directory is not empty")]
    NotEmpty,
    /// The state belongs to no known group.
    #[error("it is of keyspace {}, which a new cluster does not have", (.0).0)]
    Keyspace(KeyspaceId),
    /// The backup has other shards of a keyspace, but not this one.
    #[error("it lacks {0}, a shard of a keyspace that it has")]
    Missing(GroupId),
    /// The backup does not contain the requested keyspace.
    #[error("it has no keyspace {0:?}")]
    Nothing(String),
    /// The chunks do not form a valid state.
    #[error("its chunks make no state: {0}")]
    State(String),
    /// What was written cannot be read back.
    #[error("what was written cannot be read back: {0}")]
    ReadBack(String),
    /// The disk failed.
    #[error("{0}")]
    Disk(#[from] DiskError),
    /// The log could not be created.
    #[error("{0}")]
    Log(#[from] RecoverError),
    /// The identity could not be written.
    #[error("{0}")]
    Identity(#[from] IdentityError),
}

impl From<StateRestoreError> for ImportError {
    fn from(error: StateRestoreError) -> Self {
        Self::State(alloc::format!("{error}"))
    }
}
