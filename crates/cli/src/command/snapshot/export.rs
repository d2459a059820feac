//! Implements `snapshot export`, which writes data files that ZooKeeper can start from.

use super::fault::failure;
use crate::args::{ExportArgs, RestoreArgs};
use crate::failure::Failure;
use crate::output::{note, write};
use crate::server as node;
use flags::env::ProcessEnv;
use offline::zookeeper_export::{Exported, export};
use std::path::Path;

pub(in crate::command) fn run(args: &ExportArgs) -> Result<(), Failure> {
    let of_file = |file: &String| {
        let args = RestoreArgs { zookeeper_config: Some(file.clone()), ..RestoreArgs::default() };
        node::restored(&args, None)
    };
    let config = args.zookeeper_config.as_ref().map(of_file).transpose()?;
    // Check explicitly for a running member. If the source is a backup, nothing else would detect
    // it.
    if let Some(process) = config.as_ref().and_then(|it| data_dir::holder(&it.data_dir)) {
        return Err(Failure::error(format!(
            "the member is still running as {process}\n  try: stop it, then export again"
        )));
    }
    let source = args.sources.first().or(config.as_ref().map(|it| &it.data_dir));
    let into = args.into.as_deref().map(data_dir).map(|it| [it.to_owned(), it.to_owned()]);
    let target = into.or_else(|| config.as_ref()?.zookeeper.directories.clone());
    let (Some(source), Some(target)) = (source, target) else {
        return Err(Failure::arguments(
            "export requires either SOURCE and --into, or --zookeeper-config",
        ));
    };
    let others = args.sources.get(1..).unwrap_or_default();
    let keys = args.keys.load(&ProcessEnv).map_err(Failure::error)?;
    let Exported { file, znodes, hash, remarks } =
        export(source, others, keys.as_ref(), args.allow_plaintext, &target).map_err(failure)?;
    write(format!("Exported {znodes} znodes to {} (hash {hash:016x})\n", file.display()))?;
    remarks.iter().for_each(|remark| note!("{remark}"));
    note!(
        "Before starting the ensemble, make sure that every zoo.cfg lists all servers and that \
         the export printed this hash on each of them. A single member may be missing \
         acknowledged writes.\n  \
         try: if the hashes differ, export the same backup on every server"
    );
    Ok(())
}

/// Returns the `dataDir` for a path. Like `import`, also accepts its `version-2` subdirectory.
fn data_dir(path: &Path) -> &Path {
    path.parent().filter(|_| path.ends_with("version-2")).unwrap_or(path)
}
