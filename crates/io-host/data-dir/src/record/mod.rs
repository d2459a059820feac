//! Reads and writes the startup record, and quarantines the data of a removed member.
//!
//! The `member` directory is moved with a single rename. After a crash, the server therefore finds
//! either its current member or a former one, and never mistakes itself for an initial member of a
//! new cluster. Only the most recent former member is kept.

mod file;
mod v1;

use super::layout::{self, MEMBER, RECORD, files_in};
use crate::error::DirectoryError;
use node::lane::boot::{IDENTITY_FILE, origin_in};
use startup::{FoundDirectory, StartRecord};
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Loads the identity and startup record from a data directory, or from the quarantined `former`
/// member if given.
///
/// # Errors
/// Returns an error if the directory contains a node whose identity cannot be read.
pub fn load(data_dir: &Path, former: Option<&Path>) -> Result<FoundDirectory, DirectoryError> {
    let files = former.map_or_else(|| files_in(data_dir), |it| it.join("snap/db"));
    let origin = match fs::read(files.join(IDENTITY_FILE)) {
        Ok(identity) => Some(origin_in(&identity.into()).map_err(DirectoryError::Identity)?),
        Err(why) if why.kind() == io::ErrorKind::NotFound && former.is_none() => None,
        Err(why) => {
            return Err(DirectoryError::Io { path: former.unwrap_or(data_dir).into(), why });
        }
    };
    let mut record = fs::read(files.join(RECORD)).ok().and_then(|it| StartRecord::decode(&it));
    if let Some(origin) = &origin {
        record = v1::read_markers(&files, origin.incarnation, record);
    }
    Ok(FoundDirectory { origin, record, is_former: former.is_some() })
}

/// Atomically and durably replaces the startup record.
pub fn store(data_dir: &Path, record: &StartRecord) -> io::Result<()> {
    let files = files_in(data_dir);
    if record.incarnation.is_none() {
        layout::create(&files)?;
        super::directory::sync_parents(data_dir)?;
    } else {
        v1::write_markers(&files, &record.state)?;
    }
    file::replace(&files, RECORD, &record.encode())
}

/// Quarantines a stopped node's `member` directory by moving it to `directory`. The agent's files
/// are left in place.
pub fn quarantine(data_dir: &Path, directory: &Path) -> io::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fs::rename(data_dir.join(MEMBER), directory)?;
    File::open(directory.join(".."))?.sync_all()
}
