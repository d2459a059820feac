//! Encrypts record bodies and authenticates record headers.
//!
//! ```text
//! body on disk:  ciphertext | tag 16 | nonce 12 | zeros 4
//! ```
//!
//! The body checksum covers all of these bytes, so torn writes and damage can be detected without
//! the key.

use super::layout::{ALIGN, HEADER_BYTES, complete_header, fields_of, put_fields};
use super::types::{Record, RecordLink, Seal};
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::cipher::{Aead, Key, NONCE_BYTES, TAG_BYTES};
use bytes::Bytes;

/// The number of bytes that encryption adds to a body. It is a multiple of the alignment, so every
/// record grows by exactly this amount.
pub(crate) const TRAILER_BYTES: usize = (TAG_BYTES + NONCE_BYTES).next_multiple_of(ALIGN);

/// The cipher for the records of one segment.
pub(crate) struct RecordCipher {
    key: Key,
    aead: Box<dyn Aead>,
}

impl core::fmt::Debug for RecordCipher {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("RecordCipher").field(&self.key).finish()
    }
}

impl RecordCipher {
    pub(crate) fn new(key: &Key, lane: u16, generation: u64) -> Self {
        let context = [&lane.to_le_bytes()[..], &generation.to_le_bytes()].concat();
        Self { key: key.clone(), aead: key.aead("segment", &context) }
    }

    /// Returns the nonce for the first record of a write. Later records in the write increment it.
    ///
    /// The nonce is random rather than derived from the LSN, because an LSN can be reused for a
    /// different record after a torn write, or in a copy of the directory.
    pub(crate) fn first_nonce(&self, link: &RecordLink) -> u128 {
        base::mutant!(NonceFromPosition, u128::from_le_bytes(self.key.random()), link.lsn.0.into())
    }

    /// Writes the header and the encrypted body to `out`, without padding. Returns the header's
    /// hash.
    pub(crate) fn encode(
        &self,
        record: &Record,
        link: &RecordLink,
        seal: &Seal,
        nonce: u128,
        out: &mut Vec<u8>,
    ) -> u64 {
        let [nonce @ .., _, _, _, _] = nonce.to_le_bytes();
        let start = out.len();
        put_fields(record, link, seal, out);
        out.extend_from_slice(&record.body);
        let (header, body) = split(out, start);
        let tag = self.aead.seal(nonce, header, body);
        out.extend_from_slice(&tag);
        out.extend_from_slice(&nonce);
        out.extend_from_slice(&[0; TRAILER_BYTES - TAG_BYTES - NONCE_BYTES]);
        let (header, body) = split(out, start);
        complete_header(header, body, seal)
    }

    /// Decrypts `body`, which belongs to the record at the start of `stored`. Returns `None` if
    /// authentication fails.
    pub(crate) fn decrypt(&self, stored: &[u8], body: &[u8]) -> Option<Bytes> {
        let header = fields_of(*stored.first_chunk()?);
        let (text, trailer) = body.split_last_chunk::<TRAILER_BYTES>()?;
        let (tag, nonce) = trailer.split_at_checked(TAG_BYTES)?;
        let mut plain = text.to_vec();
        self.aead.open(*nonce.first_chunk()?, &header, &mut plain, tag).then(|| plain.into())
    }
}

/// Returns the header at offset `start` and the bytes after it.
fn split(out: &mut [u8], start: usize) -> (&mut [u8], &mut [u8]) {
    out.get_mut(start..).and_then(|it| it.split_at_mut_checked(HEADER_BYTES)).unwrap_or_default()
}
