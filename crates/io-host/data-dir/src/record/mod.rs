//! Reads and writes the record of a start, and sets the data of a removed member aside.
//!
//! One rename moves the folder `member`. So after any crash the server has either its member or a former one, and never takes
//! itself for a founder. Only the last former member is kept.

mod file;
mod v1;

use super::layout::{self, MEMBER, RECORD, files_in};
use crate::error::DirectoryError;
use node::lane::boot::{IDENTITY_FILE, origin_in};
use startup::{FoundDirectory, StartRecord};
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Reads a data directory, or the `former` member that was set aside there.
///
/// # Errors
/// It has a node whose identity cannot be read.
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

/// Replaces the record atomically and durably.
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

/// Moves the member of a stopped node to `directory`. The files of its agent stay.
pub fn set_aside(data_dir: &Path, directory: &Path) -> io::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fs::rename(data_dir.join(MEMBER), directory)?;
    File::open(directory.join(".."))?.sync_all()
}
