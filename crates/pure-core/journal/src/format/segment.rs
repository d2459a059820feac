//! The names and headers of segment files.
//!
//! The log is stored as a sequence of preallocated files called segments. Each starts with a header
//! block ([`SegmentHead`]), which is followed by [records](crate::record) and then by unused space.

use crate::format::record::Owner;
use crate::format::reserved::{FileError, Needs, open_with, put_owner_with};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::Lsn;
use base::checksum::crc32c;
use base::cipher::KeyId;
use base::codec::Writer;
use bytes::Bytes;

/// The size of a segment's header block in bytes. The first record follows it directly.
pub const HEAD_BYTES: usize = 4096;

const MAGIC: &[u8; 8] = b"TRIMWAL\0";
const CRC_AT: usize = HEAD_BYTES - 4;

/// The header block of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentHead {
    /// The owner of the log.
    pub owner: Owner,
    /// The lane number.
    pub lane: u16,
    /// The segment number, which also appears in the file name.
    pub number: u64,
    /// A counter that is one higher than in the previous segment. A recycled file still contains
    /// records from its earlier use, and those are ignored because their generation differs.
    pub generation: u64,
    /// The size of the file in bytes.
    pub size: u64,
    /// The LSN of the segment's first record. All earlier records are durable, because the header
    /// is only written after they have been synced.
    pub first: Lsn,
    /// The `prev_hash` of the segment's first record.
    pub prev_hash: u64,
    /// The data key that the records are encrypted with. Files are not recycled across a key
    /// rotation, so the file contains no data under any other key.
    pub key: KeyId,
}

/// A segment file that is no longer part of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RetiredSegment {
    /// The segment number in the file name.
    pub(crate) number: u64,
    /// The size of the file in bytes.
    pub(crate) size: u64,
    /// True if the file is known to contain only records that use the current key.
    pub(crate) is_reusable: bool,
}

/// Returns the file name of a segment.
#[must_use]
pub fn file_name(lane: u16, number: u64) -> String {
    format!("wal-{lane}-{number:016x}.seg")
}

/// Parses a file name and returns the segment number, or `None` if the file is not a segment of
/// `lane`.
#[must_use]
pub fn number_of(lane: u16, name: &str) -> Option<u64> {
    let digits = name.strip_prefix(&format!("wal-{lane}-"))?.strip_suffix(".seg")?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    (file_name(lane, number) == name).then_some(number)
}

/// Encodes a segment header.
#[must_use]
pub fn encode(head: &SegmentHead) -> Bytes {
    let mut block = Vec::with_capacity(HEAD_BYTES);
    put_owner_with(MAGIC, Needs { features: 0, key: head.key }, &head.owner, &mut block);
    block.put_u16(head.lane);
    block.put_u64(head.number);
    block.put_u64(head.generation);
    block.put_u64(head.size);
    block.put_u64(head.first.0);
    block.put_u64(head.prev_hash);
    block.resize(CRC_AT, 0);
    block.put_u32(crc32c(&block));
    block.into()
}

/// Decodes a segment header from the first [`HEAD_BYTES`] of a file. Fails for a newly allocated
/// segment that was never opened, because the block is all zeros. Never panics.
pub fn decode(block: &[u8]) -> Result<SegmentHead, FileError> {
    let (owner, Needs { key, .. }, mut reader) =
        open_with(MAGIC, 0, &Bytes::copy_from_slice(block))?;
    Ok(SegmentHead {
        owner,
        lane: reader.u16()?,
        number: reader.u64()?,
        generation: reader.u64()?,
        size: reader.u64()?,
        first: Lsn(reader.u64()?),
        prev_hash: reader.u64()?,
        key,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{ClusterId, Incarnation, NodeId};

    fn head() -> SegmentHead {
        SegmentHead {
            owner: Owner { cluster: ClusterId(1), node: NodeId(2), incarnation: Incarnation(3) },
            lane: 4,
            number: 5,
            generation: 6,
            size: 7,
            first: Lsn(8),
            prev_hash: 9,
            key: KeyId(10),
        }
    }

    #[test]
    fn segment_header_round_trips() {
        let block = encode(&head());
        assert_eq!(block.len(), HEAD_BYTES);
        assert_eq!(decode(&block), Ok(head()));
    }

    #[test]
    fn every_flipped_byte_and_a_truncated_header_are_detected() {
        let block = encode(&head());
        let is_bad = |bytes: &[u8]| matches!(decode(bytes), Err(FileError::Bad(_)));
        for at in 0..HEAD_BYTES {
            let mut bytes = block.to_vec();
            bytes[at] ^= 0x40;
            assert!(is_bad(&bytes), "at {at}");
        }
        assert!(is_bad(&block[..HEAD_BYTES - 1]));
        assert!(is_bad(&[]));
        assert!(is_bad(&[0; HEAD_BYTES]));
    }

    #[test]
    fn only_the_canonical_file_name_parses_as_a_segment_of_the_lane() {
        assert_eq!(file_name(3, 0x1f), "wal-3-000000000000001f.seg");
        assert_eq!(number_of(3, "wal-3-000000000000001f.seg"), Some(0x1f));
        for other in [
            "wal-3-1f.seg",
            "wal-3-000000000000001F.seg",
            "wal-3-+00000000000001f.seg",
            "wal-30-000000000000001f.seg",
            "wal-3-000000000000001f.seg.tmp",
            "node.id",
        ] {
            assert_eq!(number_of(3, other), None, "{other}");
        }
    }
}
