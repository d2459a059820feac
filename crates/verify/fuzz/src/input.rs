//! Divides an input into parts, and gives them valid checksums.

use base::checksum::{crc32c, hash64};
use bytes::Bytes;

/// Unlike a length before each part, a separator survives insertions and deletions.
const SEPARATOR: &[u8] = b"\n--\n";

/// The frames, requests or files of an input. There is at least one.
pub(crate) fn parts(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(input);
    std::iter::from_fn(move || {
        let bytes = rest?;
        let end = bytes.windows(SEPARATOR.len()).position(|it| it == SEPARATOR);
        rest = end.and_then(|end| bytes.get(end + SEPARATOR.len()..));
        bytes.get(..end.unwrap_or(bytes.len()))
    })
}

/// Appends the CRC-32C with which most of our files and headers end.
pub(crate) fn with_crc(bytes: &[u8]) -> Bytes {
    [bytes, &crc32c(bytes).to_le_bytes()].concat().into()
}

/// Appends the checksum with which the chunks of data models end. The chunk of the metadata has none.
pub(crate) fn sealed_chunk(bytes: &[u8]) -> Bytes {
    if bytes.starts_with(b"TRIMST") {
        [bytes, &hash64(bytes).to_le_bytes()].concat().into()
    } else {
        Bytes::copy_from_slice(bytes)
    }
}

/// The `N` bytes at an offset.
pub(crate) fn field<const N: usize>(bytes: &mut [u8], at: usize) -> Option<&mut [u8; N]> {
    bytes.get_mut(at..)?.first_chunk_mut()
}
