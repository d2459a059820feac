//! Prefetches versions to hide memory latency while writing a snapshot.
//!
//! Pairs are scattered across the heap, so iterating in key order causes two cache misses per pair,
//! which dominates the cost. Many concurrent misses take hardly any longer than a single one.

use crate::store::KeptVersion;
use alloc::vec::{IntoIter, Vec};
use core::hint::black_box;

/// The number of versions prefetched together.
const BATCH: usize = 32;

/// An iterator adapter that touches a batch of versions before yielding them.
pub(super) struct Prefetch<'a, I> {
    versions: I,
    batch: IntoIter<KeptVersion<'a>>,
}

impl<'a, I: Iterator<Item = KeptVersion<'a>>> Prefetch<'a, I> {
    pub(super) fn new(versions: I) -> Self {
        Self { versions, batch: Vec::new().into_iter() }
    }

    fn prefetch_batch(&mut self) {
        let batch: Vec<KeptVersion<'a>> = self.versions.by_ref().take(BATCH).collect();
        let pairs = batch.iter().map(|kept| kept.version);
        black_box(pairs.fold(0u64, |sum, pair| sum.wrapping_add(pair.digest())));
        self.batch = batch.into_iter();
    }
}

impl<'a, I: Iterator<Item = KeptVersion<'a>>> Iterator for Prefetch<'a, I> {
    type Item = KeptVersion<'a>;

    fn next(&mut self) -> Option<KeptVersion<'a>> {
        if self.batch.len() == 0 {
            self.prefetch_batch();
        }
        self.batch.next()
    }
}
