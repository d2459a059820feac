//! Inspects the data directories of a cluster that has lost its majority, and builds a new cluster
//! from them. Does not require a running server.

use crate::reading::random;
use base::cipher::MasterKeys;
use data_dir::{DirectoryError, NewDirectory, RealDisk};
pub use metadata::bootstrap::MemberSpec;
use recovery::rescue;
use recovery::rescue::RescueOptions;
pub use recovery::rescue::{
    Chosen, CopySummary, LostValues, RescueError, RescuePlan, Rescued, Survivor,
};
use std::path::{Path, PathBuf};

/// An error from inspecting or recovering data directories. Existing data is never modified.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RescueFault {
    /// The directory does not exist.
    #[error("{} does not exist", .0.display())]
    Missing(PathBuf),
    /// The directory has never been used by a node.
    #[error("{} is not a Trimaran data directory (member/snap/db/node.id is missing)\n  \
         try: if this is a ZooKeeper dataDir or a Consul data_dir, use its `trimaran` \
         subdirectory", .0.display())]
    NoNode(PathBuf),
    /// A directory could not be read, possibly because its node is still running.
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    /// The old and the new data cannot be swapped in this directory.
    #[error("nothing was changed: cannot recover {} in place: {why}\n  \
         try: use --into NEW-DIR instead of --in-place", path.display())]
    NotInPlace {
        /// The data directory.
        path: PathBuf,
        /// The obstacle.
        why: std::io::Error,
    },
    /// The directories cannot be combined into a new cluster.
    #[error("{0}")]
    Rescue(RescueError),
}

/// Inspects the given data directories, whose nodes must be stopped. Each directory may be
/// unencrypted or encrypted with any of the master keys.
pub fn look(
    directories: &[PathBuf],
    master_keys: Option<&MasterKeys>,
) -> Result<Vec<Survivor>, RescueFault> {
    let look = |path: &PathBuf| {
        if !path.is_dir() {
            return Err(RescueFault::Missing(path.clone()));
        }
        data_dir::check(path)?;
        // Check this first, since opening the directory would create subdirectories in it.
        if !data_dir::has_node(path) {
            return Err(RescueFault::NoNode(path.clone()));
        }
        let disk = RealDisk::open(path)?;
        let looked = rescue::look(Box::new(disk), master_keys, base::limits::SEGMENT_BYTES);
        Ok(looked.map_err(|why| data_dir::unfit(path, why))?)
    };
    directories.iter().map(look).collect()
}

/// Plans a recovery, reporting what it would keep and lose for each keyspace and shard.
pub fn choose(survivors: &[Survivor]) -> Result<RescuePlan, RescueFault> {
    rescue::choose(survivors).map_err(RescueFault::Rescue)
}

/// Checks that [`exchange`] will work for a data directory and one of its subdirectories.
pub fn check_exchange(path: &Path) -> Result<(), RescueFault> {
    data_dir::check_exchange(path).map_err(|why| RescueFault::NotInPlace { path: path.into(), why })
}

/// Atomically swaps the node data in two data directories, which must be on the same file system.
pub fn exchange(one: &Path, other: &Path) -> Result<(), RescueFault> {
    let fault = |why| RescueFault::Directory(DirectoryError::Io { path: one.into(), why });
    data_dir::exchange(one, other).map_err(fault)
}

/// Creates the data directory for a new single-member cluster from the best surviving replicas,
/// increasing revisions by `bump`. A node cannot start in the directory until everything is
/// durable.
pub fn make(
    survivors: &[Survivor],
    into: &Path,
    member: MemberSpec,
    bump: crate::RevisionBump,
    drops_lost_values: bool,
    master_keys: Option<MasterKeys>,
) -> Result<Rescued, RescueFault> {
    let directory = NewDirectory::begin(into)?;
    let options = RescueOptions {
        member,
        bump,
        drops_lost_values,
        segment_bytes: base::limits::SEGMENT_BYTES,
        seed: random(),
        master_keys,
    };
    let rescued = rescue::make(&mut RealDisk::of_new(&directory), survivors, &options);
    let rescued = rescued.map_err(RescueFault::Rescue)?;
    directory.finish().map(|()| rescued).map_err(RescueFault::Directory)
}
