//! Keeps a node and the ZooKeeper whose place it takes from serving a tree that the other has outdated.
//!
//! The import records how far ZooKeeper's files go, and each start refuses files that go further. In the other
//! direction, a start leaves a fence among the files of its `zoo.cfg`, which `export` or an operator removes.

use super::reading::{BackupFault, unfit};
use super::zookeeper_directories::{Directories, Tail};
use crate::config::{ServerConfig, has_node};
use crate::error::ServerError;
use journal::disk::{Disk, DiskOp};
use node::lane::boot::IMPORTED_FILE;
use serde::{Deserialize, Serialize};

const RECORD_BYTES_MAX: u64 = 64 << 10;

/// The content of [`IMPORTED_FILE`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ImportRecord {
    /// Where the source ended.
    zxid: i64,
    /// The newest epoch in any of the directories.
    epoch: i64,
    tails: Vec<Tail>,
    /// Those of the import's `zoo.cfg`. A start with a `zoo.cfg` uses the ones in that.
    own: Option<Directories>,
    /// The source, unless it is `own`.
    other: Option<Directories>,
}

impl ImportRecord {
    /// Call it before the source is read, so that what ZooKeeper writes meanwhile counts as newer.
    pub(super) fn of(source: &Directories, config: &ServerConfig) -> Result<Self, BackupFault> {
        let own = config.zookeeper.directories.as_ref().map(Directories::below);
        let other = Some(source.clone()).filter(|it| Some(it) != own.as_ref());
        let at = source.position(&[])?;
        let mut record =
            Self { zxid: at.covered, epoch: at.epoch, tails: Vec::from_iter(at.tail), own, other };
        if let Some(own) = record.own.as_ref().filter(|_| record.other.is_some()) {
            own.refuse_running()?;
            let own_at = own.position(&record.tails)?;
            if own_at.zxid > record.zxid {
                let why = format!(
                    "it ends at zxid {:#x}, but this member's own files go on to {:#x}\n  try: import those on every \
                     member; or, to give up their transactions, move {} away",
                    record.zxid,
                    own_at.zxid,
                    own.names()
                );
                return Err(unfit(&source.snapshots, why));
            }
            record.epoch = record.epoch.max(own_at.epoch);
            record.tails.extend(own_at.tail);
        }
        Ok(record)
    }

    /// Writes it to the new data directory.
    pub(super) fn store(
        &self,
        disk: &mut dyn Disk,
        config: &ServerConfig,
    ) -> Result<(), BackupFault> {
        let content = serde_json::to_vec(self).map_err(|why| unfit(&config.data_dir, why))?.into();
        let written = disk.sync(DiskOp::Replace { file: IMPORTED_FILE.into(), content });
        written.map_err(|why| unfit(&config.data_dir, why))
    }

    /// Says in what way these files go further than the import, if they do.
    fn outdated_by(&self, files: &Directories) -> Result<Option<String>, BackupFault> {
        let at = files.position(&self.tails)?;
        Ok(if at.zxid > self.zxid {
            Some(format!(
                "its files go to zxid {:#x}, and the import ended at {:#x}",
                at.zxid, self.zxid
            ))
        } else if at.epoch > self.epoch {
            Some(format!(
                "its files are of epoch {}, and the import was of epoch {}",
                at.epoch, self.epoch
            ))
        } else {
            None
        })
    }
}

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
            Err(why @ BackupFault::File { .. }) if Some(files) != own.as_ref() => {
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
) -> Result<(), BackupFault> {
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
