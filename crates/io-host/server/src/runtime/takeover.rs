//! Keeps a node and the ZooKeeper whose place it takes from serving a tree that the other has outdated.
//!
//! The import records how far ZooKeeper's files go, and each start refuses files that go further. In the other
//! direction, a start leaves a fence among the files of its `zoo.cfg`, which `export` or an operator removes.

use crate::error::ServerError;
use config::ServerConfig;
use data_dir::zookeeper::Directories;
use data_dir::{DirectoryError, ImportRecord, has_node, unfit};
use journal::disk::Disk;
use node::lane::boot::IMPORTED_FILE;

const RECORD_BYTES_MAX: u64 = 64 << 10;

/// Refuses a start while ZooKeeper runs or may hold newer data. Otherwise keeps ZooKeeper from starting.
///
/// The node must have its ports already: they show a ZooKeeper that has no log open, which must not be fenced.
pub(crate) fn take_over(disk: &mut dyn Disk, config: &ServerConfig) -> Result<(), ServerError> {
    let content = disk.read(IMPORTED_FILE, RECORD_BYTES_MAX).map_err(ServerError::Disk)?;
    // Without a record that can be read, only files behind a fence are accepted.
    let record: Option<ImportRecord> = serde_json::from_slice(&content).ok();
    let own = config.zookeeper.directories.as_ref().map(Directories::below);
    let recorded_own = record.as_ref().and_then(|it| it.own.as_ref());
    let other = record.as_ref().and_then(|it| it.other.as_ref());
    for files in own.as_ref().or(recorded_own).into_iter().chain(other) {
        match check(files, record.as_ref(), config) {
            // The import may have run as another user.
            Err(why @ DirectoryError::File { .. }) if Some(files) != own.as_ref() => {
                tracing::warn!(%why, "cannot tell whether ZooKeeper has run since the import");
            }
            outcome => outcome.map_err(|why| ServerError::ZooKeeper(why.to_string()))?,
        }
    }
    if let Some(own) = own.filter(|it| it.has_data().unwrap_or(true))
        && let Err(why) = own.fence()
    {
        tracing::warn!(%why, "cannot keep ZooKeeper from starting on its old files, which lack this node's writes");
    }
    Ok(())
}

fn check(
    files: &Directories,
    record: Option<&ImportRecord>,
    config: &ServerConfig,
) -> Result<(), DirectoryError> {
    files.refuse_running()?;
    let why = match record {
        Some(record) => record.outdated_by(files)?.map(|how| {
            format!("ZooKeeper has run, or got an export, since the import: {how}. This node's tree may be outdated")
        }),
        // Such a node serves only what it has got from the founders, which have checked their own files.
        None if !has_node(&config.data_dir) && config.server_file.as_ref().is_some_and(|it| !it.is_founder()) => None,
        None if config.former_member().is_some() => None,
        None => (files.has_data()? && !files.is_fenced()).then(|| {
            "it holds ZooKeeper's data, which this node has not imported and which may be newer than its own".into()
        }),
    };
    let Some(why) = why else { return Ok(()) };
    let advice = format!(
        "{why}\n  try: to go on with ZooKeeper's tree, move {} away on every member, and import again\n  \
         or, to give up ZooKeeper's tree and keep this node's: move {} away",
        config.data_dir.display(),
        files.names()
    );
    Err(unfit(&files.snapshots, advice))
}
