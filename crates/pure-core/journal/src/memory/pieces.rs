//! Locates the segment headers and records of a log, so that simulations can damage specific ones.

use super::content::FileContent;
use crate::format::log_start;
use crate::format::log_start::LogStart;
use crate::format::record::{DecodedRecord, Record, RecordKind, Seal, decode};
use crate::format::segment;
use crate::format::segment::HEAD_BYTES;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use base::{Ballot, GroupId, Index, Lsn};
use bytes::Bytes;

/// The location of a segment header or a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogExtent {
    /// The file name.
    pub file: String,
    /// The byte offset of the start.
    pub begin: usize,
    /// The byte offset of the end, exclusive.
    pub end: usize,
    /// The record's LSN. For a segment header, the LSN of the segment's first record.
    pub lsn: Lsn,
    /// The durable LSN at the time the record or header was written.
    pub durable: Lsn,
    /// The log entry that the record contains, if any.
    pub entry: Option<EntryHeader>,
}

/// The header fields of a log entry. The body is left out because it may be encrypted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EntryHeader {
    /// The group that the entry belongs to.
    pub group: GroupId,
    /// The entry's index in the group's log.
    pub index: Index,
    /// The ballot under which the entry was accepted.
    pub accepted: Ballot,
    /// True if the entry was first proposed under an earlier ballot.
    pub is_inherited: bool,
    /// The leader's clock when the entry was first proposed, in milliseconds.
    pub log_time: u64,
}

fn entry_header(record: &Record) -> Option<EntryHeader> {
    let (index, accepted, is_inherited, log_time) = match record.kind {
        RecordKind::Entry { index, ballot, log_time, .. } => (index, ballot, false, log_time),
        RecordKind::Slot { index, accepted, inherited, log_time, .. } => {
            (index, accepted, inherited, log_time)
        }
        _ => return None,
    };
    Some(EntryHeader { group: record.group, index, accepted, is_inherited, log_time })
}

/// Returns the start of a lane's log, or `None` if the floor file is missing or unreadable.
fn log_start(files: &BTreeMap<String, FileContent>, lane: u16) -> Option<LogStart> {
    let content = all(files.get(&log_start::file_name(lane))?);
    log_start::decode(&content).ok().map(|(.., log_start)| log_start)
}

/// Returns the groups listed in the floor file.
pub(super) fn groups_in_log_start(
    files: &BTreeMap<String, FileContent>,
    lane: u16,
) -> BTreeSet<GroupId> {
    log_start(files, lane).into_iter().flat_map(|log_start| log_start.groups.into_keys()).collect()
}

/// Returns the segment headers and records of a lane's log that recovery would read.
pub(super) fn pieces(files: &BTreeMap<String, FileContent>, lane: u16) -> Vec<LogExtent> {
    let first = log_start(files, lane).map_or(1, |log_start| log_start.number);
    let number = |name: &str| segment::number_of(lane, name).filter(|it| *it >= first);
    let live = files.iter().filter_map(|(name, it)| Some((name, number(name)?, it)));
    live.flat_map(|(name, number, content)| pieces_of(name, number, content)).collect()
}

fn all(content: &FileContent) -> Bytes {
    content.read(0, usize::MAX)
}

fn pieces_of(file: &str, number: u64, content: &FileContent) -> Vec<LogExtent> {
    let content = all(content);
    let block = content.get(..HEAD_BYTES).unwrap_or_default();
    let Ok(head) = segment::decode(block) else { return Vec::new() };
    if head.number != number {
        // The header is left over from an earlier use of a recycled file.
        return Vec::new();
    }
    let seal = Seal::new(&head.owner, head.lane, head.generation);
    let piece = |begin, end, lsn, durable, entry| LogExtent {
        file: file.into(),
        begin,
        end,
        lsn,
        durable,
        entry,
    };
    let mut pieces = Vec::new();
    let mut begin = HEAD_BYTES;
    while begin < content.len()
        && let DecodedRecord::Good { link, record, stored, .. } =
            decode(&content.slice(begin..), &seal)
    {
        pieces.push(piece(begin, begin + stored, link.lsn, link.durable, entry_header(&record)));
        begin += stored;
    }
    if !pieces.is_empty() {
        pieces.push(piece(0, HEAD_BYTES, head.first, head.first.prev(), None));
    }
    pieces
}
