//! TTL timers that run on log time (docs/design/requests.md).

use std::collections::BTreeMap;

/// The running timers, keyed by ID. All times are in milliseconds of log time.
#[derive(Clone, Default, Debug)]
pub(super) struct Timers(BTreeMap<i64, Timer>);

#[derive(Clone, Copy, Debug)]
struct Timer {
    ttl: u64,
    since: u64,
    /// Whether a new leader has restarted the timer, with no renewal since.
    is_inherited: bool,
}

impl Timers {
    pub(super) fn start(&mut self, id: i64, ttl: u64, now: u64) {
        self.0.insert(id, Timer { ttl, since: now, is_inherited: false });
    }

    pub(super) fn renew(&mut self, id: i64, now: u64) {
        if let Some(timer) = self.0.get(&id) {
            self.start(id, timer.ttl, now);
        }
    }

    /// Applies an entry in which a leader renews timers. A new leader first restarts all timers
    /// that its predecessor may have renewed without logging an entry.
    pub(super) fn on_renewals(&mut self, is_new_leader: bool, ids: &[i64], now: u64) {
        for timer in self.0.values_mut().filter(|it| is_new_leader && !it.is_inherited) {
            timer.since = now;
            timer.is_inherited = true;
        }
        ids.iter().for_each(|id| self.renew(*id, now));
    }

    pub(super) fn is_over(&self, id: i64, now: u64) -> bool {
        self.0.get(&id).is_some_and(|it| it.since.saturating_add(it.ttl) <= now)
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(i64) -> bool) {
        self.0.retain(|id, _| keeps(*id));
    }
}
