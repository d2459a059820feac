//! Quarantines a damaged log, so that the node can be repaired from its peers.
//!
//! When [recovery](mod@crate::recover) finds that durable records are unreadable, the node may have
//! forgotten votes that it cast and entries that it acknowledged. It cannot tell which, because an
//! unreadable record reveals neither its group nor its kind. Voting with the remainder of the log
//! could elect two leaders in one term, or a leader that is missing committed entries. Consensus
//! does tolerate a replica that has stopped, so the node acts like one, as far as quorums are
//! concerned, until it has caught up.
//!
//! # Repair
//!
//! This module implements the first and last steps. The `node` crate drives the rest.
//!
//! 1. [`quarantine`] writes [`MARK_FILE`] and adds the prefix `lost-` to the names of the log
//!    files. Their contents are not modified.
//! 2. The node starts an empty log, and each group resumes from its newest intact checkpoint. The
//!    new log looks healthy, so the marker file is what records the loss across restarts.
//! 3. While the marker exists, the node's replicas are non-voting. They receive entries and
//!    checkpoints from their leaders, but do not vote or campaign, and do not count towards any
//!    quorum.
//! 4. A replica is repaired once all other voters have reported their terms, those that are still
//!    voting form a quorum, it follows a leader whose term is at least as high as all of them, and
//!    it has stored that leader's log. Any promise that it may have forgotten is then superseded.
//! 5. When all replicas are repaired, each durably records a vote in its current term, so that it
//!    cannot vote twice. Then [`forget`] removes the quarantined files and the marker, and the node
//!    votes again.
//!
//! A node that is the only voter has no peers to be repaired from, and refuses to start instead. If
//! a majority is damaged, no leader can be elected and an operator has to recover the cluster. The
//! quarantined files are kept for that case; see [`crate::recover::fragments`].
//!
//! # Crash safety
//!
//! The marker is written first and removed last. Segments are renamed oldest first, followed by the
//! floor file and the durable position file. If the node crashes partway through, the remaining log
//! is missing its beginning, so the next start finds it damaged and resumes the quarantine.

use crate::disk::{Disk, DiskError, DiskOp};
use crate::format::segment;
use crate::format::{QUARANTINE_PREFIX, log_start};
use crate::wal::durable_position;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

/// The name of the marker file that exists from the moment damage is detected until the node has
/// been repaired.
pub const MARK_FILE: &str = "node.healing";

/// The name of the marker file that a node writes when it stops serving because a quorum
/// contradicts its committed entries. It is only ever removed by an operator.
pub const DIVERGED_FILE: &str = "node.diverged";

/// The maximum number of bytes to read from a marker file.
const MARK_BYTES_MAX: u64 = 4096;

/// Returns a description of the damage if the node is waiting to be repaired. Only the existence of
/// the marker file matters, so the description may be empty.
pub fn marked(disk: &mut dyn Disk) -> Result<Option<String>, DiskError> {
    read_marker(disk, MARK_FILE)
}

/// Returns the reason why the node stopped serving, if [`DIVERGED_FILE`] exists.
pub fn diverged(disk: &mut dyn Disk) -> Result<Option<String>, DiskError> {
    read_marker(disk, DIVERGED_FILE)
}

/// Returns the operation that writes a marker file containing the given description.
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

/// Writes the marker file and quarantines the lane's log files. An existing marker and previously
/// quarantined files are kept.
///
/// If the new log is damaged again during the repair, it may also hold the only copy of some
/// entries. Its segment numbers may collide with those already in quarantine, so its files are
/// renumbered to follow them. The original number is still available in each segment's header.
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

/// Returns true if `name` is a log file of any lane.
pub(crate) fn is_log(name: &str) -> bool {
    let lane = name.strip_prefix("wal-").and_then(|rest| rest.split(['-', '.']).next());
    lane.and_then(|lane| lane.parse().ok()).is_some_and(|lane| {
        segment::number_of(lane, name).is_some()
            || name == log_start::file_name(lane)
            || name == durable_position::file_name(lane)
    })
}

/// Returns true if `name` is a file that was renamed by [`quarantine`].
pub(crate) fn is_quarantined(name: &str) -> bool {
    name.strip_prefix(QUARANTINE_PREFIX).is_some_and(is_log)
}

/// Returns the operations that remove the quarantined files and then the marker, once the repair is
/// complete. They must be performed in order.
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
