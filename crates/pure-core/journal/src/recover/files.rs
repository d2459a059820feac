//! Lists and syncs the log files of a lane for recovery.

use crate::disk::{Disk, DiskError, DiskOp};
use crate::format::log_start;
use crate::format::segment;
use crate::wal::Segment;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

pub(crate) struct SegmentFile {
    pub(crate) name: String,
    pub(crate) number: u64,
    pub(crate) size: u64,
}

/// The position at which the readable part of the log ends.
pub(crate) struct LogEnd {
    pub(crate) file: String,
    /// The usable size of the file in bytes.
    pub(crate) size: u64,
    pub(crate) segment: Segment,
}

/// The log files of a lane, after they have been synced.
pub(crate) struct LogFiles {
    /// The contents of the floor file, if it exists.
    pub(crate) log_start: Option<Bytes>,
    /// The segment files, sorted by number.
    pub(crate) segments: Vec<SegmentFile>,
}

/// Lists the lane's log files and syncs each of them. A process that crashed may have left data
/// only in the page cache, and recovery must not assume that such data is durable.
pub(crate) fn list_and_sync(disk: &mut dyn Disk, lane: u16) -> Result<LogFiles, DiskError> {
    let listed = disk.list()?;
    let mut segments: Vec<SegmentFile> = listed
        .iter()
        .filter_map(|(name, size)| {
            let number = segment::number_of(lane, name)?;
            Some(SegmentFile { name: name.clone(), number, size: *size })
        })
        .collect();
    segments.sort_by_key(|file| file.number);
    let log_start = log_start::file_name(lane);
    let log_start_bytes = listed.iter().find(|(name, _)| *name == log_start).map(|(_, size)| *size);
    let names = segments.iter().map(|file| file.name.clone());
    for file in names.chain(log_start_bytes.map(|_| log_start.clone())) {
        let sync = DiskOp::Write { file, offset: 0, parts: Vec::new() };
        base::mutant!(RecoveryDoesNotSync, disk.sync(sync)?, ());
    }
    let log_start = log_start_bytes.map(|bytes| disk.read(&log_start, bytes)).transpose()?;
    Ok(LogFiles { log_start, segments })
}
