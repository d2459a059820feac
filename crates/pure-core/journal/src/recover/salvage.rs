//! Reads the intact entries of a damaged or quarantined log, including those after the damage.
//!
//! The result can only be used as a hint, because some entries may be missing and others may never
//! have been committed.

use crate::disk::{Disk, DiskError};
use crate::format::QUARANTINE_PREFIX;
use crate::format::record::{Record, RecordKind};
use crate::format::segment::{self, HEAD_BYTES, SegmentHead};
use crate::format::slot;
use crate::recover::first_head;
use crate::recover::lost_tail::each_valid_link;
use crate::recover::window::WindowReader;
use crate::wal::Segment;
use crate::wal::options::Options;
use alloc::collections::BTreeMap;
use base::{GroupId, Index};
use bytes::Bytes;

/// An entry whose record is intact.
#[derive(Debug)]
pub struct SalvagedEntry {
    /// The entry kind, as numbered by the protocol.
    pub entry_kind: u8,
    /// The payload.
    pub body: Bytes,
}

/// Returns the last readable entry of `group` at each index. Does not modify the disk.
pub fn salvage(
    disk: &mut dyn Disk,
    options: &Options,
    group: GroupId,
) -> Result<BTreeMap<Index, SalvagedEntry>, DiskError> {
    let mut entries = BTreeMap::new();
    let mut files = disk.list()?;
    // Sorting by name puts the quarantined files first, and the segments of each log in order.
    files.sort_unstable();
    for (file, size) in files {
        let name = file.strip_prefix(QUARANTINE_PREFIX).unwrap_or(&file);
        let Some(number) = segment::number_of(options.lane, name) else { continue };
        // Guess the header in case it is damaged. If the guess is wrong, no record passes its
        // checksum.
        let guess = SegmentHead { number, generation: number, ..first_head(options) };
        let head = segment::decode(&disk.read(&file, HEAD_BYTES as u64)?).unwrap_or(guess);
        let Some(key) = options.keys.find(head.key) else { continue };
        let segment = Segment::new(&head, key);
        let records = WindowReader::new(disk, &file, size);
        each_valid_link(records, &segment.seal, HEAD_BYTES, |_, record, stored| {
            let record = record.filter(|it| it.group == group);
            entries.extend(record.and_then(|it| entry_of(it, stored, &segment)));
        })?;
    }
    Ok(entries)
}

fn entry_of(record: Record, stored: &Bytes, segment: &Segment) -> Option<(Index, SalvagedEntry)> {
    let (RecordKind::Entry { index, entry_kind, .. } | RecordKind::Slot { index, entry_kind, .. }) =
        record.kind
    else {
        return None;
    };
    let mut body = match &segment.cipher {
        Some(cipher) => cipher.decrypt(stored, &record.body)?,
        None => Bytes::copy_from_slice(&record.body),
    };
    if matches!(record.kind, RecordKind::Slot { inherited: true, .. }) {
        (_, body) = slot::split_original_ballot(&body);
    }
    Some((index, SalvagedEntry { entry_kind, body }))
}
