//! The auto-compaction policy. A keyspace retains either a fixed number of revisions, or a fixed
//! period of history. The period is cut short if the history takes up too much space.
//!
//! When history exceeds half of the quota that live data leaves free, the older half of the history
//! is compacted. Regardless of the write rate, this means that a quarter of the free space is
//! written between two such compactions, and half of it remains as headroom while the compaction is
//! being replicated.

use alloc::collections::VecDeque;
use base::{Revision, Time};
use core::time::Duration;

/// The number of samples per retention period. History is kept for at most a tenth longer than the
/// period.
const SAMPLES: u32 = 10;

/// The interval between compactions in revision mode, which is the same as in etcd.
const REVISIONS_INTERVAL: Duration = Duration::from_secs(300);

/// Samples the current revision over time to determine which history has expired.
#[derive(Debug)]
pub(crate) struct Compactor {
    /// The retention period; `None` disables auto-compaction.
    period: Option<Duration>,
    revisions: Option<u64>,
    samples: VecDeque<(Time, Revision)>,
    next: Time,
}

impl Compactor {
    pub(crate) const fn new(period: Option<Duration>) -> Self {
        Self { period, revisions: None, samples: VecDeque::new(), next: Time::ZERO }
    }

    /// Sets the number of revisions to retain if there is no retention period.
    pub(crate) fn or_revisions(self, revisions: Option<u64>) -> Self {
        Self { revisions, ..self }
    }

    /// Returns the maximum time allowed between ticks.
    pub(crate) fn tick_interval(&self) -> Duration {
        let by_revisions = self.revisions.map_or(Duration::MAX, |_| REVISIONS_INTERVAL);
        self.period.map_or(by_revisions, |period| period / SAMPLES)
    }

    /// Takes a sample if one is due. Returns the revision up to which history has expired, if any.
    pub(crate) fn tick(&mut self, now: Time, newest: Revision) -> Option<Revision> {
        if now < self.next {
            return None;
        }
        let Some(period) = self.period else {
            let kept = self.revisions?;
            self.next = now + REVISIONS_INTERVAL;
            return newest.0.checked_sub(kept).map(Revision);
        };
        self.next = now + period / SAMPLES;
        let mut revision = None;
        let old = |at: Time| at + period <= now;
        while let Some((at, sampled)) = self.samples.front().copied().filter(|(at, _)| old(*at)) {
            base::invariant!(I77, at <= now);
            revision = Some(sampled);
            self.samples.pop_front();
        }
        self.samples.push_back((now, newest));
        revision
    }

    /// Returns true if history is retained for a period. The period may be cut short when space is
    /// low.
    pub(crate) const fn has_period(&self) -> bool {
        self.period.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn ticks(compactor: &mut Compactor, timers: u64) -> Vec<Option<u64>> {
        let tick = |at: u64| {
            let now = Time::ZERO + HOUR / SAMPLES * u32::try_from(at).unwrap();
            compactor.tick(now, Revision(100 + at)).map(|it| it.0)
        };
        (0..timers).map(tick).collect()
    }

    #[test]
    fn revision_mode_compacts_every_five_minutes_and_keeps_n_revisions() {
        let mut compactor = Compactor::new(None).or_revisions(Some(100));
        let mut tick = |seconds, newest| {
            compactor.tick(Time::ZERO + Duration::from_secs(seconds), Revision(newest))
        };
        assert_eq!(tick(0, 99), None);
        assert_eq!(tick(299, 500), None);
        assert_eq!(tick(300, 500), Some(Revision(400)));
    }

    #[test]
    fn periodic_mode_compacts_revisions_older_than_the_period() {
        let revisions = ticks(&mut Compactor::new(Some(HOUR)), 13);
        assert_eq!(revisions[..10], [None; 10]);
        assert_eq!(revisions[10..], [Some(100), Some(101), Some(102)]);
    }

    #[test]
    fn disabled_compactor_never_compacts() {
        let mut off = Compactor::new(None);
        assert_eq!(ticks(&mut off, 50), [None; 50]);
        assert!(!off.has_period());
    }
}
