//! Records the position of ZooKeeper's files at import time, so that startup can detect whether
//! ZooKeeper has run since.

use crate::error::{DirectoryError, fault, unfit};
use crate::layout::files_in;
use crate::zookeeper::{Directories, Tail};
use journal::disk::{Disk, DiskOp};
use node::lane::boot::IMPORTED_FILE;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::Read;
use std::path::Path;

const RECORD_BYTES_MAX: u64 = 64 << 10;

/// The contents of [`IMPORTED_FILE`]. The default value represents a node that has not imported
/// anything.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ImportRecord {
    /// The last zxid in the imported files.
    zxid: i64,
    /// The highest epoch in any of the directories.
    epoch: i64,
    tails: Vec<Tail>,
    /// The directories in the `zoo.cfg` used for the import. If the node is started with a
    /// `zoo.cfg`, the directories in that file are used instead.
    pub own: Option<Directories>,
    /// The directories that were imported, if they differ from `own`.
    pub other: Option<Directories>,
    /// True once the node has moved all files out of `own` at startup. Release 0.1 does not read or
    /// write this field.
    #[serde(default)]
    pub is_vacated: bool,
}

impl ImportRecord {
    /// Creates the record for an import. Must be called before reading the source, so that anything
    /// ZooKeeper writes during the import is detected as newer.
    pub fn of(source: &Directories, own: Option<Directories>) -> Result<Self, DirectoryError> {
        let other = Some(source.clone()).filter(|it| Some(it) != own.as_ref());
        let at = source.position(&[])?;
        let mut record = Self {
            zxid: at.covered,
            epoch: at.epoch,
            tails: Vec::from_iter(at.tail),
            own,
            other,
            is_vacated: false,
        };
        if let Some(own) = record.own.as_ref().filter(|_| record.other.is_some()) {
            own.reject_running()?;
            let own_at = own.position(&record.tails)?;
            if own_at.zxid > record.zxid {
                let why = format!(
                    "these files end at zxid {:#x}, but this member's own files continue to \
                     {:#x}\n  \
                     try: import the newer files on every member, or move {} elsewhere to \
                     discard their transactions",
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

    /// Reads the record from a data directory without locking it. Returns `None` if the record is
    /// missing or damaged.
    pub fn load(data_dir: &Path) -> Result<Option<Self>, DirectoryError> {
        let path = files_in(data_dir).join(IMPORTED_FILE);
        if !path.exists() {
            return Ok(None);
        }
        let file = File::open(&path).map_err(fault(&path))?;
        let mut content = Vec::new();
        file.take(RECORD_BYTES_MAX).read_to_end(&mut content).map_err(fault(&path))?;
        Ok(serde_json::from_slice(&content).ok())
    }

    /// Writes the record to the data directory.
    pub fn store(&self, disk: &mut dyn Disk, data_dir: &Path) -> Result<(), DirectoryError> {
        let content = serde_json::to_vec(self).map_err(|why| unfit(data_dir, why))?.into();
        let written = disk.sync(DiskOp::Replace { file: IMPORTED_FILE.into(), content });
        written.map_err(|why| unfit(data_dir, why))
    }

    /// Describes how the given files are newer than the import, or returns `None` if they are not.
    pub fn outdated_by(&self, files: &Directories) -> Result<Option<String>, DirectoryError> {
        let at = files.position(&self.tails)?;
        Ok(if at.zxid > self.zxid {
            Some(format!(
                "its files end at zxid {:#x}, but the import ended at {:#x}",
                at.zxid, self.zxid
            ))
        } else if at.epoch > self.epoch {
            Some(format!(
                "its files are from epoch {}, but the import was from epoch {}",
                at.epoch, self.epoch
            ))
        } else {
            None
        })
    }
}
