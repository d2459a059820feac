//! Repeats one check, within the node's limits, and applies its thresholds.

use super::probe::{Prober, TIMEOUT_MAX};
use crate::config::ConsulConfig;
use crate::os::process::files_max;
use bytes::Bytes;
use consul::{Health, Probe};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, sleep};

/// One host's checks get this part of the slots.
const AUTHOR_SHARE: usize = 8;

/// A check begins up to so many milliseconds late, so that those which were registered together do not run together.
const STAGGER_MS: u64 = 1000;

/// What all of a node's checks share.
pub(super) struct Limits {
    prober: Arc<Prober>,
    count: usize,
    all: Arc<Semaphore>,
    /// For the checks whose last attempt timed out, so that they delay no other.
    hanging: Arc<Semaphore>,
    by_author: HashMap<IpAddr, Arc<Semaphore>>,
}

/// The part of [`Limits`] that one check uses.
pub(super) struct Slots {
    prober: Arc<Prober>,
    all: Arc<Semaphore>,
    hanging: Arc<Semaphore>,
    of_author: Arc<Semaphore>,
}

/// One check on this node.
pub(super) struct Monitor {
    pub(super) key: Bytes,
    pub(super) probe: Probe,
    /// Whether another node has seen enough failures already.
    pub(super) confirms: bool,
    pub(super) slots: Slots,
    pub(super) verdicts: mpsc::Sender<Verdict>,
}

/// A result that has passed the thresholds of its check.
pub(super) struct Verdict {
    pub(super) key: Bytes,
    pub(super) probe: u64,
    pub(super) status: Health,
    pub(super) output: String,
}

/// How many of the last results were alike.
#[derive(Default)]
struct Streak {
    fails: bool,
    length: u64,
}

impl Limits {
    pub(super) fn new(config: &ConsulConfig) -> Self {
        // Each attempt needs a socket.
        let count = (files_max() / 32).clamp(32, 4096) as usize;
        let [all, hanging] = [count; 2].map(|count| Arc::new(Semaphore::new(count)));
        Self {
            prober: Prober::new(config.check_networks.clone()).into(),
            count,
            all,
            hanging,
            by_author: HashMap::new(),
        }
    }

    pub(super) fn of(&mut self, author: IpAddr) -> Slots {
        let of_author = self
            .by_author
            .entry(author)
            .or_insert_with(|| Semaphore::new(self.count / AUTHOR_SHARE).into());
        let [all, hanging, of_author] = [&self.all, &self.hanging, of_author].map(Arc::clone);
        Slots { prober: Arc::clone(&self.prober), all, hanging, of_author }
    }

    pub(super) fn forget_unused(&mut self) {
        self.by_author.retain(|_, slots| Arc::strong_count(slots) > 1);
    }
}

impl Slots {
    async fn acquire(&self, hangs: bool) -> Option<Vec<OwnedSemaphorePermit>> {
        let mut permits = Vec::new();
        for slots in if hangs { vec![&self.hanging] } else { vec![&self.of_author, &self.all] } {
            permits.push(Arc::clone(slots).acquire_owned().await.ok()?);
        }
        Some(permits)
    }
}

impl Monitor {
    pub(super) async fn run(self) {
        let Self { key, probe, confirms, slots, verdicts } = self;
        let fingerprint = probe.fingerprint();
        let mut streak = Streak::default();
        if confirms {
            streak = Streak { fails: true, length: probe.failures_before_critical };
        } else {
            sleep(Duration::from_millis(base::checksum::hash64(&key) % STAGGER_MS)).await;
        }
        let mut hangs = false;
        while let Some(permits) = slots.acquire(hangs).await {
            let begun = Instant::now();
            let (seen, output) = slots.prober.attempt(&probe, permits.into()).await;
            hangs = begun.elapsed() >= Duration::from_millis(probe.timeout_ms).min(TIMEOUT_MAX);
            if let Some(status) = streak.add(seen, &probe) {
                let _ = verdicts
                    .send(Verdict { key: key.clone(), probe: fingerprint, status, output })
                    .await;
            }
            sleep(Duration::from_millis(probe.interval_ms)).await;
        }
    }
}

impl Streak {
    /// The status after this result, unless too few were like it.
    fn add(&mut self, seen: Health, probe: &Probe) -> Option<Health> {
        let fails = seen == Health::Critical;
        *self = Self {
            fails,
            length: if fails == self.fails { self.length.saturating_add(1) } else { 1 },
        };
        match fails {
            false => (self.length >= probe.successes_before_passing).then_some(seen),
            true if self.length >= probe.failures_before_critical => Some(Health::Critical),
            true => (1..=self.length)
                .contains(&probe.failures_before_warning)
                .then_some(Health::Warning),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Health::{Critical, Passing, Warning};

    #[test]
    fn a_status_changes_only_after_enough_results_in_a_row() {
        let probe = Probe {
            successes_before_passing: 2,
            failures_before_warning: 2,
            failures_before_critical: 3,
            ..super::super::probe::tests::tcp_probe("10.0.0.1")
        };
        let mut streak = Streak::default();
        let seen = [Passing, Critical, Passing, Passing, Critical, Critical, Critical, Passing];
        let expected = [None, None, None, Some(Passing), None, Some(Warning), Some(Critical), None];
        assert_eq!(seen.map(|it| streak.add(it, &probe)), expected);
    }
}
