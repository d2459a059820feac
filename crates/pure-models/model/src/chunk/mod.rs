//! Splits a state into chunks with content-defined boundaries. This module does not depend on the
//! rest of the crate.
//!
//! ```text
//! chunk     "TRIMST" | format u8 = 2 | kind u8 | items to the end | check u64
//! check     hash64 of everything before it
//! ```
//!
//! Chunks that a write leaves unmodified can be shared with an older checkpoint and do not have to
//! be sent to other nodes, so boundaries should be as stable as possible. With fixed-size chunks,
//! every boundary would shift when an early item grows. Instead, an item of n bytes starts a new
//! chunk with probability n / `MEAN_BYTES`, based on its hash. This makes the mean chunk size
//! independent of the item size, and each boundary depends only on its own item.
//!
//! There are two exceptions. No boundary is placed before a chunk reaches `CONTENT_CUT_BYTES_MIN`,
//! because each chunk is a separate file. And a boundary is forced before a chunk would exceed
//! `CHUNK_BYTES_TARGET`. If a write moves a forced boundary, the old and new chunks realign at the
//! next boundary they have in common.

mod error;
pub mod layout;
pub mod moves;

pub mod value;

use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::{Reader, Writer};
use base::limits::{
    CHUNK_BYTES_MAX, CHUNK_BYTES_TARGET, CHUNKS_MAX, SEQUENCE_BYTES_MAX, SHARD_BYTES_MAX,
    STATE_BYTES_MAX,
};
use bytes::Bytes;
pub use error::SnapshotError;

/// The first bytes of every chunk.
const MAGIC: &[u8; 6] = b"TRIMST";

/// The current format version. Readers reject all other versions.
const FORMAT: u8 = 2;

/// The head chunk, which holds the log position and the hash of the entire state.
pub(crate) const HEAD: u8 = 1;
/// Chunks that hold each client's last write, for deduplication.
pub(crate) const SEQUENCES: u8 = 2;
/// The first chunk kind available to data models. Chunks must be written in order of their kind.
pub const FIRST_KIND: u8 = 3;
/// Chunks that hold the state of an online rebuild. They follow the data model's chunks, and only
/// exist from cluster version 3 on.
pub(crate) const CATCH_UP: u8 = 252;
/// Chunks that hold the locations of large values (see [`layout`]).
pub(crate) const PLACES: u8 = 253;
/// Chunks that hold the large values themselves. They come last.
pub(crate) const VALUES: u8 = 254;

/// The size of the chunk header: magic number, format and kind.
const HEAD_BYTES: usize = MAGIC.len() + 2;
/// The size of the trailing checksum.
const CHECK_BYTES: usize = 8;

/// The minimum chunk size for a content-defined boundary.
const CONTENT_CUT_BYTES_MIN: usize = 64 << 10;

/// An item of this size always qualifies as a boundary.
const MEAN_BYTES: u64 = 256 << 10;

const _: () = assert!(
    CONTENT_CUT_BYTES_MIN + (MEAN_BYTES as usize) < CHUNK_BYTES_TARGET,
    "forced chunk boundaries must be rare"
);

/// Returns an upper bound on the number of chunks for a state with the given accounted bytes in
/// memory and on disk. The bound holds for any items and hashes.
///
/// A chunk can only be smaller than the minimum size if it is the last of its kind, or if the next
/// item forces a boundary. In the latter case, this chunk and the next together exceed
/// [`CHUNK_BYTES_TARGET`]. The average chunk therefore has at least the minimum size.
const fn chunks_max(state_bytes: u64, value_bytes: u64) -> u64 {
    // A data model's accounted size covers at least the encoding of each item and the location of
    // its value.
    let items = (state_bytes + SEQUENCE_BYTES_MAX) / CONTENT_CUT_BYTES_MIN as u64;
    // Up to half of the value chunks' bytes can be garbage if checkpoints fall behind on moving
    // values.
    let values = 2 * value_bytes / layout::VALUES_BYTES_TARGET as u64;
    let last_of_kind = u8::MAX as u64;
    items + values + last_of_kind + layout::SMALL_CHUNKS_MAX as u64
}

// Leave headroom, since in-flight writes and writes that a full keyspace still accepts can exceed
// the quota.
const _: () = assert!(
    chunks_max(STATE_BYTES_MAX + STATE_BYTES_MAX / 2, SHARD_BYTES_MAX + STATE_BYTES_MAX / 2)
        <= CHUNKS_MAX as u64,
    "a manifest must be able to list the chunks of the largest state"
);

/// A chunk that is being filled.
pub(crate) struct ChunkBuilder {
    /// The chunk so far, followed by the item being written.
    pub(crate) bytes: Vec<u8>,
    /// The offset of the item being written.
    kept: usize,
}

impl ChunkBuilder {
    pub(crate) fn begin(kind: u8) -> Self {
        Self::with_capacity(kind, CHUNK_BYTES_TARGET)
    }

    fn with_capacity(kind: u8, capacity: usize) -> Self {
        let mut bytes = Vec::with_capacity(capacity);
        bytes.extend_from_slice(MAGIC);
        bytes.put_u8(FORMAT);
        bytes.put_u8(kind);
        Self { bytes, kept: HEAD_BYTES }
    }

    /// Returns true if the chunk has no items yet.
    pub(crate) const fn is_empty(&self) -> bool {
        self.kept == HEAD_BYTES
    }

    /// Keeps the item that was just written, or removes it if it should start the next chunk.
    /// Returns true if the item was kept.
    pub(crate) fn keep(&mut self, hash: u64) -> bool {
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
        let by_hash = self.kept >= CONTENT_CUT_BYTES_MIN && drawn < size as u128;
        by_hash || self.bytes.len() + CHECK_BYTES > CHUNK_BYTES_TARGET
    }

    pub(crate) fn seal(self) -> Bytes {
        let mut bytes = self.bytes;
        let check = hash64(&bytes);
        bytes.put_u64(check);
        base::invariant!(I90, bytes.len() <= CHUNK_BYTES_MAX, "{} bytes", bytes.len());
        // Converting to a boxed slice releases the spare capacity.
        bytes.into_boxed_slice().into()
    }
}

/// Fills one chunk from `items`. `write` encodes an item and returns its hash; its last argument is
/// true for the first item in the chunk. Returns the chunk (`None` if it is empty) and the item
/// that starts the next chunk.
pub fn fill<T>(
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

/// Returns true if the chunk holds large values. Only the header is inspected.
#[must_use]
pub fn holds_values(chunk: &[u8]) -> bool {
    is_of_kind(chunk, VALUES)
}

/// Returns true if the chunk holds the locations of large values, which differ between replicas.
/// Only the header is inspected.
#[must_use]
pub fn holds_places(chunk: &[u8]) -> bool {
    is_of_kind(chunk, PLACES)
}

fn is_of_kind(chunk: &[u8], kind: u8) -> bool {
    chunk.starts_with(MAGIC) && chunk.get(MAGIC.len()..HEAD_BYTES) == Some(&[FORMAT, kind])
}

/// Verifies a chunk, and returns its kind and a reader over its items.
pub(crate) fn open(chunk: &Bytes) -> Result<(u8, Reader), SnapshotError> {
    let mut reader = Reader::new(chunk.clone());
    if reader.take(MAGIC.len()).is_ok_and(|magic| magic[..] != MAGIC[..]) {
        return Err(SnapshotError::NotOurs);
    }
    let format = reader.u8()?;
    let kind = reader.u8()?;
    if format != FORMAT {
        return Err(SnapshotError::Format { got: format });
    }
    let size = reader.left().checked_sub(CHECK_BYTES).ok_or(SnapshotError::Damaged)?;
    let items = reader.take(size)?;
    let covered = chunk.len() - CHECK_BYTES;
    let check = reader.u64()?;
    if chunk.get(..covered).is_none_or(|covered| hash64(covered) != check) {
        return Err(SnapshotError::Damaged);
    }
    Ok((kind, Reader::new(items)))
}

/// Returns a [`SnapshotError::Contradiction`] with the description `what` if `wrong` is true.
pub const fn reject_if(wrong: bool, what: &'static str) -> Result<(), SnapshotError> {
    if wrong { Err(SnapshotError::Contradiction { what }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a client picked znodes whose hashes all started a new chunk. The resulting
    /// checkpoint had 40,503 chunks and could not be read at startup.
    #[test]
    fn full_state_fits_in_a_manifest_for_any_items() {
        let forces_cuts = [1, CHUNK_BYTES_TARGET];
        for sizes in [&[65_600][..], &[1024], &[64 << 10, 1], &forces_cuts] {
            let total: usize = 16 << 20;
            let count = total / sizes.iter().sum::<usize>() * sizes.len();
            let mut items = sizes.iter().cycle().take(count);
            let mut next = items.next();
            let mut chunks = 0;
            while let Some(first) = next {
                let rest = [first].into_iter().chain(&mut items);
                (_, next) = fill(FIRST_KIND, rest, |out, size, _| {
                    out.extend_from_slice(&vec![0; **size]);
                    0
                });
                chunks += 1;
            }
            let of_full_state = chunks * (STATE_BYTES_MAX / total as u64);
            assert!(of_full_state <= CHUNKS_MAX as u64, "{sizes:?}: {of_full_state} chunks");
        }
    }
}
