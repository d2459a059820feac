//! `etcdutl defrag`: checks a stopped node's data directory, and changes nothing. Only a running node moves values.

use crate::failure::Failure;
use crate::output::note;
use data_dir::RealDisk;
use data_dir::name_in;
use std::path::Path;

/// Fails where etcdutl does: scripts take its success to mean that the directory exists and is not in use.
pub(crate) fn run(data_dir: &Path) -> Result<(), Failure> {
    let failed = |why: String| {
        Failure::error(format!("Failed to defragment etcd data[{}] ({why})", data_dir.display()))
    };
    data_dir.read_dir().map_err(|why| failed(why.to_string()))?;
    // Opening would create files in any other directory.
    name_in(data_dir).ok_or_else(|| failed("it is not a data directory of Trimaran".to_owned()))?;
    RealDisk::open(data_dir).map_err(|why| failed(why.to_string()))?;
    note!(
        "Nothing to defragment while the node is stopped: run `trimaran ctl defrag` after its start."
    );
    Ok(())
}
