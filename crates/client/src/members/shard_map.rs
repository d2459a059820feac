//! Caches the shard map of a keyspace, so that calls go directly to the members of their shard.

use crate::balance::{Shard, ShardMap};
use crate::members::pool::MemberSlot;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Calls before the map is first fetched. For a short-lived client, fetching costs more than an extra hop.
const CALLS_BEFORE_FETCH: u32 = 16;

/// The age at which the map is refreshed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) type MemberMap = ShardMap<MemberSlot>;

/// The shard and preferred member for a key.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyRoute {
    /// The number of its shard.
    pub(crate) shard: usize,
    /// The member to try first, if any.
    pub(crate) leader: Option<Arc<MemberSlot>>,
    /// The members that hold the shard; empty if they are not known.
    pub(crate) holders: Vec<Arc<MemberSlot>>,
}

/// The cached shard map of one keyspace.
#[derive(Debug, Default)]
pub(crate) struct ShardMapCache(Mutex<CachedMap>);

#[derive(Debug, Default)]
struct CachedMap {
    map: Option<Arc<MemberMap>>,
    /// When the map was last requested.
    requested_at: Option<Instant>,
    calls: u32,
}

impl KeyRoute {
    /// The route of a shard, without the members that do not respond.
    pub(crate) fn of(shard: Option<&Shard<MemberSlot>>) -> Self {
        let responds = |slot: &&Arc<MemberSlot>| !slot.is_silent();
        shard.map_or_else(Self::default, |shard| Self {
            shard: shard.number,
            leader: shard.leader.as_ref().filter(responds).cloned(),
            holders: shard.holders.iter().filter(responds).cloned().collect(),
        })
    }
}

impl ShardMapCache {
    /// Returns the map and whether the caller should refresh it.
    pub(crate) fn lookup(&self) -> (Option<Arc<MemberMap>>, bool) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.calls = known.calls.saturating_add(1);
        let old =
            known.requested_at.is_none_or(|requested_at| requested_at.elapsed() > REFRESH_INTERVAL);
        let needs_refresh = known.calls >= CALLS_BEFORE_FETCH && old;
        if needs_refresh {
            known.requested_at = Some(Instant::now());
        }
        (known.map.clone(), needs_refresh)
    }

    pub(crate) fn store(&self, map: MemberMap) -> Arc<MemberMap> {
        let map = Arc::new(map);
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.map = Some(Arc::clone(&map));
        known.requested_at = Some(Instant::now());
        map
    }

    /// Marks the map as stale, so that the next call refreshes it.
    pub(crate) fn invalidate(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).requested_at = None;
    }
}
