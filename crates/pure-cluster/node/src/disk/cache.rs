//! Keeps recently used large values in memory.
//!
//! Values are looked up through their handles, so the cache has no index and only decides which
//! values to evict. A miss is usually served by the kernel's page cache, so the cache can be small.
//!
//! Writes, scans and watches touch many values that are never read again. As in 2Q (Johnson and
//! Shasha, 1994), such values go to a separate FIFO queue, which takes up to half of the cache. Values
//! that a request asks for individually are managed by the clock algorithm (Corbató, 1968): a value
//! gets a second chance if it has been used since the clock hand last passed it.

use alloc::collections::VecDeque;
use model::value::LoadedValue;

/// The memory overhead of a cache entry, in bytes.
const ENTRY_BYTES: u64 = 128;

/// How a value came into memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    /// It was the only missing value of a request or an entry.
    Single,
    /// It was written, or loaded for a watch, a stream or a request with several missing values.
    Bulk,
}

/// The large value cache, shared by all replicas on a node.
#[derive(Debug)]
pub(crate) struct ValueCache {
    single: Queue,
    bulk: Queue,
    /// The limit on the total cost of both queues (I228).
    bytes_max: u64,
}

/// Cached values, oldest first.
#[derive(Debug, Default)]
struct Queue {
    values: VecDeque<LoadedValue>,
    /// The total cost of `values`.
    bytes: u64,
}

fn cost(value: &LoadedValue) -> u64 {
    ENTRY_BYTES + value.as_ref().len() as u64
}

impl Queue {
    fn push(&mut self, value: LoadedValue) {
        self.bytes += cost(&value);
        self.values.push_back(value);
    }

    /// Evicts values until at most `bytes_max` remain. Up to `spared_max` values get a second chance.
    fn shrink(&mut self, bytes_max: u64, mut spared_max: usize) {
        while self.bytes > bytes_max
            && let Some(oldest) = self.values.pop_front()
        {
            if spared_max > 0 && oldest.take_use() {
                spared_max -= 1;
                self.values.push_back(oldest);
            } else {
                self.bytes -= cost(&oldest);
                oldest.set_cached(false);
            }
        }
    }
}

impl ValueCache {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self { single: Queue::default(), bulk: Queue::default(), bytes_max }
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.single.bytes + self.bulk.bytes
    }

    /// Adds a value, unless it is already cached or is larger than half of the cache.
    pub(crate) fn add(&mut self, value: LoadedValue, access: Access) {
        let bytes = cost(&value);
        let half = self.bytes_max / 2;
        if bytes > half || value.set_cached(true) {
            return;
        }
        let bulk_bytes_max = match access {
            Access::Bulk => half - bytes,
            // Take the space from the bulk queue first, but leave it an eighth of the cache.
            Access::Single => {
                self.bytes_max.saturating_sub(self.single.bytes + bytes).max(self.bytes_max / 8)
            }
        };
        self.bulk.shrink(bulk_bytes_max, 0);
        // Limit the number of second chances. Other threads may keep marking values as used, so the
        // clock hand might otherwise never stop.
        self.single.shrink(self.bytes_max - self.bulk.bytes - bytes, self.single.values.len());
        match access {
            Access::Single => self.single.push(value),
            Access::Bulk => self.bulk.push(value),
        }
        base::invariant!(I228, self.bytes() <= self.bytes_max);
    }

    pub(super) fn validate(&self) {
        for queue in [&self.single, &self.bulk] {
            base::invariant!(I228, queue.bytes == queue.values.iter().map(cost).sum::<u64>());
        }
        base::invariant!(I228, self.bytes() <= self.bytes_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::sync::Arc;
    use base::{ChunkId, GroupId};
    use model::value::{Checksum, ValueChunk, ValueHandle, ValueLocation};

    const COST: u64 = ENTRY_BYTES + 5;

    /// Returns a stored value that only the cache keeps in memory.
    fn cached(cache: &mut ValueCache, access: Access) -> ValueHandle {
        let value = ValueHandle::new(Box::default(), Checksum::of(b"value"), b"value");
        let chunk = Arc::new(ValueChunk::new(GroupId::DEFAULT, ChunkId([0; 32]), 100));
        cache.add(value.store_at(ValueLocation { chunk, offset: 8 }).unwrap(), access);
        cache.validate();
        value
    }

    fn in_memory(values: &[ValueHandle]) -> usize {
        values.iter().filter(|it| it.loaded().is_some()).count()
    }

    #[test]
    fn a_frequently_used_value_is_not_evicted_by_unused_values() {
        let mut cache = ValueCache::new(4 * COST);
        let hot = cached(&mut cache, Access::Single);
        let add = |_| hot.loaded().map(|_| cached(&mut cache, Access::Single)).unwrap();
        let cold: Vec<_> = (0..100).map(add).collect();
        assert_eq!(in_memory(&cold), 3);
    }

    #[test]
    fn bulk_accesses_keep_their_newest_values_in_at_most_half_of_the_cache() {
        let mut cache = ValueCache::new(8 * COST);
        let bulk: Vec<_> = (0..20).map(|_| cached(&mut cache, Access::Bulk)).collect();
        assert_eq!((in_memory(&bulk[16..]), cache.bytes()), (4, 4 * COST));
        let single: Vec<_> = (0..4).map(|_| cached(&mut cache, Access::Single)).collect();
        (0..20).for_each(|_| _ = cached(&mut cache, Access::Bulk));
        assert_eq!((in_memory(&bulk), in_memory(&single)), (0, 4));
    }

    #[test]
    fn single_accesses_take_space_back_from_the_bulk_queue() {
        let mut cache = ValueCache::new(8 * COST);
        let bulk: Vec<_> = (0..20).map(|_| cached(&mut cache, Access::Bulk)).collect();
        let single: Vec<_> = (0..20).map(|_| cached(&mut cache, Access::Single)).collect();
        assert_eq!((in_memory(&bulk), in_memory(&single)), (1, 7));
    }

    #[test]
    fn a_value_that_several_requests_load_is_only_counted_once() {
        let mut cache = ValueCache::new(8 * COST);
        let value = cached(&mut cache, Access::Bulk);
        for access in [Access::Bulk, Access::Single] {
            cache.add(value.loaded().unwrap(), access);
        }
        assert_eq!(cache.bytes(), COST);
    }
}
