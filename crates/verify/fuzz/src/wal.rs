//! Fuzzes write-ahead log recovery.
//!
//! The first part of the input is the floor file without its checksum, or is empty if there is no
//! floor file. Each remaining part is a segment, consisting of the header fields followed by the
//! records.

use crate::checkpoints::owner_in;
use crate::input::{field, parts, with_crc};
use base::checksum::{crc32c, crc32c_append, hash64};
use consensus::kind::ProtocolKind;
use journal::memory::MemoryDisk;
use journal::record::{HEADER_BYTES, stored_bytes};
use journal::recover::recover;
use journal::segment::{self, SegmentHead};
use journal::wal::Options;
use std::collections::BTreeMap;

/// The size of a segment header without padding. Its last two fields are the first LSN and the
/// previous hash.
const HEAD_FIELDS_BYTES: usize = 106;
const SEGMENT_BYTES: u64 = 32 << 10;

/// The LSN and previous hash that the next record needs in order to continue the log.
#[derive(Clone, Copy)]
struct Link {
    lsn: u64,
    prev_hash: u64,
}

pub(crate) fn run(input: &[u8]) -> Option<()> {
    let mut parts = parts(input).peekable();
    let mut disk = MemoryDisk::new();
    if let floor @ [_, ..] = parts.next()? {
        disk.put("wal-0.floor", &with_crc(floor));
    }
    let owner = owner_in(parts.peek()?)?;
    let mut link = None;
    for part in parts {
        link = put_segment(&mut disk, part, link).or(link);
    }
    let options = Options {
        owner,
        lane: 0,
        segment_bytes: SEGMENT_BYTES,
        must_exist: true,
        keys: Default::default(),
    };
    let first = recover(&mut disk, &options, &BTreeMap::new()).ok()?;
    let second = recover(&mut disk, &options, &BTreeMap::new());
    let second = second.as_ref().map(|it| (&it.groups, it.report.cut_bytes));
    assert_eq!(second, Ok((&first.groups, 0)), "recovery is not idempotent");
    // Also decode the votes and entries. Their format depends on the group's protocol, so try each
    // one.
    for protocol in ProtocolKind::ALL {
        let mut view = journal::disk_view::DiskView::new(&mut disk);
        _ = node::lane::boot::read_groups(&mut view, owner, None, *protocol, SEGMENT_BYTES);
    }
    (first.report.records > 0).then_some(())
}

/// Writes a segment that continues the log at `link`, which is `None` for the first segment.
fn put_segment(disk: &mut MemoryDisk, part: &[u8], link: Option<Link>) -> Option<Link> {
    let (fields, records) = part.split_at_checked(HEAD_FIELDS_BYTES)?;
    let mut block = fields.to_vec();
    if let Some(link) = link {
        *field(&mut block, HEAD_FIELDS_BYTES - 16)? = link.lsn.to_le_bytes();
        *field(&mut block, HEAD_FIELDS_BYTES - 8)? = link.prev_hash.to_le_bytes();
    }
    block.resize(segment::HEAD_BYTES - 4, 0);
    let block = with_crc(&block);
    let head = segment::decode(&block).ok()?;
    let mut link = Link { lsn: head.first.0, prev_hash: head.prev_hash };
    let mut records = records.to_vec();
    let mut at = 0;
    while let Some(bytes) = records.get_mut(at..).and_then(|it| seal_record(it, &head, &mut link)) {
        at += bytes;
    }
    disk.put(&segment::file_name(0, head.number), &[&block, &records[..]].concat());
    Some(link)
}

/// Chains the record at the start of `bytes` to the previous record and recomputes its checksums.
/// Returns the record size, or `None` if the record is incomplete. See docs/internals/formats.md
/// for the offsets.
fn seal_record(bytes: &mut [u8], head: &SegmentHead, link: &mut Link) -> Option<usize> {
    let (header, rest) = bytes.split_at_mut_checked(HEADER_BYTES)?;
    let body = rest.get(..u32::from_le_bytes(*field(header, 96)?) as usize)?;
    *field(header, 16)? = link.lsn.to_le_bytes();
    *field(header, 88)? = link.prev_hash.to_le_bytes();
    *field(header, 100)? = crc32c(body).to_le_bytes();
    let owner = [head.owner.cluster.0, head.owner.node.0, head.owner.incarnation.0];
    let owner = owner.map(u64::to_le_bytes).concat();
    let seed =
        hash64(&[&owner[..], &head.lane.to_le_bytes(), &head.generation.to_le_bytes()].concat());
    *field(header, 0)? = crc32c_append(seed as u32, header.get(4..)?).to_le_bytes();
    *link = Link { lsn: link.lsn.wrapping_add(1), prev_hash: hash64(header) };
    Some(stored_bytes(body.len()))
}
