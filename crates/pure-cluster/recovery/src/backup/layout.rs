//! The sizes of the parts of a backup.

/// The data before the final SHA-256 is padded to a multiple of this.
const ALIGN_BYTES: u64 = 512;

/// Length and id, before each chunk.
pub(super) const LISTED_BYTES: usize = 36;

/// Chunk count, total size and checkpoint id, which follow the zero length that ends the chunk list.
pub(super) const TOTALS_BYTES: usize = 48;

/// The number of zero bytes between the totals, which end at `end`, and the SHA-256.
pub(super) const fn padding(end: u64) -> usize {
    (end.next_multiple_of(ALIGN_BYTES) - end) as usize
}
