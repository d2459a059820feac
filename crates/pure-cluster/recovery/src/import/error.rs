//! Errors from creating a data directory from a backup.

use alloc::string::String;
use base::{ClusterId, GroupId, KeyspaceId};
use core::fmt;
use journal::disk::DiskError;
use journal::identity::IdentityError;
use journal::recover::RecoverError;
use metadata::bootstrap::BootstrapError;
use node::state::restore::StateRestoreError;

/// Why a backup cannot be imported into a new data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ImportError {
    /// The initial cluster configuration is invalid.
    Bootstrap(BootstrapError),
    /// The new cluster would have the same id as the one that the backup came from.
    SameCluster(ClusterId),
    /// The data directory is not empty.
    NotEmpty,
    /// The state belongs to no known group.
    Keyspace(KeyspaceId),
    /// The backup has other shards of a keyspace, but not this one.
    Missing(GroupId),
    /// The backup does not contain the requested keyspace.
    Nothing(String),
    /// The chunks do not form a valid state.
    State(String),
    /// What was written cannot be read back.
    ReadBack(String),
    /// The disk failed.
    Disk(DiskError),
    /// The log could not be created.
    Log(RecoverError),
    /// The identity could not be written.
    Identity(IdentityError),
}

impl fmt::Display for ImportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bootstrap(error) => error.fmt(f),
            Self::SameCluster(cluster) => write!(
                f,
                "token and members are those of cluster {cluster}, which the snapshot was taken \
                 from: its members and this one would take each other for their own; choose \
                 another --initial-cluster-token"
            ),
            Self::NotEmpty => write!(f, "the data directory is not empty"),
            Self::Keyspace(keyspace) => {
                write!(f, "it is of keyspace {}, which a new cluster does not have", keyspace.0)
            }
            Self::Missing(group) => {
                write!(f, "it lacks {group}, a shard of a keyspace that it has")
            }
            Self::Nothing(keyspace) => write!(f, "it has no keyspace {keyspace:?}"),
            Self::State(why) => write!(f, "its chunks make no state: {why}"),
            Self::ReadBack(why) => write!(f, "what was written cannot be read back: {why}"),
            Self::Disk(error) => error.fmt(f),
            Self::Log(error) => error.fmt(f),
            Self::Identity(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for ImportError {}

impl From<DiskError> for ImportError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl From<StateRestoreError> for ImportError {
    fn from(error: StateRestoreError) -> Self {
        Self::State(alloc::format!("{error}"))
    }
}

impl From<RecoverError> for ImportError {
    fn from(error: RecoverError) -> Self {
        Self::Log(error)
    }
}

impl From<IdentityError> for ImportError {
    fn from(error: IdentityError) -> Self {
        Self::Identity(error)
    }
}

impl From<BootstrapError> for ImportError {
    fn from(error: BootstrapError) -> Self {
        Self::Bootstrap(error)
    }
}
