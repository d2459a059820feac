//! Defines the sizes of the parts of a backup.

/// The data before the final SHA-256 is padded to a multiple of this size.
const ALIGN_BYTES: u64 = 512;

/// The size of the length and ID that precede each chunk.
pub(super) const LISTED_BYTES: usize = 36;

/// The size of the totals: the chunk count, total size and checkpoint ID. They follow the zero
/// length that terminates the chunk list.
pub(super) const TOTALS_BYTES: usize = 48;

/// Returns the number of zero bytes needed between the totals, which end at offset `end`, and the
/// SHA-256.
pub(super) const fn padding(end: u64) -> usize {
    (end.next_multiple_of(ALIGN_BYTES) - end) as usize
}
