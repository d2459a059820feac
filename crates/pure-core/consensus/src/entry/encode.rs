//! Encodes and decodes the message fields that are common to all protocols.
//!
//! Numbers are encoded as varints, and a log position as (round, node, index).

use crate::entry::{Entry, EntryKind, Place, detach};
use alloc::vec::Vec;
use base::codec::{CodecError, Format, Read, Reader, Writer, invalid, write_list};
use base::limits::{ENTRY_BYTES_MAX, MESSAGE_ENTRIES_MAX};
use base::{Ballot, Index, record};

/// The largest value accepted for a counter. No valid counter comes close to it, and rejecting
/// larger values prevents arithmetic overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// The minimum encoded size of an entry: five one-byte fields.
const ENTRY_BYTES_MIN: usize = 5;
/// An estimate of the size of those fields that is rarely exceeded. Used to reserve buffer space.
const ENTRY_HEAD_BYTES: usize = 32;

/// The wire format of rounds and indexes: a varint no greater than [`NUMBER_MAX`].
pub(crate) struct Counter;

impl Format<u64> for Counter {
    fn put(number: &u64, out: &mut Vec<u8>) {
        out.put_varint(*number);
    }

    fn take(reader: &mut Reader) -> Read<u64> {
        read_number(reader, "counter")
    }
}

impl Format<Index> for Counter {
    fn put(index: &Index, out: &mut Vec<u8>) {
        out.put_varint(index.0);
    }

    fn take(reader: &mut Reader) -> Read<Index> {
        read_number(reader, "index").map(Index)
    }
}

record!(Ballot as Counter { round: Counter, node });

/// The wire format of a log position.
pub(crate) struct Position;

record!(Place as Position { ballot: Counter, index: Counter });

/// Encodes a list of entries. Reserves capacity first, to avoid repeatedly reallocating the buffer.
pub(crate) fn write_entries(out: &mut Vec<u8>, entries: &[Entry]) {
    out.reserve(entries.iter().map(|entry| ENTRY_HEAD_BYTES + entry.body.len()).sum());
    write_list(out, entries.iter(), write_entry);
}

/// Encodes an entry without its index, which is implied by the entry's position in the message.
pub(crate) fn write_entry(out: &mut Vec<u8>, entry: &Entry) {
    Counter::put(&entry.ballot, out);
    out.put_u8(entry.kind as u8);
    out.put_varint(entry.log_time);
    out.put_bytes(&entry.body);
}

/// Reads the length of a list of entries. Fails if the remaining input is too short for that many
/// entries of at least `bytes_min` bytes each.
pub(crate) fn read_count(reader: &mut Reader, bytes_min: usize) -> Result<usize, CodecError> {
    let claimed = reader.varint()?;
    let count = usize::try_from(claimed).unwrap_or(usize::MAX);
    if count > MESSAGE_ENTRIES_MAX || count > reader.left() / bytes_min {
        return invalid("entry count", claimed);
    }
    Ok(count)
}

/// Decodes a list of entries, numbering them from the index after `prev`.
pub(crate) fn read_entries(reader: &mut Reader, prev: Index) -> Result<Vec<Entry>, CodecError> {
    let count = read_count(reader, ENTRY_BYTES_MIN)?;
    let mut entries = Vec::with_capacity(count);
    let mut index = prev;
    for _ in 0..count {
        index = index.next();
        entries.push(read_entry(reader, index)?);
    }
    Ok(entries)
}

/// Decodes a single entry and assigns it `index`.
pub(crate) fn read_entry(reader: &mut Reader, index: Index) -> Result<Entry, CodecError> {
    let ballot = Counter::take(reader)?;
    let byte = reader.u8()?;
    let Some(kind) = EntryKind::from_u8(byte) else { return invalid("entry kind", byte) };
    let log_time = read_number(reader, "clock")?;
    let body = reader.bytes()?;
    if body.len() > ENTRY_BYTES_MAX {
        return invalid("entry length", body.len() as u64);
    }
    Ok(Entry { index, ballot, kind, log_time, body: detach(body) })
}

/// Reads a varint no greater than [`NUMBER_MAX`]. `what` is the field name to use in the error.
pub(crate) fn read_number(reader: &mut Reader, what: &'static str) -> Result<u64, CodecError> {
    match reader.varint()? {
        number if number <= NUMBER_MAX => Ok(number),
        number => invalid(what, number),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buffer_for_large_entries_grows_once() {
        let body = alloc::vec![7; 100_000].into();
        let kind = EntryKind::Command;
        let entry = Entry { index: Index(1), ballot: Ballot::ZERO, kind, log_time: 0, body };
        let mut out = Vec::new();
        write_entries(&mut out, &alloc::vec![entry; 9]);
        assert!(out.capacity() < out.len() + 1000);
    }
}
