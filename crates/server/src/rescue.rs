//! Inspects the data directories of a cluster that has lost its majority and builds a new cluster from them. Needs no
//! running server.

use crate::backup::{conflicting_path, rename_into_place};
use crate::clock;
use crate::directory::staging_path;
use crate::disk::RealDisk;
use crate::error::ServerError;
use node::bootstrap::MemberSpec;
use node::rescue::{self, RescueOptions};
pub use node::rescue::{Chosen, CopySummary, RescueError, Rescued, Survivor};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Why an inspection or rescue failed. Existing data is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RescueFault {
    /// There is no such directory.
    #[error("{} is not there", .0.display())]
    Missing(PathBuf),
    /// A directory cannot be opened, perhaps because its node runs.
    #[error("{0}")]
    Server(ServerError),
    /// A directory is unusable.
    #[error("{}: {why}", path.display())]
    Unfit {
        /// The path.
        path: PathBuf,
        /// The cause.
        why: RescueError,
    },
    /// The directories cannot be combined into a new cluster.
    #[error("{0}")]
    Rescue(RescueError),
    /// The new directory is there already.
    #[error("{} is there already: name a new data directory", .0.display())]
    Exists(PathBuf),
    /// The new directory cannot be created.
    #[error("the data directory {}: {why}", path.display())]
    Directory {
        /// The path.
        path: PathBuf,
        /// The OS error.
        why: io::Error,
    },
}

/// Inspects these data directories. Their nodes must be stopped.
pub fn look(directories: &[PathBuf]) -> Result<Vec<Survivor>, RescueFault> {
    let look = |path: &PathBuf| {
        if !path.is_dir() {
            return Err(RescueFault::Missing(path.clone()));
        }
        let mut disk = RealDisk::open(path).map_err(RescueFault::Server)?;
        let looked = rescue::look(&mut disk, base::limits::SEGMENT_BYTES);
        looked.map_err(|why| RescueFault::Unfit { path: path.clone(), why })
    };
    directories.iter().map(look).collect()
}

/// Selects the best surviving copy of each keyspace and shard.
pub fn choose(survivors: &[Survivor]) -> Result<Vec<Chosen>, RescueFault> {
    rescue::choose(survivors).map_err(RescueFault::Rescue)
}

/// Creates the data directory of a new single-member cluster from the best copies, with revisions raised by `raise`.
/// The directory is renamed into place once everything is durable.
pub fn make(
    survivors: &[Survivor],
    into: &Path,
    member: (String, Vec<String>),
    raise: u64,
) -> Result<Rescued, RescueFault> {
    let part = staging_path(into);
    if let Some(there) = conflicting_path(into, &part) {
        return Err(RescueFault::Exists(there));
    }
    let (name, peer_urls) = member;
    let options = RescueOptions {
        member: MemberSpec { name, peer_urls },
        raise,
        segment_bytes: base::limits::SEGMENT_BYTES,
        seed: clock::random(),
    };
    let fill = || {
        let mut disk = RealDisk::open(&part).map_err(RescueFault::Server)?;
        rescue::make(&mut disk, survivors, &options).map_err(RescueFault::Rescue)
    };
    let made = fill().and_then(|rescued| {
        rename_into_place(&part, into)
            .map(|()| rescued)
            .map_err(|why| RescueFault::Directory { path: into.into(), why })
    });
    if made.is_err() {
        // Best-effort cleanup; the original error is returned.
        let _ = fs::remove_dir_all(&part);
    }
    made
}
