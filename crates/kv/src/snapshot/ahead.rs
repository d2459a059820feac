//! Prefetches versions to hide memory latency while a snapshot is written.
//!
//! Pairs are scattered over the heap, so iterating in key order takes two cache misses per pair, which dominates the
//! cost. Many overlapping misses take hardly longer than one.

use crate::store::Kept;
use alloc::vec::{IntoIter, Vec};
use core::hint::black_box;

/// The number of versions prefetched together.
const BATCH: usize = 32;

/// An iterator adapter that touches each batch of versions before it yields them.
pub(super) struct Ahead<'a, I> {
    versions: I,
    batch: IntoIter<Kept<'a>>,
}

impl<'a, I: Iterator<Item = Kept<'a>>> Ahead<'a, I> {
    pub(super) fn new(versions: I) -> Self {
        Self { versions, batch: Vec::new().into_iter() }
    }

    fn look(&mut self) {
        let batch: Vec<Kept<'a>> = self.versions.by_ref().take(BATCH).collect();
        let pairs = batch.iter().map(|kept| kept.version);
        black_box(pairs.fold(0u64, |sum, pair| sum.wrapping_add(pair.digest())));
        self.batch = batch.into_iter();
    }
}

impl<'a, I: Iterator<Item = Kept<'a>>> Iterator for Ahead<'a, I> {
    type Item = Kept<'a>;

    fn next(&mut self) -> Option<Kept<'a>> {
        if self.batch.len() == 0 {
            self.look();
        }
        self.batch.next()
    }
}
