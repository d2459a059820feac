//! Records how far ZooKeeper's files went at an import, so that a start can tell whether ZooKeeper has run since.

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

/// The content of [`IMPORTED_FILE`]. The default is that of a node that has imported nothing.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ImportRecord {
    /// Where the source ended.
    zxid: i64,
    /// The newest epoch in any of the directories.
    epoch: i64,
    tails: Vec<Tail>,
    /// Those of the import's `zoo.cfg`. A start with a `zoo.cfg` uses the ones in that.
    pub own: Option<Directories>,
    /// The source, unless it is `own`.
    pub other: Option<Directories>,
    /// A start has moved all files out of `own`. Release 0.1 neither writes nor reads this.
    #[serde(default)]
    pub is_vacated: bool,
}

impl ImportRecord {
    /// Call it before the source is read, so that what ZooKeeper writes meanwhile counts as newer.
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

    /// Reads that of a data directory, without its lock. `None` if it is missing or damaged.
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

    /// Writes it to the data directory.
    pub fn store(&self, disk: &mut dyn Disk, data_dir: &Path) -> Result<(), DirectoryError> {
        let content = serde_json::to_vec(self).map_err(|why| unfit(data_dir, why))?.into();
        let written = disk.sync(DiskOp::Replace { file: IMPORTED_FILE.into(), content });
        written.map_err(|why| unfit(data_dir, why))
    }

    /// Says in what way these files go further than the import, if they do.
    pub fn outdated_by(&self, files: &Directories) -> Result<Option<String>, DirectoryError> {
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
