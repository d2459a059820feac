//! Keeps the marker files used by release 0.1 in sync with the startup record, which that release
//! ignores.

use super::file::replace;
use base::Incarnation;
use node::lane::boot::{BOOTSTRAPPED_FILE, DIVERGED_FILE};
use startup::{StartRecord, StartState};
use std::path::Path;
use std::{fs, io};

/// Updates the record with any changes that release 0.1 or an operator has made to the marker files
/// since the record was written.
pub(super) fn read_markers(
    files: &Path,
    disk: Incarnation,
    record: Option<StartRecord>,
) -> Option<StartRecord> {
    let record = record.filter(|it| it.incarnation == Some(disk));
    let marker = fs::read_to_string(files.join(BOOTSTRAPPED_FILE));
    let state = match (marker, record.as_ref().map(|it| &it.state)) {
        (Ok(caller), _) if !caller.is_empty() => StartState::Disputed(caller),
        (Ok(_), None) => StartState::Bootstrapping,
        (Err(_), Some(StartState::Bootstrapped | StartState::Disputed(_))) => StartState::Member,
        _ => return record,
    };
    let mut record = record.unwrap_or_default();
    record.incarnation = Some(disk);
    record.state = state;
    Some(record)
}

/// Writes the marker files for a state. [`BOOTSTRAPPED_FILE`] is empty while an initial member is
/// checking for a pre-existing cluster. If a node from such a cluster connects, the file holds that
/// node's address.
pub(super) fn write_markers(files: &Path, state: &StartState) -> io::Result<()> {
    let marker = files.join(BOOTSTRAPPED_FILE);
    match state {
        StartState::Bootstrapping | StartState::Bootstrapped if !marker.exists() => {
            replace(files, BOOTSTRAPPED_FILE, &[])
        }
        StartState::Disputed(caller) => replace(files, BOOTSTRAPPED_FILE, caller.as_bytes()),
        StartState::Rejected(why) => {
            replace(files, DIVERGED_FILE, format!("its directory is a copy: {why}").as_bytes())
        }
        StartState::Member if marker.exists() => fs::remove_file(marker),
        _ => Ok(()),
    }
}
