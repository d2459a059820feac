//! Checksums and hashes.
//!
//! Four algorithms are used, each for a different purpose:
//!
//! - CRC-32C detects damaged data.
//! - XXH3 is a fast 64-bit hash for fingerprinting data.
//! - BLAKE3 provides collision-resistant content IDs.
//! - SHA-256 is appended to backups, because external tools verify it.

use crate::ChunkId;
pub use sha2::{Digest, Sha256};

/// The length of a SHA-256 digest, in bytes.
pub const SHA256_BYTES: usize = 32;

/// Returns the CRC-32C of `bytes` (Castagnoli, RFC 3720 appendix B.4).
#[must_use]
pub fn crc32c(bytes: &[u8]) -> u32 {
    ::crc32c::crc32c(bytes)
}

/// Extends the CRC-32C `crc` to also cover `more`.
#[must_use]
pub fn crc32c_append(crc: u32, more: &[u8]) -> u32 {
    ::crc32c::crc32c_append(crc, more)
}

/// Returns the XXH3-64 hash of `bytes` with seed 0. The result is the same across builds and
/// platforms, so it is safe to store.
#[must_use]
pub fn hash64(bytes: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(bytes)
}

/// Returns the content ID of `bytes`, which is their unkeyed 32-byte BLAKE3 hash.
#[must_use]
pub fn content_id(bytes: &[u8]) -> ChunkId {
    ChunkId(*blake3::hash(bytes).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    /// Stored data depends on these values. They are the test vectors from RFC 3720, and the XXH3
    /// and BLAKE3 hashes of empty input.
    #[test]
    fn checksums_match_the_published_test_vectors() {
        assert_eq!(crc32c(&[0; 32]), 0x8a91_36aa);
        assert_eq!(crc32c_append(crc32c(b"1234"), b"56789"), 0xe306_9283);
        assert_eq!(hash64(b""), 0x2d06_8005_38d3_94c2);
        assert!(format!("{}", content_id(b"")).starts_with("af1349b9f5f9a1a6a0404dea36dcc949"));
    }
}
