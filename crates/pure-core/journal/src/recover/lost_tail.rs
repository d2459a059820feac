//! Searches beyond the end of the readable log for evidence that durable records are missing.
//!
//! Replay stops at the first invalid record, which could be either a torn write or damage. If
//! recovery truncated the log at a damaged record, the node would silently forget entries that it
//! had acknowledged. Every record states which LSN was durable when it was written, so this module
//! scans the remaining bytes for valid headers. The log is damaged if one of those headers, a later
//! segment or the durable position file shows that the invalid record had been durable.

use crate::disk::{Disk, DiskError};
use crate::format::record::{ALIGN, DecodedRecord, Record, RecordLink, Seal, decode, may_begin};
use crate::format::segment;
use crate::format::segment::{HEAD_BYTES, SegmentHead};
use crate::recover::error::RecoverError;
use crate::recover::files::{LogEnd, SegmentFile};
use crate::recover::history::Replay;
use crate::recover::window::WindowReader;
use crate::wal::options::Options;
use alloc::string::String;
use base::Lsn;
use bytes::Bytes;

/// Returns an error that identifies the missing records if the durable watermark is beyond the end
/// of the readable log. `position` is the LSN from the durable position file.
pub(crate) fn find_missing(
    disk: &mut dyn Disk,
    options: &Options,
    history: &Replay,
    position: Lsn,
    end: Option<&LogEnd>,
    later: &[SegmentFile],
) -> Result<Option<RecoverError>, DiskError> {
    let log_start = history.segment_index.log_start();
    let newest = end.map_or((log_start.number, log_start.generation), |end| {
        (end.segment.number, end.segment.seal.generation())
    });
    let watermark = history.recorded.max(position);
    let mut scan = TailScan { watermark, headless: None, newest, log_start: log_start.number };
    if let Some(end) = end {
        let offset = end.segment.offset as usize;
        let file = WindowReader::new(disk, &end.file, end.size);
        each_valid_link(file, &end.segment.seal, offset, |link, _, _| {
            scan.watermark = scan.watermark.max(link.durable);
        })?;
    }
    for file in later {
        scan.scan_file(disk, options, history, file)?;
    }
    let begun = options.must_exist && !later.is_empty() || log_start.number > 1;
    if end.is_none() && begun {
        // The first segment must have had a header. The header of segment 1 is synced before the
        // identity file is written, and any later header is synced before the floor file points to
        // it.
        scan.watermark = scan.watermark.max(log_start.first);
    }
    if scan.watermark <= history.tail.lsn {
        return Ok(None);
    }
    let (file, offset) = match (scan.headless, end) {
        (Some(file), _) => (file, 0),
        (None, Some(end)) => (end.file.clone(), end.segment.offset),
        (None, None) => (segment::file_name(options.lane, log_start.number), 0),
    };
    let from = history.tail.lsn.next();
    let to = scan.watermark;
    Ok(Some(RecoverError::Damage { file, offset, from, to }))
}

/// The result of scanning past the end of the readable log.
struct TailScan {
    /// The durable watermark: the highest LSN that is proven to have been durable.
    watermark: Lsn,
    /// The segment that contains the next record of the log but has no valid header, if any.
    headless: Option<String>,
    /// The number and generation of the last segment that was replayed, or of the log start.
    newest: (u64, u64),
    /// The number of the first segment.
    log_start: u64,
}

impl TailScan {
    /// Returns the generation that segment `number` must have. Each segment increments the
    /// generation by one.
    const fn expected(&self, number: u64) -> u64 {
        let (newest, generation) = self.newest;
        generation.saturating_add(number.saturating_sub(newest))
    }

    /// Returns true if the header is left over from an earlier use of a recycled file. In that
    /// case, it describes a segment before the log start, and the new segment was never opened.
    const fn is_reused(&self, head: &SegmentHead, number: u64) -> bool {
        head.number < self.log_start && head.generation < self.expected(number)
    }

    /// Scans a segment file that replay did not reach.
    ///
    /// A segment header is written only after all earlier records are durable, and a record is
    /// written only after its segment header is durable. Any record in this file therefore proves
    /// that the log is damaged, regardless of its `durable` field.
    fn scan_file(
        &mut self,
        disk: &mut dyn Disk,
        options: &Options,
        history: &Replay,
        file: &SegmentFile,
    ) -> Result<(), DiskError> {
        let block = disk.read(&file.name, HEAD_BYTES as u64)?;
        let generation = match segment::decode(&block) {
            Ok(head) if self.is_reused(&head, file.number) => self.expected(file.number),
            Ok(head) => {
                // The header is intact, but does not continue the replayed log.
                let last = history.tail.lsn.next().max(head.first.prev());
                self.watermark = self.watermark.max(last);
                head.generation
            }
            Err(_) => self.expected(file.number),
        };
        let seal = Seal::new(&options.owner, options.lane, generation);
        let records = WindowReader::new(disk, &file.name, file.size);
        each_valid_link(records, &seal, HEAD_BYTES, |link, _, _| {
            if link.lsn == history.tail.lsn.next() {
                self.headless = Some(file.name.clone());
            }
            self.watermark = self.watermark.max(link.lsn);
        })
    }
}

/// Calls `visit` for every valid record header at an aligned offset, starting at `offset`. `visit`
/// receives the record's link, the record itself if its body is intact, and the bytes from the
/// header on.
///
/// The scan skips over a body only if that body is intact, because the length field alone cannot be
/// trusted.
pub(super) fn each_valid_link(
    mut file: WindowReader<'_>,
    seal: &Seal,
    offset: usize,
    mut visit: impl FnMut(RecordLink, Option<Record>, &Bytes),
) -> Result<(), DiskError> {
    let mut at = offset;
    while let Some(begin) = next_candidate(&mut file, seal, at)? {
        at = begin;
        let window = file.from(at)?;
        if window.is_empty() {
            break;
        }
        while at < file.reach() {
            let here = at - begin;
            at += ALIGN;
            if !window.get(here..).is_some_and(|rest| may_begin(rest, seal)) {
                continue;
            }
            let rest = window.slice(here..);
            let (link, record) = match decode(&rest, seal) {
                DecodedRecord::Good { link, record, stored, .. } => {
                    at = begin + here + stored;
                    (link, Some(record))
                }
                DecodedRecord::BadBody { link, .. } => (link, None),
                _ => continue,
            };
            if link.durable < link.lsn {
                visit(link, record, &rest);
            }
        }
    }
    Ok(())
}

/// Returns the first aligned offset at or after `at` where a header could start. This quickly skips
/// the unused space after the end of the log.
fn next_candidate(
    file: &mut WindowReader<'_>,
    seal: &Seal,
    mut at: usize,
) -> Result<Option<usize>, DiskError> {
    loop {
        let some = file.read_some(at)?;
        let mut beginnings = some.windows(2 * ALIGN).step_by(ALIGN);
        let count = beginnings.len();
        match beginnings.position(|bytes| may_begin(bytes, seal)) {
            Some(found) => return Ok(Some(at + found * ALIGN)),
            None if count == 0 => return Ok(None),
            None => at += count * ALIGN,
        }
    }
}
