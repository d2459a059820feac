//! `export`: writes the files from which a ZooKeeper starts.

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
    // With a backup as the source, nothing else would notice that.
    if let Some(process) = config.as_ref().and_then(|it| data_dir::holder(&it.data_dir)) {
        return Err(Failure::error(format!(
            "the node still runs, as {process}\n  try: stop it, and export again"
        )));
    }
    let source = args.sources.first().or(config.as_ref().map(|it| &it.data_dir));
    let into = args.into.as_deref().map(data_dir).map(|it| [it.to_owned(), it.to_owned()]);
    let target = into.or_else(|| config.as_ref()?.zookeeper.directories.clone());
    let (Some(source), Some(target)) = (source, target) else {
        return Err(Failure::arguments("export needs SOURCE and --into, or --zookeeper-config"));
    };
    let others = args.sources.get(1..).unwrap_or_default();
    let keys = args.keys.load(&ProcessEnv).map_err(Failure::error)?;
    let Exported { file, znodes, hash, remarks } =
        export(source, others, keys.as_ref(), &target).map_err(failure)?;
    write(format!("Exported {znodes} znodes to {}, with the hash {hash:016x}\n", file.display()))?;
    remarks.iter().for_each(|remark| note!("{remark}"));
    note!(
        "Start an ensemble only when every zoo.cfg lists all its servers, and the export on each has printed this hash. One \
         member alone may lack acknowledged writes.\n  try: if the hashes differ, export one backup on all of them"
    );
    Ok(())
}

/// `import` takes a `version-2` for its `dataDir` too.
fn data_dir(path: &Path) -> &Path {
    path.parent().filter(|_| path.ends_with("version-2")).unwrap_or(path)
}
