//! Splits a fuzz input into parts and adds valid checksums to them.

use base::checksum::{crc32c, hash64};
use bytes::Bytes;

/// The separator between parts. Unlike a length prefix, it remains valid when the fuzzer inserts or
/// deletes bytes.
const SEPARATOR: &[u8] = b"\n--\n";

/// Splits an input into parts, such as frames, requests or files. Always yields at least one part.
pub(crate) fn parts(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(input);
    std::iter::from_fn(move || {
        let bytes = rest?;
        let end = bytes.windows(SEPARATOR.len()).position(|it| it == SEPARATOR);
        rest = end.and_then(|end| bytes.get(end + SEPARATOR.len()..));
        bytes.get(..end.unwrap_or(bytes.len()))
    })
}

/// Appends a CRC-32C checksum, which is the trailer of most of our files and headers.
pub(crate) fn with_crc(bytes: &[u8]) -> Bytes {
    [bytes, &crc32c(bytes).to_le_bytes()].concat().into()
}

/// Appends the trailing checksum to a data model chunk. Metadata chunks have no checksum and are
/// returned unchanged.
pub(crate) fn sealed_chunk(bytes: &[u8]) -> Bytes {
    if bytes.starts_with(b"TRIMST") {
        [bytes, &hash64(bytes).to_le_bytes()].concat().into()
    } else {
        Bytes::copy_from_slice(bytes)
    }
}

/// Returns the `N` bytes at offset `at`, or `None` if they are out of bounds.
pub(crate) fn field<const N: usize>(bytes: &mut [u8], at: usize) -> Option<&mut [u8; N]> {
    bytes.get_mut(at..)?.first_chunk_mut()
}
