//! The byte layout of a record: a fixed-size header followed by the body, each with its own
//! checksum. See docs/internals/formats.md.

use super::types::{Record, RecordKind, RecordLink, Seal};
use alloc::vec::Vec;
use base::checksum::{crc32c, crc32c_append, hash64};
use base::codec::{CodecError, Reader, Writer};
use base::{Ballot, Era, GroupId, Incarnation, Index, Lsn, NodeId};
use bytes::Bytes;

/// The version of the record format. This release reads and writes only this version.
pub const FORMAT: u8 = 1;

/// The size of a record header in bytes.
pub const HEADER_BYTES: usize = 112;

/// The size of the original ballot (round and node) that is prepended to the body of an inherited
/// entry. See [`crate::slot`].
pub const ORIGIN_BYTES: usize = 16;

/// The alignment of records within a segment, in bytes.
pub const ALIGN: usize = 8;

const HEADER_WORDS: u8 = (HEADER_BYTES / ALIGN) as u8;
/// The byte range in the header that holds the body's length and checksum.
const BODY_FIELDS: core::ops::Range<usize> = 96..104;
const FLAG_CUT: u16 = 1;
const FLAG_KEEP: u16 = 2;
const FLAG_INHERITED: u16 = 4;
const KIND_ENTRY: u8 = 1;
const KIND_VOTE: u8 = 2;
const KIND_WATERMARK: u8 = 3;
const KIND_RESTORE: u8 = 4;
const KIND_CUT: u8 = 6;
const KIND_SLOT: u8 = 5;
const KIND_AGAIN: u8 = 7;

const _: () = assert!(HEADER_BYTES.is_multiple_of(ALIGN), "the body must be aligned");
const _: () = assert!(
    base::limits::ENTRY_BYTES_MAX <= u32::MAX as usize,
    "the body length must fit in a u32"
);

impl Record {
    /// Returns the number of bytes that the record occupies in a segment.
    #[must_use]
    pub const fn stored_bytes(&self) -> usize {
        stored_bytes(self.body.len())
    }
}

/// Returns the number of bytes that a record occupies in a segment, given the size of its body.
#[must_use]
pub const fn stored_bytes(body: usize) -> usize {
    HEADER_BYTES + body.next_multiple_of(ALIGN)
}

/// The result of trying to decode a record at some offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DecodedRecord {
    /// The bytes are all zero, so nothing has been written here.
    Nothing,
    /// The bytes are not a valid record header for this segment.
    BadHeader,
    /// The header is valid, but the body is incomplete or fails its checksum.
    BadBody {
        /// The record's position in the log.
        link: RecordLink,
        /// The number of bytes that the record would occupy if it were complete.
        stored: usize,
    },
    /// The header is valid, but uses a format that this release does not support.
    Unknown {
        /// The name of the unsupported field.
        what: &'static str,
        /// The value of that field.
        got: u64,
    },
    /// An intact record.
    Good {
        /// The record's position in the log.
        link: RecordLink,
        /// The decoded record. Its body is a slice of the input to [`decode`].
        record: Record,
        /// The hash of the header, which the next record stores as its `prev_hash`.
        hash: u64,
        /// The number of bytes that the record occupies.
        stored: usize,
    },
}

/// Writes the header of `record` to `out` and returns its hash.
pub fn encode_header(record: &Record, link: &RecordLink, seal: &Seal, out: &mut Vec<u8>) -> u64 {
    let start = out.len();
    put_fields(record, link, seal, out);
    complete_header(out.get_mut(start..).unwrap_or_default(), &record.body, seal)
}

/// Fills in the body length and both checksums of a header written by [`put_fields`], and returns
/// the header's hash.
pub(super) fn complete_header(header: &mut [u8], body: &[u8], seal: &Seal) -> u64 {
    if let Some(place) = header.get_mut(BODY_FIELDS) {
        let fields = u64::from(crc32c(body)) << 32 | body.len() as u64;
        place.copy_from_slice(&fields.to_le_bytes());
    }
    if let Some((checksum, fields)) = header.split_first_chunk_mut() {
        *checksum = crc32c_append(seal.seed, fields).to_le_bytes();
    }
    hash64(header)
}

/// Reverses [`complete_header`] by zeroing the body length and the checksums.
pub(super) fn fields_of(mut header: [u8; HEADER_BYTES]) -> [u8; HEADER_BYTES] {
    for filled_later in [0..4, BODY_FIELDS] {
        header.get_mut(filled_later).unwrap_or_default().fill(0);
    }
    header
}

/// Writes a header in which the body length and the checksums are still zero.
pub(super) fn put_fields(record: &Record, link: &RecordLink, seal: &Seal, out: &mut Vec<u8>) {
    base::invariant!(I31, link.durable < link.lsn);
    let mut distance = 0;
    let (kind, entry_kind, index, ballot, log_time, flags) = match record.kind {
        RecordKind::Entry { index, ballot, entry_kind, log_time, distance: below, cut } => {
            distance = below;
            (KIND_ENTRY, entry_kind, index, ballot, log_time, if cut { FLAG_CUT } else { 0 })
        }
        RecordKind::Vote { ballot } => (KIND_VOTE, 0, Index::ZERO, ballot, 0, 0),
        RecordKind::Watermark => (KIND_WATERMARK, 0, Index::ZERO, Ballot::ZERO, 0, 0),
        RecordKind::Committed { index } => (KIND_WATERMARK, 0, index, Ballot::ZERO, 0, 0),
        RecordKind::Restore { index, ballot, keep } => {
            (KIND_RESTORE, 0, index, ballot, 0, if keep { FLAG_KEEP } else { 0 })
        }
        RecordKind::Cut { index } => (KIND_CUT, 0, index, Ballot::ZERO, 0, 0),
        RecordKind::Slot { index, accepted, entry_kind, log_time, distance: below, inherited } => {
            distance = below;
            let flags = if inherited { FLAG_INHERITED } else { 0 };
            (KIND_SLOT, entry_kind, index, accepted, log_time, flags)
        }
        // The first index is stored in the `log_time` field.
        RecordKind::Again { first, last, accepted, distance: below } => {
            distance = below;
            (KIND_AGAIN, 0, last, accepted, first.0, 0)
        }
    };
    out.reserve(HEADER_BYTES);
    out.put_u32(0);
    out.put_u8(FORMAT);
    out.put_u8(HEADER_WORDS);
    out.put_u8(kind);
    out.put_u8(entry_kind);
    out.put_u64(seal.generation);
    out.put_u64(link.lsn.0);
    out.put_u64(link.durable.0);
    out.put_u64(record.group.0);
    out.put_u64(record.incarnation.0);
    out.put_u64(record.era.0);
    out.put_u64(index.0);
    out.put_u64(ballot.round);
    out.put_u64(ballot.node.0);
    out.put_u64(log_time);
    out.put_u64(link.prev_hash);
    out.put_u64(0);
    out.put_u16(flags);
    out.put_u16(0);
    out.put_u32(distance);
}

/// Decodes the record at the start of `bytes`, which should extend to the end of the segment. Never
/// panics.
#[must_use]
pub fn decode(bytes: &Bytes, seal: &Seal) -> DecodedRecord {
    let Some(header) = header_of(bytes, seal) else {
        let front = bytes.get(..HEADER_BYTES.min(bytes.len())).unwrap_or_default();
        return if is_zero(front) { DecodedRecord::Nothing } else { DecodedRecord::BadHeader };
    };
    match parse(bytes.slice_ref(header)) {
        Ok(fields) => with_body(bytes, header, fields),
        Err(CodecError::Invalid { what, got }) => DecodedRecord::Unknown { what, got },
        Err(_) => DecodedRecord::BadHeader,
    }
}

/// Returns true if `bytes` could start with a record header. This must be fast, because recovery
/// calls it at every aligned offset of a segment.
pub(crate) fn may_begin(bytes: &[u8], seal: &Seal) -> bool {
    bytes.get(8..16).is_some_and(|generation| generation == seal.generation.to_le_bytes())
}

/// Returns true if the first 16 bytes look like a header of this generation. The rest of the header
/// may be incomplete.
pub(crate) fn starts_like_header(bytes: &[u8], seal: &Seal) -> bool {
    may_begin(bytes, seal) && bytes.get(4..6) == Some(&[FORMAT, HEADER_WORDS])
}

/// Returns the header at the start of `bytes` if its checksum is valid for this segment.
fn header_of<'a>(bytes: &'a [u8], seal: &Seal) -> Option<&'a [u8]> {
    let words = *bytes.get(5)?;
    if !may_begin(bytes, seal) || words < HEADER_WORDS {
        return None;
    }
    let header = bytes.get(..usize::from(words) * ALIGN)?;
    let (crc, fields) = header.split_first_chunk::<4>()?;
    (u32::from_le_bytes(*crc) == crc32c_append(seal.seed, fields)).then_some(header)
}

/// The decoded fields of a record header.
struct HeaderFields {
    link: RecordLink,
    group: GroupId,
    incarnation: Incarnation,
    era: Era,
    kind: RecordKind,
    body_bytes: usize,
    body_crc: u32,
}

fn parse(header: Bytes) -> Result<HeaderFields, CodecError> {
    let mut reader = Reader::new(header);
    reader.u32()?;
    expect("record format", u64::from(FORMAT), u64::from(reader.u8()?))?;
    expect("header length", u64::from(HEADER_WORDS), u64::from(reader.u8()?))?;
    let kind = reader.u8()?;
    let entry_kind = reader.u8()?;
    reader.u64()?;
    let lsn = Lsn(reader.u64()?);
    let durable = Lsn(reader.u64()?);
    let group = GroupId(reader.u64()?);
    let incarnation = Incarnation(reader.u64()?);
    let era = Era(reader.u64()?);
    let index = Index(reader.u64()?);
    let ballot = Ballot::new(reader.u64()?, NodeId(reader.u64()?));
    let log_time = reader.u64()?;
    let link = RecordLink { lsn, durable, prev_hash: reader.u64()? };
    let body_bytes = reader.u32()? as usize;
    let body_crc = reader.u32()?;
    let flags = reader.u16()?;
    reader.u16()?;
    let distance = reader.u32()?;
    let known = match kind {
        KIND_ENTRY => FLAG_CUT,
        KIND_RESTORE => FLAG_KEEP,
        KIND_SLOT => FLAG_INHERITED,
        _ => 0,
    };
    let kind = match kind {
        KIND_ENTRY => {
            let cut = flags & FLAG_CUT != 0;
            RecordKind::Entry { index, ballot, entry_kind, log_time, distance, cut }
        }
        KIND_VOTE => RecordKind::Vote { ballot },
        KIND_WATERMARK if index == Index::ZERO => RecordKind::Watermark,
        KIND_WATERMARK => RecordKind::Committed { index },
        KIND_RESTORE => RecordKind::Restore { index, ballot, keep: flags & FLAG_KEEP != 0 },
        KIND_CUT => RecordKind::Cut { index },
        KIND_SLOT => {
            let accepted = ballot;
            let inherited = flags & FLAG_INHERITED != 0;
            if inherited && body_bytes < ORIGIN_BYTES {
                return Err(CodecError::Invalid { what: "body length", got: body_bytes as u64 });
            }
            RecordKind::Slot { index, accepted, entry_kind, log_time, distance, inherited }
        }
        KIND_AGAIN => {
            RecordKind::Again { first: Index(log_time), last: index, accepted: ballot, distance }
        }
        other => return Err(CodecError::Invalid { what: "record kind", got: u64::from(other) }),
    };
    expect("record flags", 0, u64::from(flags & !known))?;
    Ok(HeaderFields { link, group, incarnation, era, kind, body_bytes, body_crc })
}

fn expect(what: &'static str, wanted: u64, got: u64) -> Result<(), CodecError> {
    if wanted == got { Ok(()) } else { Err(CodecError::Invalid { what, got }) }
}

fn with_body(bytes: &Bytes, header: &[u8], fields: HeaderFields) -> DecodedRecord {
    let HeaderFields { link, group, incarnation, era, kind, body_bytes, body_crc } = fields;
    let stored = stored_bytes(body_bytes);
    let end = HEADER_BYTES + body_bytes;
    let padding = bytes.get(end..stored);
    let body = bytes.get(HEADER_BYTES..end);
    match (body, padding) {
        (Some(body), Some(padding)) if crc32c(body) == body_crc && is_zero(padding) => {
            let record = Record { group, incarnation, era, kind, body: bytes.slice_ref(body) };
            DecodedRecord::Good { link, record, hash: hash64(header), stored }
        }
        _ => DecodedRecord::BadBody { link, stored },
    }
}

/// Returns true if all bytes are zero. A nearly empty segment has 64 MiB of zeros, so this checks
/// whole blocks without branching.
pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(512).all(|block| block.iter().fold(0, |any, byte| any | byte) == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::record::types::Owner;
    use base::ClusterId;
    use proptest::prelude::*;

    fn seal() -> Seal {
        let cluster = ClusterId(1);
        let node = NodeId(2);
        let incarnation = Incarnation(3);
        Seal::new(&Owner { cluster, node, incarnation }, 4, 5)
    }

    fn stored(body: &[u8]) -> Vec<u8> {
        let kind = RecordKind::Vote { ballot: Ballot::new(6, NodeId(2)) };
        let record = Record { kind, body: Bytes::copy_from_slice(body), ..Record::watermark() };
        let link = RecordLink { lsn: Lsn(9), durable: Lsn(8), prev_hash: 7 };
        let mut bytes = Vec::new();
        encode_header(&record, &link, &seal(), &mut bytes);
        bytes.extend_from_slice(body);
        bytes.resize(record.stored_bytes(), 0);
        bytes
    }

    /// Sets the header length to `words`, recomputes the checksum and decodes the record.
    fn with_good_crc(mut bytes: Vec<u8>, words: u8) -> DecodedRecord {
        bytes[5] = words;
        let crc = crc32c_append(seal().seed, &bytes[4..usize::from(words) * ALIGN]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        decode(&bytes.into(), &seal())
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let whole = stored(b"a promise");
        assert_eq!(whole.len(), HEADER_BYTES + 16);
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let found = decode(&bytes.into(), &seal());
            match bit / 8 < HEADER_BYTES {
                true => assert_eq!(found, DecodedRecord::BadHeader, "bit {bit}"),
                false => {
                    assert!(matches!(found, DecodedRecord::BadBody { .. }), "bit {bit}: {found:?}")
                }
            }
        }
    }

    #[test]
    fn record_with_a_truncated_body_still_reports_its_lsn() {
        let whole = Bytes::from(stored(b"a promise"));
        for cut in HEADER_BYTES..whole.len() {
            let DecodedRecord::BadBody { link, .. } = decode(&whole.slice(..cut), &seal()) else {
                panic!("cut at {cut}")
            };
            assert_eq!(link.lsn, Lsn(9));
        }
        assert_eq!(decode(&whole.slice(..HEADER_BYTES - 1), &seal()), DecodedRecord::BadHeader);
    }

    #[test]
    fn zeroed_bytes_decode_as_no_record() {
        for length in [0, 8, HEADER_BYTES, 4096] {
            assert_eq!(decode(&vec![0; length].into(), &seal()), DecodedRecord::Nothing);
        }
    }

    #[test]
    fn record_of_a_newer_format_is_reported_with_the_field_name() {
        let whole = stored(&[1; 200]);
        for (at, what) in [(4, "record format"), (6, "record kind"), (104, "record flags")] {
            let mut bytes = whole.clone();
            bytes[at] = 200;
            let got = 200;
            assert_eq!(with_good_crc(bytes, HEADER_WORDS), DecodedRecord::Unknown { what, got });
        }
        let what = "header length";
        let got = 15;
        assert_eq!(with_good_crc(whole, 15), DecodedRecord::Unknown { what, got });
    }

    proptest! {
        /// Recomputes the checksum, so that arbitrary input reaches the parser.
        #[test]
        fn arbitrary_header_with_a_valid_checksum_is_parsed_without_panic(
            mut bytes in proptest::collection::vec(any::<u8>(), 256..400),
            words in 14u8..32,
            known in any::<bool>(),
        ) {
            bytes[8..16].copy_from_slice(&5u64.to_le_bytes());
            if known {
                bytes[4] = FORMAT;
                bytes[6] %= 8;
                bytes[104..106].fill(0);
            }
            prop_assert_ne!(with_good_crc(bytes, words), DecodedRecord::BadHeader);
        }
    }
}
