//! Reads what remains of damaged and quarantined logs, for disaster recovery. It never writes.
//!
//! A node that starts must treat its log as all or nothing, because it votes with it. Once a quorum is lost, every
//! intact record counts. So this module splits the segment files into *fragments*: runs of records that are
//! connected by the hash chain.
//!
//! ```text
//!   floor | 1 2 3 4 5 | X X | 8 9 10 | X |
//!           the prefix        a later fragment
//! ```
//!
//! The chain also separates logs that file names cannot: a crash can leave a log half quarantined, and a second
//! quarantine adds its files to those of the first. Whether a fragment is of any use is for the caller to decide.

use crate::disk::{Disk, DiskError};
use crate::format::QUARANTINE_PREFIX;
use crate::format::log_start::{self, LogStart};
use crate::format::record::{DecodedRecord, Record, RecordLink, decode};
use crate::format::reserved::FileError;
use crate::format::segment::{self, HEAD_BYTES, SegmentHead};
use crate::recover::first_head;
use crate::recover::history::{GroupRecovered, apply_record};
use crate::recover::lost_tail::each_valid_link;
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
    /// Whether it begins in a quarantined file.
    pub is_quarantined: bool,
    /// Whether it begins at the start of its log, so that no damage precedes it.
    pub is_prefix: bool,
    /// The effect of its records on each group.
    pub groups: BTreeMap<GroupId, GroupRecovered>,
}

/// The readable parts of all logs in a data directory.
#[derive(Debug, Default)]
pub struct LogFragments {
    /// The quarantined fragments first, and those of one log in the order in which they were written.
    pub fragments: Vec<LogFragment>,
    /// The segment files that were not read, each with the reason.
    pub ignored: Vec<String>,
}

/// Reads the live and the quarantined log files of `options.owner`. `checkpointed` has each group's checkpoint index:
/// entries below it are not kept in memory.
///
/// # Errors
///
/// Fails only if the disk does. An I/O error may be temporary, so it must not pass for lost data.
pub fn read_fragments(
    disk: &mut dyn Disk,
    options: &Options,
    checkpointed: &BTreeMap<GroupId, Index>,
) -> Result<LogFragments, DiskError> {
    let mut files = disk.list()?;
    // The names sort the quarantined files first, and the segments of each log in order.
    files.sort_unstable();
    let starts = read_log_starts(disk, options, &files)?;
    let mut scan = Scan { starts, checkpointed, next: None, found: LogFragments::default() };
    for (file, size) in files {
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
    Ok(scan.found)
}

/// The places where a log may start: the very first record, and what the intact floor files say.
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

/// Returns the seal and the cipher of a segment, or why its records must not be used.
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
        // Guessing is safe: under a wrong owner or generation no record passes its checksum, and under a wrong key
        // none passes authentication.
        Err(FileError::Bad(_)) => SegmentHead { number, generation: number, ..first_head(options) },
    };
    match options.keys.find(head.key) {
        Some(key) => Ok(Segment::new(&head, key)),
        None => Err(format!("is encrypted with the unknown data key {}", head.key)),
    }
}

/// Returns the decrypted record at the start of `stored` and its hash, if it is intact and authentic.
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
    /// The LSN and the `prev_hash` of the record that would extend the last fragment.
    next: Option<(Lsn, u64)>,
    found: LogFragments,
}

impl Scan<'_> {
    fn add(&mut self, link: RecordLink, record: Record, hash: u64, is_quarantined: bool) {
        let position = (link.lsn, link.prev_hash);
        // Retired segments may precede the start of a log. The floor file supersedes them.
        let start = self.starts.iter().find(|it| (it.first, it.prev_hash) == position);
        if start.is_some() || self.next != Some(position) {
            let summaries = start.into_iter().flat_map(|it| &it.groups);
            let groups = summaries.map(|(group, summary)| (*group, summary.into())).collect();
            let is_prefix = start.is_some();
            self.found.fragments.push(LogFragment { is_quarantined, is_prefix, groups });
        }
        if let Some(fragment) = self.found.fragments.last_mut() {
            apply_record(&mut fragment.groups, self.checkpointed, link.lsn, record);
        }
        self.next = Some((link.lsn.next(), hash));
    }
}
