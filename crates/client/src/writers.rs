//! Pools idle writers for reuse.

use crate::balance::IDLE_WRITERS_MAX;
use proto::metadata::Number;
use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock, PoisonError};

/// A writer id and its last sequence number in one shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Writer(pub(crate) Number);

impl Writer {
    /// The number of its next write.
    pub(crate) const fn next(&mut self) -> Number {
        self.0.sequence += 1;
        self.0
    }
}

/// The idle writers, by shard.
#[derive(Debug, Default)]
pub(crate) struct Writers {
    idle: Mutex<BTreeMap<usize, Vec<Writer>>>,
    /// Whether the cluster deduplicates writes, once known. etcd servers do not.
    pub(crate) deduplicates: OnceLock<bool>,
}

impl Writers {
    pub(crate) fn take(&self, shard: usize) -> Option<Writer> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).get_mut(&shard)?.pop()
    }

    /// Drops a shard's idle writers after one was evicted: those idle for longer were evicted too.
    pub(crate) fn forget(&self, shard: usize) {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).remove(&shard);
    }

    /// Returns a writer whose last write got a response.
    pub(crate) fn release(&self, shard: usize, writer: Writer) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let idle = idle.entry(shard).or_default();
        if idle.len() < IDLE_WRITERS_MAX {
            idle.push(writer);
        }
    }
}
