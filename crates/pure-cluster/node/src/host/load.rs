//! Counts the requests that this node serves for each shard. Rates are computed on demand, so idle
//! shards have no overhead.

use super::groups::Groups;
use super::quota::Quotas;
use crate::event::{Caller, KeyspaceLoad, Load, Request};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::GROUPS_MAX;
use base::{GroupId, Time};

/// The length of a measurement window. Rates are averaged over the current and the previous window.
const WINDOW_MS: u64 = 5_000;

/// The number of counters at which the counters of deleted shards are dropped.
const COUNTERS_MAX: usize = 2 * GROUPS_MAX;

/// The request counters for all shards that this node has served. A counter is kept when its
/// replica moves away, so that a keyspace's totals never decrease.
#[derive(Debug, Default)]
pub(crate) struct LoadMeter(BTreeMap<GroupId, LoadCounter>);

#[derive(Debug, Default)]
struct LoadCounter {
    total: Load,
    /// The number of the window that contains the last request.
    window: u64,
    /// The value of `total` at the start of `window`. `at_previous` is its value one window
    /// earlier.
    at_window: Load,
    at_previous: Load,
}

impl LoadCounter {
    fn add(&mut self, now: Time, load: Load) {
        let window = now.millis_since(Time::ZERO) / WINDOW_MS;
        if window != self.window {
            self.at_previous = self.before(window);
            self.window = window;
            self.at_window = self.total;
        }
        self.total = self.total.combine(load, u64::saturating_add);
    }

    /// Returns the value of `total` at the start of the window before `window`.
    const fn before(&self, window: u64) -> Load {
        match window.saturating_sub(self.window) {
            0 => self.at_previous,
            1 => self.at_window,
            _ => self.total,
        }
    }

    /// Returns the current rate. It is rounded up, so that only an idle shard reports zero.
    fn per_second(&self, now: Time) -> Load {
        let now_ms = now.millis_since(Time::ZERO);
        let before = self.before(now_ms / WINDOW_MS);
        let span_ms = WINDOW_MS + now_ms % WINDOW_MS;
        self.total.combine(before, |all, old| (all - old).saturating_mul(1_000).div_ceil(span_ms))
    }
}

impl LoadMeter {
    /// Returns the load that this node has served for a shard, per second, averaged over the last 5
    /// to 10 seconds.
    pub(crate) fn per_second(&self, now: Time, group: GroupId) -> Load {
        self.0.get(&group).map(|it| it.per_second(now)).unwrap_or_default()
    }

    /// Counts a request for a local replica. Internal requests are not counted.
    pub(crate) fn count(&mut self, groups: &Groups, now: Time, request: &Request, load: Load) {
        if matches!(request.caller, Caller::Node) {
            return;
        }
        self.0.entry(GroupId(request.keyspace.0)).or_default().add(now, load);
        if self.0.len() >= COUNTERS_MAX {
            self.0.retain(|group, _| !groups.is_gone(*group));
        }
    }

    /// Returns this node's share of the load for each keyspace, starting with `default`.
    pub(crate) fn keyspace_loads(
        &self,
        replicas: &Groups,
        quotas: &Quotas,
        now: Time,
    ) -> Vec<KeyspaceLoad> {
        let load_of = |name: &str, groups: Vec<GroupId>| {
            self.keyspace_load(replicas, quotas, now, name.into(), groups)
        };
        let mut all = Vec::from([load_of("default", Vec::from([GroupId::DEFAULT]))]);
        for keyspace in replicas.metadata().into_iter().flat_map(|it| it.keyspaces().all()) {
            all.push(load_of(&keyspace.name, keyspace.shards.iter().map(|it| it.group).collect()));
        }
        all
    }

    fn keyspace_load(
        &self,
        replicas: &Groups,
        quotas: &Quotas,
        now: Time,
        name: String,
        groups: Vec<GroupId>,
    ) -> KeyspaceLoad {
        let mut load = KeyspaceLoad { name, ..KeyspaceLoad::default() };
        for (number, group) in groups.into_iter().enumerate() {
            if let Some(leader) = replicas.get(group).filter(|it| it.log.leads()) {
                let state = leader.machine().summary();
                load.keys += state.keys;
                load.bytes += state.bytes;
                load.quota += quotas.quota_of(replicas, group);
                load.alarmed += u64::from(state.is_read_only());
            }
            if let Some(counter) = self.0.get(&group) {
                load.total = load.total.combine(counter.total, u64::saturating_add);
                let Load { reads, writes, .. } = counter.per_second(now);
                load.active.extend((reads + writes > 0).then_some((number, reads + writes)));
            }
        }
        load
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    #[test]
    fn the_rate_tracks_requests_and_drops_to_zero_when_idle() {
        let at = |ms| Time::ZERO + Duration::from_millis(ms);
        let mut counter = LoadCounter::default();
        let read = Load::ONE_READ;
        (100_000..112_000).step_by(10).for_each(|ms| counter.add(at(ms), read));
        let rates = [112_000, 115_000, 119_999, 120_000].map(|ms| counter.per_second(at(ms)).reads);
        assert_eq!(rates, [100, 40, 21, 0]);
        counter.add(at(500_000), read);
        assert_eq!((counter.per_second(at(500_000)).reads, counter.total.reads), (1, 1_201));
    }
}
