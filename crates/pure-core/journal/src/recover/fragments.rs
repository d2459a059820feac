//! Reads the intact parts of damaged and quarantined logs, for disaster recovery. This module never
//! writes to the disk.
//!
//! A node that starts normally must use all of its log or none of it, because it votes based on
//! that log. Once a quorum has been lost, however, every intact record is valuable. This module
//! splits the segment files into *fragments*, which are runs of records connected by the hash
//! chain.
//!
//! ```text
//!   floor | 1 2 3 4 5 | X X | 8 9 10 | X |
//!           the prefix        a later fragment
//! ```
//!
//! The hash chain also separates logs whose files are mixed together. That happens when a crash
//! interrupts a quarantine, or when a second log is quarantined next to the first. It is up to the
//! caller to decide which fragments are usable.

use crate::disk::{Disk, DiskError};
use crate::format::QUARANTINE_PREFIX;
use crate::format::log_start::{self, LogStart};
use crate::format::record::{DecodedRecord, Record, RecordLink, decode};
use crate::format::reserved::FileError;
use crate::format::segment::{self, HEAD_BYTES, SegmentHead};
use crate::recover::first_head;
use crate::recover::history::{GroupRecovered, apply_record, is_kept};
use crate::recover::lost_tail::each_valid_link;
use crate::recover::overflow::ENTRY_COST;
use crate::recover::window::WindowReader;
use crate::wal::Segment;
use crate::wal::options::Options;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Index, Lsn, mutant};
use bytes::Bytes;

/// A run of consecutive intact records.
#[derive(Debug)]
pub struct LogFragment {
    /// True if the fragment starts in a quarantined file.
    pub is_quarantined: bool,
    /// True if the fragment starts at the beginning of its log, so there is no damage before it.
    pub is_prefix: bool,
    /// The state of each group after replaying the fragment's records.
    pub groups: BTreeMap<GroupId, GroupRecovered>,
}

/// The readable parts of all logs in a data directory.
#[derive(Debug, Default)]
pub struct LogFragments {
    /// The fragments, starting with the quarantined ones. Fragments of the same log are in the
    /// order in which they were written.
    pub fragments: Vec<LogFragment>,
    /// A message for each segment file that was skipped, with its name and the reason.
    pub ignored: Vec<String>,
}

/// Reads the live and quarantined log files that belong to `options.owner`. `checkpointed` gives
/// each group's checkpoint index. Entries below that index are not kept in memory.
///
/// # Errors
///
/// Fails only if a disk operation fails. An I/O error may be temporary, so it must not be treated
/// as data loss.
pub fn read_fragments(
    disk: &mut dyn Disk,
    options: &Options,
    checkpointed: &BTreeMap<GroupId, Index>,
) -> Result<LogFragments, DiskError> {
    Ok(scan(disk, options, checkpointed, None)?.found)
}

/// Like [`read_fragments`], but skips the fragments of the live log. Returns `None` if the entries
/// would use more than `bytes_max` of memory.
///
/// # Errors
///
/// Fails only if a disk operation fails.
pub fn read_quarantined(
    disk: &mut dyn Disk,
    options: &Options,
    checkpointed: &BTreeMap<GroupId, Index>,
    bytes_max: u64,
) -> Result<Option<LogFragments>, DiskError> {
    let scan = scan(disk, options, checkpointed, Some(bytes_max))?;
    Ok((!scan.is_over_limit()).then_some(scan.found))
}

fn scan<'a>(
    disk: &mut dyn Disk,
    options: &Options,
    checkpointed: &'a BTreeMap<GroupId, Index>,
    quarantined_bytes_max: Option<u64>,
) -> Result<Scan<'a>, DiskError> {
    let mut files = disk.list()?;
    // Sorting by name puts the quarantined files first, and the segments of each log in order.
    files.sort_unstable();
    let starts = read_log_starts(disk, options, &files)?;
    let found = LogFragments::default();
    let mut scan =
        Scan { starts, checkpointed, quarantined_bytes_max, bytes: 0, next: None, found };
    for (file, size) in files {
        if scan.is_over_limit() {
            break;
        }
        let name = file.strip_prefix(QUARANTINE_PREFIX).unwrap_or(&file);
        let Some(number) = segment::number_of(options.lane, name) else { continue };
        let is_quarantined = name != file;
        if is_quarantined && mutant!(QuarantinedLogIgnored, false, true) {
            continue;
        }
        let segment = match open_segment(&disk.read(&file, HEAD_BYTES as u64)?, number, options) {
            Ok(segment) => segment,
            Err(why) => {
                scan.found.ignored.push(format!("{file} {why}"));
                continue;
            }
        };
        let records = WindowReader::new(disk, &file, size);
        each_valid_link(records, &segment.seal, HEAD_BYTES, |_, _, stored| {
            if let Some((link, record, hash)) = open_record(stored, &segment) {
                scan.add(link, record, hash, is_quarantined);
            }
        })?;
    }
    Ok(scan)
}

/// Returns the positions at which a log may start: the very first record, and the position in each
/// intact floor file.
fn read_log_starts(
    disk: &mut dyn Disk,
    options: &Options,
    files: &[(String, u64)],
) -> Result<Vec<LogStart>, DiskError> {
    let floor = log_start::file_name(options.lane);
    let mut starts = Vec::from([LogStart::default()]);
    for (file, size) in files {
        if file.strip_prefix(QUARANTINE_PREFIX).unwrap_or(file) == floor
            && let Ok((owner, _, start)) = log_start::decode(&disk.read(file, *size)?)
            && owner == options.owner
        {
            starts.push(start);
        }
    }
    Ok(starts)
}

/// Returns the seal and cipher for a segment, or the reason why its records must not be used.
fn open_segment(block: &[u8], number: u64, options: &Options) -> Result<Segment, String> {
    let head = match segment::decode(block) {
        Ok(head) if head.owner != options.owner => {
            return Err(format!(
                "belongs to another data directory (cluster {}, node {})",
                head.owner.cluster, head.owner.node
            ));
        }
        Ok(head) => head,
        Err(FileError::Newer { .. }) => return Err("was written by a newer version".into()),
        // The header is damaged, so guess its contents. This is safe: with the wrong owner or
        // generation, no record passes its checksum, and with the wrong key, no record passes
        // authentication.
        Err(FileError::Bad(_)) => SegmentHead { number, generation: number, ..first_head(options) },
    };
    match options.keys.find(head.key) {
        Some(key) => Ok(Segment::new(&head, key)),
        None => Err(format!("is encrypted with the unknown data key {}", head.key)),
    }
}

/// Returns the decrypted record at the start of `stored` and its hash, if it is intact and
/// authentic.
fn open_record(stored: &Bytes, segment: &Segment) -> Option<(RecordLink, Record, u64)> {
    let DecodedRecord::Good { link, mut record, hash, .. } = decode(stored, &segment.seal) else {
        return None;
    };
    if let Some(cipher) = &segment.cipher {
        record.body = cipher.decrypt(stored, &record.body)?;
    }
    Some((link, record, hash))
}

struct Scan<'a> {
    starts: Vec<LogStart>,
    checkpointed: &'a BTreeMap<GroupId, Index>,
    /// The limit for `bytes`, if only the quarantined fragments are wanted.
    quarantined_bytes_max: Option<u64>,
    /// The memory used by the entries that have been kept.
    bytes: u64,
    /// The LSN and the `prev_hash` of the record that would extend the last fragment.
    next: Option<(Lsn, u64)>,
    found: LogFragments,
}

impl Scan<'_> {
    fn is_over_limit(&self) -> bool {
        self.quarantined_bytes_max.is_some_and(|most| self.bytes > most)
    }

    fn add(&mut self, link: RecordLink, record: Record, hash: u64, is_quarantined: bool) {
        if self.is_over_limit() {
            return;
        }
        let position = (link.lsn, link.prev_hash);
        // Retired segments may still exist before the start of a log. The floor file supersedes
        // them.
        let start = self.starts.iter().find(|it| (it.first, it.prev_hash) == position);
        if start.is_some() || self.next != Some(position) {
            let summaries = start.into_iter().flat_map(|it| &it.groups);
            let groups = summaries.map(|(group, summary)| (*group, summary.into())).collect();
            let is_prefix = start.is_some();
            self.found.fragments.push(LogFragment { is_quarantined, is_prefix, groups });
        }
        if let Some(fragment) = self.found.fragments.last_mut()
            && (fragment.is_quarantined || self.quarantined_bytes_max.is_none())
        {
            if is_kept(self.checkpointed, &record) {
                self.bytes += ENTRY_COST + record.body.len() as u64;
            }
            apply_record(&mut fragment.groups, self.checkpointed, link.lsn, record);
        }
        self.next = Some((link.lsn.next(), hash));
    }
}
