//! Inspects the data directories of a cluster that has lost its majority and builds a new cluster from them. Needs no
//! running server.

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

/// Why an inspection or rescue failed. Existing data is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RescueFault {
    /// There is no such directory.
    #[error("{} does not exist", .0.display())]
    Missing(PathBuf),
    /// No node has run in this directory.
    #[error("{} is not the data directory of a node: it has no member/snap/db/node.id\n  try: for a zoo.cfg's dataDir or a Consul data_dir, its folder `trimaran`", .0.display())]
    NoNode(PathBuf),
    /// A directory cannot be read, perhaps because its node runs.
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    /// The directories cannot be combined into a new cluster.
    #[error("{0}")]
    Rescue(RescueError),
}

/// Inspects these data directories. Their nodes must be stopped. Each may be under another one of the keys, or plain.
pub fn look(
    directories: &[PathBuf],
    master_keys: Option<&MasterKeys>,
) -> Result<Vec<Survivor>, RescueFault> {
    let look = |path: &PathBuf| {
        if !path.is_dir() {
            return Err(RescueFault::Missing(path.clone()));
        }
        data_dir::check(path)?;
        // Opening it would create folders.
        if !data_dir::has_node(path) {
            return Err(RescueFault::NoNode(path.clone()));
        }
        let disk = RealDisk::open(path)?;
        let looked = rescue::look(Box::new(disk), master_keys, base::limits::SEGMENT_BYTES);
        Ok(looked.map_err(|why| data_dir::unfit(path, why))?)
    };
    directories.iter().map(look).collect()
}

/// Reports what a recovery would keep and lose of each keyspace and shard.
pub fn choose(survivors: &[Survivor]) -> Result<RescuePlan, RescueFault> {
    rescue::choose(survivors).map_err(RescueFault::Rescue)
}

/// Exchanges the nodes of two data directories on one file system, atomically.
pub fn exchange(one: &Path, other: &Path) -> Result<(), RescueFault> {
    let fault = |why| RescueFault::Directory(DirectoryError::Io { path: one.into(), why });
    data_dir::exchange(one, other).map_err(fault)
}

/// Creates the data directory of a new single-member cluster from the best copies, with revisions raised by `bump`.
/// No node starts in the directory before everything is durable.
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
