//! Keeps the shard maps, and the times at which discovery is due.
//!
//! Thousands of calls and watches may find at once that something is old. The first one *claims* the work, which moves
//! its time, so the cluster gets one request.

use super::shards::ShardMap;
use alloc::collections::BTreeMap;
use alloc::{sync::Arc, vec::Vec};
use base::Time;
use core::time::Duration;

/// The name of the keyspace that every cluster has.
pub const DEFAULT_KEYSPACE: &[u8] = b"default";

/// How often a client that is in use lists the members and fetches a shard map. It loses a cluster whose members are all
/// replaced between two lists.
pub const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);

/// The same while the map is suspect.
const SUSPECT_INTERVAL: Duration = Duration::from_millis(200);

/// How often an auth token in use is shown to every member.
const TOKEN_INTERVAL: Duration = Duration::from_secs(30);

/// Keyspaces whose shard maps are cached.
const SHARD_MAPS_MAX: usize = 1_024;

/// The auth tokens whose last extension is remembered.
const TOKENS_MAX: usize = 16_384;

/// What discovery has found, and when.
#[derive(Debug)]
pub(crate) struct DiscoveryCache {
    created_at: Time,
    /// When the members were last requested. A pause puts it in the future.
    pub(crate) listed_at: Option<Time>,
    is_first_listing_planned: bool,
    maps: BTreeMap<Vec<u8>, CachedMap>,
    /// When each auth token, by its hash, was last used at every member.
    tokens: BTreeMap<u64, Time>,
}

/// The shard map of one keyspace.
#[derive(Debug, Default)]
pub(crate) struct CachedMap {
    pub(crate) map: Option<Arc<ShardMap>>,
    /// When it was last requested. A pause puts it in the future.
    pub(crate) requested_at: Option<Time>,
    /// A leader may have changed.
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

    /// Has this map fetched again soon, unless a newer one has replaced it.
    pub(crate) fn suspect(&mut self, map: &Arc<ShardMap>) {
        for cached in self.maps.values_mut() {
            cached.is_suspect |= cached.map.as_ref().is_some_and(|it| Arc::ptr_eq(it, map));
        }
    }

    /// Whether calls have succeeded with this keyspace, and with this auth token if there is one.
    pub(crate) fn has_served(&self, keyspace: &[u8], token: Option<u64>) -> bool {
        self.maps.contains_key(keyspace) && token.is_none_or(|it| self.tokens.contains_key(&it))
    }

    /// A client that may exit soon needs no list. One that holds a lease or a watch needs it before its endpoint fails.
    pub(crate) fn claim_listing(&mut self, now: Time, is_lasting: bool) -> bool {
        let is_due = is_lasting && self.listed_at.is_none()
            || now >= self.listed_at.unwrap_or(self.created_at) + DISCOVERY_INTERVAL;
        if is_due {
            self.listed_at = Some(now);
        }
        is_due
    }

    /// Whether the caller is the one to plan the first listing.
    pub(crate) const fn claim_first_listing(&mut self) -> bool {
        self.listed_at.is_none() && !core::mem::replace(&mut self.is_first_listing_planned, true)
    }

    /// Counts a call. No map is due before `calls_min` of them.
    pub(crate) fn claim_map(&mut self, now: Time, keyspace: &[u8], calls_min: u32) -> bool {
        // Every call comes here, and `entry` allocates.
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
