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

/// A field of a message.
pub(crate) trait Encode {
    /// Appends its bytes.
    fn encode(&self, into: &mut Vec<u8>);
}

impl Encode for u64 {
    fn encode(&self, into: &mut Vec<u8>) {
        into.put_varint(*self);
    }
}

impl Encode for bool {
    fn encode(&self, into: &mut Vec<u8>) {
        into.put_u8(u8::from(*self));
    }
}

impl Encode for Index {
    fn encode(&self, into: &mut Vec<u8>) {
        into.put_varint(self.0);
    }
}

impl Encode for Ballot {
    fn encode(&self, into: &mut Vec<u8>) {
        into.put_varint(self.round);
        into.put_varint(self.node.0);
    }
}

impl Encode for Place {
    fn encode(&self, into: &mut Vec<u8>) {
        self.ballot.encode(into);
        self.index.encode(into);
    }
}

/// Omits the index, which follows from the entry's position in the message.
impl Encode for Entry {
    fn encode(&self, into: &mut Vec<u8>) {
        self.ballot.encode(into);
        into.put_u8(self.kind as u8);
        into.put_varint(self.log_time);
        into.put_bytes(&self.body);
    }
}

impl<T: Encode> Encode for Vec<T> {
    fn encode(&self, into: &mut Vec<u8>) {
        into.put_varint(self.len() as u64);
        self.iter().for_each(|item| item.encode(into));
    }
}

/// Reads the count of the entries that follow, each of which takes at least `bytes_min`.
pub(crate) fn read_count(reader: &mut Reader, bytes_min: usize) -> Result<usize, CodecError> {
    let claimed = reader.varint()?;
    let count = usize::try_from(claimed).unwrap_or(usize::MAX);
    if count > MESSAGE_ENTRIES_MAX || count > reader.left() / bytes_min {
        return Err(invalid("count of entries", claimed));
    }
    Ok(count)
}

/// The entries that follow on `prev`.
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
