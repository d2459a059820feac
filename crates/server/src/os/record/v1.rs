//! Keeps the marker files that release 0.1 reads in agreement with the record, which it ignores.

use super::file::replace;
use base::Incarnation;
use node::lane::boot::{BOOTSTRAPPED_FILE, DIVERGED_FILE};
use startup::{Record, Standing};
use std::path::Path;
use std::{fs, io};

/// Applies what release 0.1, or an operator, has done to the markers since the record was written.
pub(super) fn read_markers(
    files: &Path,
    disk: Incarnation,
    record: Option<Record>,
) -> Option<Record> {
    let record = record.filter(|it| it.incarnation == Some(disk));
    let marker = fs::read_to_string(files.join(BOOTSTRAPPED_FILE));
    let standing = match (marker, record.as_ref().map(|it| &it.standing)) {
        (Ok(caller), _) if !caller.is_empty() => Standing::Disputed(caller),
        (Ok(_), None) => Standing::Founding,
        (Err(_), Some(Standing::Founded | Standing::Disputed(_))) => Standing::Member,
        _ => return record,
    };
    let mut record = record.unwrap_or_default();
    record.incarnation = Some(disk);
    record.standing = standing;
    Some(record)
}

/// [`BOOTSTRAPPED_FILE`] is empty while a founder watches for an earlier cluster, and then has the address of a caller.
pub(super) fn write_markers(files: &Path, standing: &Standing) -> io::Result<()> {
    let marker = files.join(BOOTSTRAPPED_FILE);
    match standing {
        Standing::Founding | Standing::Founded if !marker.exists() => {
            replace(files, BOOTSTRAPPED_FILE, &[])
        }
        Standing::Disputed(caller) => replace(files, BOOTSTRAPPED_FILE, caller.as_bytes()),
        Standing::Refused(why) => {
            replace(files, DIVERGED_FILE, format!("its directory is a copy: {why}").as_bytes())
        }
        Standing::Member if marker.exists() => fs::remove_file(marker),
        _ => Ok(()),
    }
}
