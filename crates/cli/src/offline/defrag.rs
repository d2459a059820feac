//! Implements `etcdutl defrag`, which only checks a stopped node's data directory. Defragmentation
//! requires a running node.

use crate::failure::Failure;
use crate::output::note;
use data_dir::RealDisk;
use data_dir::name_in;
use std::path::Path;

/// Fails in the same cases as etcdutl, because scripts interpret success to mean that the directory
/// exists and is not in use.
pub(crate) fn run(data_dir: &Path) -> Result<(), Failure> {
    let failed = |why: String| {
        Failure::error(format!("Failed to defragment etcd data[{}] ({why})", data_dir.display()))
    };
    data_dir.read_dir().map_err(|why| failed(why.to_string()))?;
    // Check this first, because opening any other directory would create files in it.
    name_in(data_dir).ok_or_else(|| failed("not a Trimaran data directory".to_owned()))?;
    RealDisk::open(data_dir).map_err(|why| failed(why.to_string()))?;
    note!("A stopped member cannot be defragmented. Start it, then run `trimaran ctl defrag`.");
    Ok(())
}
