//! Encodes and decodes the message fields that all protocols share.
//!
//! Numbers are varints; a log position is (round, node, index).

use crate::entry::{Entry, EntryKind, Place};
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::limits::{ENTRY_BYTES_MAX, MESSAGE_ENTRIES_MAX};
use base::{Ballot, Index, NodeId};

/// No valid counter reaches this value. Larger ones are rejected before any arithmetic.
const NUMBER_MAX: u64 = 1 << 62;

/// The minimum encoded size of an entry: five one-byte fields.
const ENTRY_BYTES_MIN: usize = 5;

pub(crate) fn put_ballot(into: &mut Vec<u8>, ballot: Ballot) {
    into.put_varint(ballot.round);
    into.put_varint(ballot.node.0);
}

pub(crate) fn put_place(into: &mut Vec<u8>, place: Place) {
    put_ballot(into, place.ballot);
    into.put_varint(place.index.0);
}

/// Omits the indexes, because the entries are contiguous.
pub(crate) fn put_entries(into: &mut Vec<u8>, entries: &[Entry]) {
    into.put_varint(entries.len() as u64);
    entries.iter().for_each(|entry| put_entry(into, entry));
}

/// An entry without its index.
pub(crate) fn put_entry(into: &mut Vec<u8>, entry: &Entry) {
    put_ballot(into, entry.ballot);
    into.put_u8(entry.kind as u8);
    into.put_varint(entry.log_time);
    into.put_bytes(&entry.body);
}

/// The entries that follow on `prev`.
pub(crate) fn read_entries(reader: &mut Reader, prev: Index) -> Result<Vec<Entry>, CodecError> {
    let claimed = reader.varint()?;
    let count = usize::try_from(claimed).unwrap_or(usize::MAX);
    if count > MESSAGE_ENTRIES_MAX || count > reader.left() / ENTRY_BYTES_MIN {
        return Err(invalid("count of entries", claimed));
    }
    let mut entries = Vec::with_capacity(count);
    let mut index = prev;
    for _ in 0..count {
        index = index.next();
        entries.push(read_entry(reader, index)?);
    }
    Ok(entries)
}

/// The entry at `index`.
pub(crate) fn read_entry(reader: &mut Reader, index: Index) -> Result<Entry, CodecError> {
    let ballot = read_ballot(reader)?;
    let byte = reader.u8()?;
    let kind =
        EntryKind::from_u8(byte).ok_or_else(|| invalid("kind of an entry", u64::from(byte)))?;
    let log_time = read_number(reader, "clock")?;
    let body = reader.bytes()?;
    if body.len() > ENTRY_BYTES_MAX {
        return Err(invalid("length of an entry", body.len() as u64));
    }
    Ok(Entry { index, ballot, kind, log_time, body })
}

/// Reads a bounded counter; `what` names it in the error.
pub(crate) fn read_number(reader: &mut Reader, what: &'static str) -> Result<u64, CodecError> {
    match reader.varint()? {
        number if number <= NUMBER_MAX => Ok(number),
        number => Err(invalid(what, number)),
    }
}

pub(crate) fn read_index(reader: &mut Reader) -> Result<Index, CodecError> {
    read_number(reader, "index").map(Index)
}

pub(crate) fn read_ballot(reader: &mut Reader) -> Result<Ballot, CodecError> {
    Ok(Ballot { round: read_number(reader, "round of a ballot")?, node: NodeId(reader.varint()?) })
}

pub(crate) fn read_place(reader: &mut Reader) -> Result<Place, CodecError> {
    Ok(Place { ballot: read_ballot(reader)?, index: read_index(reader)? })
}

pub(crate) fn read_bool(reader: &mut Reader) -> Result<bool, CodecError> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        other => Err(invalid("yes or no", u64::from(other))),
    }
}

/// The error for a value that no correct node writes.
pub(crate) const fn invalid(what: &'static str, got: u64) -> CodecError {
    CodecError::Invalid { what, got }
}
