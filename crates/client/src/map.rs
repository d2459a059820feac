//! Caches the shard map of a keyspace, so that calls go directly to the shard leader.
//!
//! Every member serves every call, so a stale or missing entry costs only an extra hop.

use crate::pick::Slot;
use cluster::partition::{Partition, shard};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Calls before the map is first fetched. For a short-lived client, fetching costs more than an extra hop.
const CALLS_BEFORE: u32 = 16;

/// The age at which the map is refreshed.
const FRESH: Duration = Duration::from_secs(5);

/// Maps keys to shards and shards to leaders.
#[derive(Debug, Default)]
pub(crate) struct Map {
    pub(crate) partition: Partition,
    /// `None` where the leader is unknown or has no usable address.
    pub(crate) leaders: Vec<Option<Arc<Slot>>>,
}

/// The shard and preferred member for a key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Way {
    /// The number of its shard.
    pub(crate) shard: usize,
    /// The member to try first, if any.
    pub(crate) leader: Option<Arc<Slot>>,
}

/// The cached shard map of one keyspace.
#[derive(Debug, Default)]
pub(crate) struct Places(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    map: Option<Arc<Map>>,
    /// When the map was last requested.
    asked: Option<Instant>,
    calls: u32,
}

impl Map {
    pub(crate) fn way(&self, key: &[u8]) -> Way {
        let shard = shard(self.partition.part(key), self.leaders.len().max(1));
        let leader = self.leaders.get(shard).and_then(Option::as_ref);
        Way { shard, leader: leader.filter(|slot| !slot.is_silent()).cloned() }
    }
}

impl Places {
    /// Returns the map and whether the caller should refresh it.
    pub(crate) fn look(&self) -> (Option<Arc<Map>>, bool) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.calls = known.calls.saturating_add(1);
        let old = known.asked.is_none_or(|asked| asked.elapsed() > FRESH);
        let asks = known.calls >= CALLS_BEFORE && old;
        if asks {
            known.asked = Some(Instant::now());
        }
        (known.map.clone(), asks)
    }

    pub(crate) fn learn(&self, map: Map) -> Arc<Map> {
        let map = Arc::new(map);
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        (known.map, known.asked) = (Some(Arc::clone(&map)), Some(Instant::now()));
        map
    }

    /// Marks the map as stale, so that the next call refreshes it.
    pub(crate) fn doubt(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).asked = None;
    }
}
