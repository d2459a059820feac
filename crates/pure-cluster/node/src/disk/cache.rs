//! Keeps recently used large values in memory.
//!
//! Values are looked up through their handles, so the cache has no index and only decides which
//! values to evict. It uses the clock algorithm (Corbató, 1968): a value gets a second chance if it
//! has been used since the clock hand last passed it.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use model::value::LoadedValue;

/// The memory overhead of a cache entry, in bytes.
const ENTRY_BYTES: u64 = 128;

/// Newly written values are only cached if their shard's values are at most this many times as large
/// as the cache. In a larger shard, they would fill the cache but serve only a few of its reads.
const WRITTEN_SHARD_FACTOR_MAX: u64 = 8;

/// The large value cache, shared by all replicas on a node.
#[derive(Debug)]
pub(crate) struct ValueCache {
    values: VecDeque<LoadedValue>,
    /// The total cost of `values`, which never exceeds `bytes_max` (I228).
    bytes: u64,
    bytes_max: u64,
}

/// Whether the cache may hold values that a shard has written and nobody has read. Each replica has
/// its own, so that a large shard purges the cache only once, when it outgrows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CachedWrites {
    #[default]
    None,
    Some,
}

fn cost(value: &LoadedValue) -> u64 {
    ENTRY_BYTES + value.as_ref().len() as u64
}

impl ValueCache {
    pub(crate) const fn new(bytes_max: u64) -> Self {
        Self { values: VecDeque::new(), bytes: 0, bytes_max }
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Handles the values that a checkpoint has just stored. `shard_bytes` is the size of their
    /// shard's value files.
    pub(crate) fn on_written(
        &mut self,
        values: Vec<LoadedValue>,
        shard_bytes: u64,
        cached: &mut CachedWrites,
    ) {
        if shard_bytes / WRITTEN_SHARD_FACTOR_MAX <= self.bytes_max {
            for value in values {
                // Clear the usage flag, because writing a value does not predict that it will be read.
                let _ = value.take_use();
                self.add(value);
                *cached = CachedWrites::Some;
            }
        } else if !values.is_empty() && core::mem::take(cached) == CachedWrites::Some {
            // Nothing else would evict the values that were cached while the shard was smaller.
            self.values.retain(LoadedValue::take_use);
            self.bytes = self.values.iter().map(cost).sum();
        }
    }

    pub(crate) fn add(&mut self, value: LoadedValue) {
        if cost(&value) > self.bytes_max {
            return;
        }
        self.bytes += cost(&value);
        self.evict();
        self.values.push_back(value);
    }

    /// Changes the size limit, and evicts the values that exceed it.
    pub(crate) fn limit(&mut self, bytes_max: u64) {
        self.bytes_max = bytes_max;
        self.evict();
    }

    fn evict(&mut self) {
        // Limit the number of second chances. Other threads may keep marking values as used, so the
        // loop might otherwise never end.
        let mut spared_max = self.values.len();
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.values.pop_front()
        {
            if spared_max > 0 && oldest.take_use() {
                spared_max -= 1;
                self.values.push_back(oldest);
            } else {
                self.bytes -= cost(&oldest);
            }
        }
        base::invariant!(I228, self.bytes <= self.bytes_max);
    }

    pub(super) fn validate(&self) {
        base::invariant!(I228, self.bytes == self.values.iter().map(cost).sum::<u64>());
        base::invariant!(I228, self.bytes <= self.bytes_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::sync::Arc;
    use base::{ChunkId, GroupId};
    use model::value::{Checksum, ValueChunk, ValueHandle, ValueLocation};

    /// Returns a stored value, and the only reference to its bytes.
    fn stored() -> (ValueHandle, LoadedValue) {
        let value = ValueHandle::new(Box::default(), Checksum::of(b"value"), b"value");
        let chunk = Arc::new(ValueChunk::new(GroupId::DEFAULT, ChunkId([0; 32]), 100));
        let loaded = value.store_at(ValueLocation { chunk, offset: 8 }).unwrap();
        (value, loaded)
    }

    #[test]
    fn a_shard_that_outgrows_the_cache_only_keeps_the_values_that_are_read() {
        let mut cache = ValueCache::new(1000);
        let (early, loaded): (Vec<_>, _) = (0..2).map(|_| stored()).unzip();
        let mut shard = CachedWrites::None;
        cache.on_written(loaded, 8000, &mut shard);
        assert!(early[0].loaded().is_some());
        let (late, loaded) = stored();
        cache.on_written(vec![loaded], 9000, &mut shard);
        cache.on_written(vec![stored().1], 9000, &mut shard);
        cache.validate();
        assert_eq!(
            [&early[0], &early[1], &late].map(|it| it.loaded().is_some()),
            [true, false, false]
        );
    }

    #[test]
    fn a_large_shard_does_not_evict_the_writes_of_a_small_one() {
        let mut cache = ValueCache::new(1000);
        let (value, loaded) = stored();
        cache.on_written(vec![loaded], 100, &mut CachedWrites::None);
        cache.on_written(vec![stored().1], 9000, &mut CachedWrites::None);
        assert!(value.loaded().is_some());
    }

    #[test]
    fn a_frequently_used_value_is_not_evicted_by_unused_values() {
        let mut cache = ValueCache::new(4 * (ENTRY_BYTES + 5));
        let mut cached = || {
            let (value, loaded) = stored();
            cache.add(loaded);
            value
        };
        let hot = cached();
        let cold: Vec<_> = (0..100).map(|_| hot.loaded().map(|_| cached()).unwrap()).collect();
        assert_eq!(cold.iter().filter(|it| it.loaded().is_some()).count(), 3);
    }
}
