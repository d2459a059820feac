//! Cuts a state into chunks with content-defined boundaries. It uses nothing else of the crate.
//!
//! ```text
//! chunk     "TRIMST" | format u8 = 2 | kind u8 | items to the end | check u64
//! check     hash64 of everything before it
//! ```
//!
//! The boundaries decide how many chunks survive a change unmodified; those can be shared with an older checkpoint
//! and need not be sent. Fixed-size boundaries would all shift when an early item grows. Instead, an item of n bytes
//! starts a chunk with probability n / [`MEAN_BYTES`], decided by its hash. The mean chunk size is thus independent
//! of item size, and a boundary depends only on its item, with two exceptions: there is none before [`LEAST_BYTES`],
//! because each chunk is a file, and one is forced before `CHUNK_BYTES_AIM` is exceeded. If a change moves a forced
//! boundary, old and new boundaries realign at the next one that both allow.

mod error;
pub mod layout;

pub mod value;

use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::{Reader, Writer};
use base::limits::{
    CHUNK_BYTES_AIM, CHUNK_BYTES_MAX, CHUNKS_MAX, SEQUENCE_BYTES_MAX, SHARD_BYTES_MAX,
    STATE_BYTES_MAX,
};
use bytes::Bytes;
pub use error::SnapshotError;

/// The first bytes of every chunk.
const MAGIC: &[u8; 6] = b"TRIMST";

/// The format that is written. A reader refuses every other one.
const FORMAT: u8 = 2;

/// The head, with the log position and the hash of the whole state.
pub(crate) const HEAD: u8 = 1;
/// The last write of each client.
pub(crate) const SEQUENCES: u8 = 2;
/// The first kind that a data model may use. Kinds must not decrease from chunk to chunk.
pub const FIRST_KIND: u8 = 3;
/// Where the large values are ([`layout`]). These chunks follow those of the data model.
pub(crate) const PLACES: u8 = 253;
/// The large values. These chunks come last.
pub(crate) const VALUES: u8 = 254;

/// Magic, format and kind.
const HEAD_BYTES: usize = MAGIC.len() + 2;
/// The trailing checksum.
const CHECK_BYTES: usize = 8;

/// The minimum chunk size for a content-defined boundary.
const LEAST_BYTES: usize = 64 << 10;

/// An item of this size always qualifies as a boundary.
const MEAN_BYTES: u64 = 256 << 10;

const _: () = assert!(LEAST_BYTES + (MEAN_BYTES as usize) < CHUNK_BYTES_AIM, "few cuts are forced");

/// The most chunks that a state with these accounted bytes in memory and on disk has, whatever its items and their hashes are.
///
/// A chunk is below its least size only if it is the last of its kind, or if the next item forces a cut. In the second
/// case it exceeds [`CHUNK_BYTES_AIM`] together with the next chunk. So chunks have their least size on average.
const fn chunks_max(state_bytes: u64, value_bytes: u64) -> u64 {
    // A data model accounts for at least the bytes of each item, and of the place of its value.
    let items = (state_bytes + SEQUENCE_BYTES_MAX) / LEAST_BYTES as u64;
    // Up to half of them is garbage while checkpoints cannot keep up with moving values.
    let values = 2 * value_bytes / layout::VALUES_BYTES_AIM as u64;
    let last_of_kind = u8::MAX as u64;
    items + values + last_of_kind + layout::SMALL_CHUNKS_MAX as u64
}

// Writes in flight, and those that a full keyspace still takes, may exceed the quota.
const _: () = assert!(
    chunks_max(STATE_BYTES_MAX + STATE_BYTES_MAX / 2, SHARD_BYTES_MAX + STATE_BYTES_MAX / 2)
        <= CHUNKS_MAX as u64,
    "a manifest lists every state"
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
        Self::with_capacity(kind, CHUNK_BYTES_AIM)
    }

    fn with_capacity(kind: u8, capacity: usize) -> Self {
        let mut bytes = Vec::with_capacity(capacity);
        bytes.extend_from_slice(MAGIC);
        bytes.put_u8(FORMAT);
        bytes.put_u8(kind);
        Self { bytes, kept: HEAD_BYTES }
    }

    /// Whether nothing is in it yet.
    pub(crate) const fn is_empty(&self) -> bool {
        self.kept == HEAD_BYTES
    }

    /// Keeps the item that was just written, or removes it if it starts the next chunk. Returns whether it was kept.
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
        let by_hash = self.kept >= LEAST_BYTES && drawn < size as u128;
        by_hash || self.bytes.len() + CHECK_BYTES > CHUNK_BYTES_AIM
    }

    pub(crate) fn seal(self) -> Bytes {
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

/// Whether a chunk holds large values. Its content is not checked.
#[must_use]
pub fn holds_values(chunk: &[u8]) -> bool {
    is_of_kind(chunk, VALUES)
}

/// Whether a chunk says where large values are, which differs between replicas. Its content is not checked.
#[must_use]
pub fn holds_places(chunk: &[u8]) -> bool {
    is_of_kind(chunk, PLACES)
}

fn is_of_kind(chunk: &[u8], kind: u8) -> bool {
    chunk.starts_with(MAGIC) && chunk.get(MAGIC.len()..HEAD_BYTES) == Some(&[FORMAT, kind])
}

/// The kind of a chunk, and a reader of its items.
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

/// Fails with a contradiction named `what` if `wrong` holds.
pub const fn refuse_if(wrong: bool, what: &'static str) -> Result<(), SnapshotError> {
    if wrong { Err(SnapshotError::Contradiction { what }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client chose znodes whose hashes all start a chunk. The checkpoint had 40,503 chunks, and no start could read it.
    #[test]
    fn a_manifest_lists_a_full_state_however_its_items_are_chosen() {
        let forces_cuts = [1, CHUNK_BYTES_AIM];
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
