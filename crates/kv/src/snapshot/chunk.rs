//! Chunk framing and content-defined chunk boundaries.
//!
//! ```text
//! chunk     "TRIMKV" | format u8 = 1 | kind u8 | items to the end | check u64
//! check     hash64 of everything before it
//! ```
//!
//! The boundaries decide how many chunks survive a change unmodified; those can be shared with an older checkpoint
//! and need not be sent. Fixed-size boundaries would all shift when an early item grows. Instead, an item of n bytes
//! starts a chunk with probability n / [`MEAN_BYTES`], decided by its hash. The mean chunk size is thus independent
//! of item size, and a boundary depends only on its item, with two exceptions: there is none before [`LEAST_BYTES`],
//! because each chunk is a file, and one is forced before `CHUNK_BYTES_AIM` is exceeded. If a change moves a forced
//! boundary, old and new boundaries realign at the next one that both allow.

use super::error::SnapshotError;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::{Reader, Writer};
use base::limits::{CHUNK_BYTES_AIM, CHUNK_BYTES_MAX};
use bytes::Bytes;

/// The first bytes of every chunk.
const MAGIC: &[u8; 6] = b"TRIMKV";

/// The format that is written. A reader refuses every other one.
const FORMAT: u8 = 1;

/// The head, with the expected totals.
pub(super) const HEAD: u8 = 1;
/// Leases, by id.
pub(super) const LEASES: u8 = 2;
/// Last writes, by client.
pub(super) const SEQUENCES: u8 = 3;
/// Versions, by key and revision.
pub(super) const KEYS: u8 = 4;

/// Magic, format and kind.
const HEAD_BYTES: usize = MAGIC.len() + 2;
/// The trailing checksum.
const CHECK_BYTES: usize = 8;

/// The minimum chunk size for a content-defined boundary.
const LEAST_BYTES: usize = 64 << 10;

/// An item of this size always qualifies as a boundary.
const MEAN_BYTES: u64 = 256 << 10;

const _: () = assert!(LEAST_BYTES + (MEAN_BYTES as usize) < CHUNK_BYTES_AIM, "few cuts are forced");

/// A chunk that is being filled.
pub(super) struct ChunkBuilder {
    /// The chunk so far, followed by the item being written.
    pub(super) bytes: Vec<u8>,
    /// The offset of the item being written.
    kept: usize,
}

impl ChunkBuilder {
    pub(super) fn begin(kind: u8) -> Self {
        let mut bytes = Vec::with_capacity(CHUNK_BYTES_AIM);
        bytes.extend_from_slice(MAGIC);
        bytes.put_u8(FORMAT);
        bytes.put_u8(kind);
        Self { bytes, kept: HEAD_BYTES }
    }

    /// Whether nothing is in it yet.
    pub(super) const fn is_empty(&self) -> bool {
        self.kept == HEAD_BYTES
    }

    /// Keeps the item that was just written, or removes it if it starts the next chunk. Returns whether it was kept.
    pub(super) fn keep(&mut self, hash: u64) -> bool {
        let size = self.bytes.len() - self.kept;
        let stays = self.is_empty() || !self.is_cut(hash, size);
        if stays {
            self.kept = self.bytes.len();
        } else {
            self.bytes.truncate(self.kept);
        }
        stays
    }

    fn is_cut(&self, hash: u64, size: usize) -> bool {
        let drawn = (u128::from(hash) * u128::from(MEAN_BYTES)) >> 64;
        let by_hash = self.kept >= LEAST_BYTES && drawn < size as u128;
        by_hash || self.bytes.len() + CHECK_BYTES > CHUNK_BYTES_AIM
    }

    pub(super) fn seal(self) -> Bytes {
        let mut bytes = self.bytes;
        let check = hash64(&bytes);
        bytes.put_u64(check);
        base::invariant!(I90, bytes.len() <= CHUNK_BYTES_MAX, "{} bytes", bytes.len());
        // Releases the spare capacity.
        bytes.into_boxed_slice().into()
    }
}

/// Fills one chunk from `items`. `write` encodes an item, given whether it is the chunk's first, and returns its
/// hash. Returns the chunk, unless it is empty, and the first item of the next chunk.
pub(super) fn fill<T>(
    kind: u8,
    items: impl Iterator<Item = T>,
    mut write: impl FnMut(&mut Vec<u8>, &T, bool) -> u64,
) -> (Option<Bytes>, Option<T>) {
    let mut builder = ChunkBuilder::begin(kind);
    for item in items {
        let first = builder.is_empty();
        let hash = write(&mut builder.bytes, &item, first);
        if !builder.keep(hash) {
            return (Some(builder.seal()), Some(item));
        }
    }
    let chunk = (!builder.is_empty()).then(|| builder.seal());
    (chunk, None)
}

/// The kind of a chunk, and a reader of its items.
pub(super) fn open(chunk: &Bytes) -> Result<(u8, Reader), SnapshotError> {
    let mut reader = Reader::new(chunk.clone());
    if reader.take(MAGIC.len()).is_ok_and(|magic| magic[..] != MAGIC[..]) {
        return Err(SnapshotError::NotOurs);
    }
    let (format, kind) = (reader.u8()?, reader.u8()?);
    if format != FORMAT {
        return Err(SnapshotError::Format { got: format });
    }
    let size = reader.left().checked_sub(CHECK_BYTES).ok_or(SnapshotError::Damaged)?;
    let items = reader.take(size)?;
    let (covered, check) = (chunk.len() - CHECK_BYTES, reader.u64()?);
    if chunk.get(..covered).is_none_or(|covered| hash64(covered) != check) {
        return Err(SnapshotError::Damaged);
    }
    match kind {
        HEAD..=KEYS => Ok((kind, Reader::new(items))),
        _ => Err(SnapshotError::Kind { got: kind }),
    }
}
