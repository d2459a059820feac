//! Caches shard maps, and tracks when discovery is next due.
//!
//! Thousands of calls and watches may notice at the same time that an entry is out of date. The
//! first one *claims* the refresh by updating the entry's timestamp, so the cluster receives only
//! one request.

use super::shards::ShardMap;
use alloc::collections::BTreeMap;
use alloc::{sync::Arc, vec::Vec};
use base::Time;
use core::time::Duration;

/// The name of the default keyspace, which exists in every cluster.
pub const DEFAULT_KEYSPACE: &[u8] = b"default";

/// How often an active client refreshes its member list and shard maps. The client loses track of
/// the cluster if all members are replaced within one interval.
pub const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);

/// The refresh interval for a shard map that is suspected to be stale.
const SUSPECT_INTERVAL: Duration = Duration::from_millis(200);

/// How often an active auth token is sent to every member to keep it from expiring.
const TOKEN_INTERVAL: Duration = Duration::from_secs(30);

/// The maximum number of keyspaces with a cached shard map.
const SHARD_MAPS_MAX: usize = 1_024;

/// The maximum number of auth tokens whose last extension time is tracked.
const TOKENS_MAX: usize = 16_384;

/// The results of discovery and their timestamps.
#[derive(Debug)]
pub(crate) struct DiscoveryCache {
    created_at: Time,
    /// When the member list was last requested. Set to a future time to pause discovery.
    pub(crate) listed_at: Option<Time>,
    is_first_listing_planned: bool,
    maps: BTreeMap<Vec<u8>, CachedMap>,
    /// When each auth token was last sent to every member, keyed by the token's hash.
    tokens: BTreeMap<u64, Time>,
}

/// The cached shard map of one keyspace.
#[derive(Debug, Default)]
pub(crate) struct CachedMap {
    pub(crate) map: Option<Arc<ShardMap>>,
    /// When the map was last requested. Set to a future time to pause discovery.
    pub(crate) requested_at: Option<Time>,
    /// Whether a leader may have changed since the map was fetched.
    pub(crate) is_suspect: bool,
    calls: u32,
}

impl DiscoveryCache {
    pub(super) const fn new(now: Time) -> Self {
        Self {
            created_at: now,
            listed_at: None,
            is_first_listing_planned: false,
            maps: BTreeMap::new(),
            tokens: BTreeMap::new(),
        }
    }

    pub(crate) fn map(&self, keyspace: &[u8]) -> Option<&Arc<ShardMap>> {
        self.maps.get(keyspace)?.map.as_ref()
    }

    pub(crate) fn entry(&mut self, keyspace: &[u8]) -> &mut CachedMap {
        if self.maps.len() >= SHARD_MAPS_MAX && !self.maps.contains_key(keyspace) {
            self.maps.clear();
        }
        self.maps.entry(keyspace.to_vec()).or_default()
    }

    /// Marks `map` for an early refresh, unless it has already been replaced by a newer one.
    pub(crate) fn suspect(&mut self, map: &Arc<ShardMap>) {
        for cached in self.maps.values_mut() {
            cached.is_suspect |= cached.map.as_ref().is_some_and(|it| Arc::ptr_eq(it, map));
        }
    }

    /// Returns true if a call has succeeded with this keyspace and, if given, with this auth token.
    pub(crate) fn has_served(&self, keyspace: &[u8], token: Option<u64>) -> bool {
        self.maps.contains_key(keyspace) && token.is_none_or(|it| self.tokens.contains_key(&it))
    }

    /// Claims a member listing if one is due. A short-lived client needs no list, but a client with
    /// a lease or watch needs one right away, before its endpoint can fail.
    pub(crate) fn claim_listing(&mut self, now: Time, is_long_lived: bool) -> bool {
        let is_due = is_long_lived && self.listed_at.is_none()
            || now >= self.listed_at.unwrap_or(self.created_at) + DISCOVERY_INTERVAL;
        if is_due {
            self.listed_at = Some(now);
        }
        is_due
    }

    /// Returns true if the caller should schedule the first member listing. Only one caller gets
    /// true.
    pub(crate) const fn claim_first_listing(&mut self) -> bool {
        self.listed_at.is_none() && !core::mem::replace(&mut self.is_first_listing_planned, true)
    }

    /// Counts a call, and claims a refresh of the shard map if one is due. No refresh is due until
    /// `calls_min` calls have been made.
    pub(crate) fn claim_map(&mut self, now: Time, keyspace: &[u8], calls_min: u32) -> bool {
        // This runs for every call, so avoid `entry`, which allocates.
        let cached = match self.maps.get_mut(keyspace) {
            Some(cached) => cached,
            None => self.entry(keyspace),
        };
        cached.calls = cached.calls.saturating_add(1);
        let interval = if cached.is_suspect { SUSPECT_INTERVAL } else { DISCOVERY_INTERVAL };
        let is_due =
            cached.calls >= calls_min && cached.requested_at.is_none_or(|at| now >= at + interval);
        if is_due {
            cached.requested_at = Some(now);
            cached.is_suspect = false;
        }
        is_due
    }

    pub(crate) fn claim_extension(&mut self, now: Time, token: u64) -> bool {
        if self.tokens.len() >= TOKENS_MAX && !self.tokens.contains_key(&token) {
            self.tokens.retain(|_, extended| now < *extended + TOKEN_INTERVAL);
            if self.tokens.len() >= TOKENS_MAX / 2 {
                self.tokens.clear();
            }
        }
        let extended = self.tokens.entry(token).or_insert(now);
        let is_due = now >= *extended + TOKEN_INTERVAL;
        if is_due {
            *extended = now;
        }
        is_due
    }
}
