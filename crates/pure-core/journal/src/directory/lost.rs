//! Quarantines a log that lost durable records: its files are renamed but not modified, and the lane starts a new log
//! without votes or entries.
//!
//! Such a log may have lost votes and acknowledged entries, so the node must not vote until its peers have repaired it.
//! The new log looks healthy, so a marker file remembers the loss across restarts.
//!
//! The marker file is written first and removed last. Segments are renamed oldest first, then the floor file and the
//! durable position. After a crash at any point the remaining log lacks its start, so it is still corrupt and is
//! quarantined again.

use crate::disk::{Disk, DiskError, DiskOp};
use crate::format::segment;
use crate::format::{QUARANTINE_PREFIX, log_start};
use crate::wal::durable_position;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

/// The marker file that exists from the loss of durable records until the node is repaired.
pub const MARK_FILE: &str = "node.healing";

/// The marker file of a node that has stopped because a quorum contradicts its committed entries. Only an operator
/// removes it.
pub const DIVERGED_FILE: &str = "node.diverged";

/// An upper bound on the length of the description in the marker file.
const MARK_BYTES_MAX: u64 = 4096;

/// Returns the description of the loss if the node awaits repair. The existence of the marker file decides that,
/// whatever its content.
pub fn marked(disk: &mut dyn Disk) -> Result<Option<String>, DiskError> {
    read_marker(disk, MARK_FILE)
}

/// Returns why the node has stopped, if [`DIVERGED_FILE`] exists.
pub fn diverged(disk: &mut dyn Disk) -> Result<Option<String>, DiskError> {
    read_marker(disk, DIVERGED_FILE)
}

/// The operation that writes a marker file with its description.
#[must_use]
pub fn write_marker(file: &str, why: &str) -> DiskOp {
    DiskOp::Replace { file: file.into(), content: Bytes::copy_from_slice(why.as_bytes()) }
}

fn read_marker(disk: &mut dyn Disk, file: &str) -> Result<Option<String>, DiskError> {
    if !disk.list()?.iter().any(|(name, _)| name == file) {
        return Ok(None);
    }
    let text = disk.read(file, MARK_BYTES_MAX)?;
    Ok(Some(String::from_utf8_lossy(&text).into_owned()))
}

/// Writes the marker file and quarantines the lane's log files. An earlier marker and earlier quarantined files are
/// kept.
///
/// A log that is damaged again during its repair may have the only copy of some entries too. Its segments get the numbers
/// after those that are already quarantined, because their own may be taken. Readers find the real number in the head.
pub fn quarantine(disk: &mut dyn Disk, lane: u16, why: &str) -> Result<(), DiskError> {
    if !base::mutant!(DataLossNotMarked, marked(disk)?.is_some(), true) {
        disk.sync(write_marker(MARK_FILE, why))?;
    }
    let files = disk.list()?;
    let mut segments: Vec<(u64, &String)> = files
        .iter()
        .filter_map(|(name, _)| Some((segment::number_of(lane, name)?, name)))
        .collect();
    segments.sort_unstable();
    let quarantined = files.iter().filter_map(|(name, _)| name.strip_prefix(QUARANTINE_PREFIX));
    let mut highest =
        quarantined.filter_map(|name| segment::number_of(lane, name)).max().unwrap_or(0);
    for (number, from) in segments {
        highest = number.max(highest.saturating_add(1));
        let to = format!("{QUARANTINE_PREFIX}{}", segment::file_name(lane, highest));
        disk.sync(DiskOp::Rename { from: from.clone(), to })?;
    }
    let others = [log_start::file_name(lane), durable_position::file_name(lane)];
    for from in others.into_iter().filter(|other| files.iter().any(|(name, _)| name == other)) {
        let to = format!("{QUARANTINE_PREFIX}{from}");
        let taken = files.iter().any(|(name, _)| *name == to);
        disk.sync(if taken { DiskOp::remove(from) } else { DiskOp::Rename { from, to } })?;
    }
    Ok(())
}

/// Whether this is a file of some lane's log.
pub(crate) fn is_log(name: &str) -> bool {
    let lane = name.strip_prefix("wal-").and_then(|rest| rest.split(['-', '.']).next());
    lane.and_then(|lane| lane.parse().ok()).is_some_and(|lane| {
        segment::number_of(lane, name).is_some()
            || name == log_start::file_name(lane)
            || name == durable_position::file_name(lane)
    })
}

/// Whether [`quarantine`] gives files this name.
pub(crate) fn is_quarantined(name: &str) -> bool {
    name.strip_prefix(QUARANTINE_PREFIX).is_some_and(is_log)
}

/// Returns the operations, in order, that remove the quarantined files and the marker after repair.
#[must_use]
pub fn forget(files: &[(String, u64)]) -> Vec<DiskOp> {
    let quarantined = files.iter().map(|(name, _)| name).filter(|name| is_quarantined(name));
    let mark = String::from(MARK_FILE);
    quarantined.chain([&mark]).map(DiskOp::remove).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryDisk;

    fn disk(names: &[&str]) -> MemoryDisk {
        let mut disk = MemoryDisk::new();
        for name in names {
            let content = Bytes::copy_from_slice(name.as_bytes());
            disk.sync(DiskOp::Replace { file: (*name).into(), content }).unwrap();
        }
        disk
    }

    fn names(disk: &mut MemoryDisk) -> Vec<String> {
        disk.list().unwrap().into_iter().map(|(name, _)| name).collect()
    }

    #[test]
    fn quarantined_logs_are_kept_until_they_are_explicitly_removed() {
        let first = segment::file_name(0, 1);
        let mut disk = disk(&[&first, "wal-0.floor", "node.id"]);
        quarantine(&mut disk, 0, "a bit").unwrap();
        let quarantined = format!("lost-{first}");
        let held = [quarantined.as_str(), "lost-wal-0.floor", MARK_FILE, "node.id"];
        assert_eq!(names(&mut disk), held);
        let content = Bytes::from_static(b"begun since");
        disk.sync(DiskOp::Replace { file: first.clone(), content }).unwrap();
        quarantine(&mut disk, 0, "more").unwrap();
        assert_eq!(marked(&mut disk).unwrap().as_deref(), Some("a bit"));
        let second = format!("lost-{}", segment::file_name(0, 2));
        assert_eq!(names(&mut disk).len(), held.len() + 1);
        assert_eq!(disk.read(&second, 100).unwrap(), b"begun since"[..]);
        assert_eq!(disk.read(&quarantined, 100).unwrap(), first.as_bytes());
        let ops = forget(&disk.list().unwrap());
        assert!(matches!(ops.last(), Some(DiskOp::Remove { files }) if files == &[MARK_FILE]));
        ops.into_iter().for_each(|op| disk.sync(op).unwrap());
        assert_eq!(names(&mut disk), ["node.id"]);
    }
}
