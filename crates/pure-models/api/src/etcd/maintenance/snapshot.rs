//! Splits a file into `Snapshot` responses, and appends its SHA-256 checksum.

use crate::etcd::STORAGE_VERSION;
use alloc::vec::Vec;
use base::checksum::{Digest, SHA256_BYTES, Sha256};
use bytes::Bytes;
use proto::etcdserverpb::SnapshotResponse;

/// The maximum blob size per response, as in etcd.
const BLOB_BYTES_MAX: usize = 32 << 10;

/// Splits a file into blobs as it is streamed.
#[derive(Debug)]
pub struct Blobs {
    /// The number of bytes remaining. As in etcd, this excludes the checksum.
    remaining: u64,
    sum: Sha256,
    /// The current, partially filled blob.
    pending: Vec<u8>,
}

impl Blobs {
    /// Starts a file whose size including the checksum is `size` bytes.
    #[must_use]
    pub fn new(size: u64) -> Self {
        let remaining = size.saturating_sub(SHA256_BYTES as u64);
        Self { remaining, sum: Sha256::new(), pending: Vec::new() }
    }

    /// Appends bytes and returns the responses that are ready.
    pub fn add(&mut self, mut bytes: &[u8]) -> Vec<SnapshotResponse> {
        self.sum.update(bytes);
        let mut responses = Vec::new();
        while !bytes.is_empty() {
            let capacity = BLOB_BYTES_MAX - self.pending.len();
            let (now, later) = bytes.split_at(capacity.min(bytes.len()));
            self.pending.extend_from_slice(now);
            bytes = later;
            if self.pending.len() == BLOB_BYTES_MAX {
                responses.extend(self.cut());
            }
        }
        responses
    }

    /// Returns the final responses, or `None` if the file did not have the announced size.
    pub fn finish(mut self) -> Option<Vec<SnapshotResponse>> {
        let mut responses: Vec<_> = self.cut().into_iter().collect();
        responses.push(response(Bytes::copy_from_slice(&self.sum.finalize()), 0));
        (self.remaining == 0).then_some(responses)
    }

    fn cut(&mut self) -> Option<SnapshotResponse> {
        let blob = core::mem::take(&mut self.pending);
        if blob.is_empty() {
            return None;
        }
        // If the file is too long, this never reaches zero and `finish` fails.
        self.remaining = self.remaining.checked_sub(blob.len() as u64).unwrap_or(u64::MAX);
        Some(response(blob.into(), self.remaining))
    }
}

fn response(blob: Bytes, remaining_bytes: u64) -> SnapshotResponse {
    SnapshotResponse { header: None, remaining_bytes, blob, version: STORAGE_VERSION.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_blobs_reassemble_with_remaining_bytes_and_checksum() {
        for size in [0, 1, BLOB_BYTES_MAX - 1, BLOB_BYTES_MAX, 3 * BLOB_BYTES_MAX + 5] {
            let file: Vec<u8> = (0..size).map(|at| at as u8).collect();
            let mut blobs = Blobs::new((size + SHA256_BYTES) as u64);
            let mut responses: Vec<_> = file.chunks(999).flat_map(|part| blobs.add(part)).collect();
            responses.extend(blobs.finish().unwrap());
            let sum = responses.pop().unwrap();
            let mut expected = Sha256::new();
            expected.update(&file);
            assert_eq!((&sum.blob[..], sum.remaining_bytes), (&expected.finalize()[..], 0));
            let mut whole = Vec::new();
            let mut left = size;
            for response in &responses {
                assert!((1..=BLOB_BYTES_MAX).contains(&response.blob.len()));
                left -= response.blob.len();
                assert_eq!(response.remaining_bytes, left as u64);
                assert_eq!(response.version, "3.7.0");
                whole.extend_from_slice(&response.blob);
            }
            assert_eq!(whole, file);
        }
    }

    #[test]
    fn snapshot_of_unexpected_size_gets_no_checksum() {
        for size in [9, 11, BLOB_BYTES_MAX * 2] {
            let mut blobs = Blobs::new((10 + SHA256_BYTES) as u64);
            blobs.add(&vec![0; size]);
            assert_eq!(blobs.finish(), None, "{size}");
        }
    }
}
