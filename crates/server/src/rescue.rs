//! Looks at the data directories of a cluster that has lost its majority, and makes a new one of
//! them. No server has to run for that.

use crate::backup::{give_name, in_the_way};
use crate::clock;
use crate::directory::beside;
use crate::disk::RealDisk;
use crate::error::ServerError;
use node::bootstrap::MemberSpec;
use node::rescue::{self, RescueOptions};
pub use node::rescue::{Chosen, CopySummary, RescueError, Rescued, Survivor};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Why nothing can be said, or was made. What is there stays as it is.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RescueFault {
    /// There is no such directory.
    #[error("{} is not there", .0.display())]
    Missing(PathBuf),
    /// A directory cannot be opened, perhaps because its node runs.
    #[error("{0}")]
    Server(ServerError),
    /// A directory is of no use.
    #[error("{}: {why}", path.display())]
    Unfit {
        /// Which one.
        path: PathBuf,
        /// What is wrong.
        why: RescueError,
    },
    /// Together they are of no use.
    #[error("{0}")]
    Rescue(RescueError),
    /// The new directory is there already.
    #[error("{} is there already: name a new data directory", .0.display())]
    Exists(PathBuf),
    /// The system does not let it be made.
    #[error("the data directory {}: {why}", path.display())]
    Directory {
        /// Which one.
        path: PathBuf,
        /// The system's reason.
        why: io::Error,
    },
}

/// What these data directories hold, whose nodes must not run.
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

/// Of each keyspace and shard the best that they hold.
pub fn choose(survivors: &[Survivor]) -> Result<Vec<Chosen>, RescueFault> {
    rescue::choose(survivors).map_err(RescueFault::Rescue)
}

/// Makes the data directory of a new cluster of one member, which goes on with that, at revisions
/// that are higher by `raise`. It gets its name when all is on disk.
pub fn make(
    survivors: &[Survivor],
    into: &Path,
    member: (String, Vec<String>),
    raise: u64,
) -> Result<Rescued, RescueFault> {
    let part = beside(into);
    if let Some(there) = in_the_way(into, &part) {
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
        give_name(&part, into)
            .map(|()| rescued)
            .map_err(|why| RescueFault::Directory { path: into.into(), why })
    });
    if made.is_err() {
        // It was made here; what is wrong was said.
        let _ = fs::remove_dir_all(&part);
    }
    made
}
