//! Limits concurrent tasks by cancelling the oldest, so that idle unauthenticated connections
//! cannot lock out new ones. One address may use up to three quarters of the slots, after which it
//! only evicts its own tasks.

use crate::network::{Network, Tally};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

/// Runs at most `max` tasks at a time.
#[derive(Debug)]
pub struct EvictOldest {
    max: usize,
    /// Tasks younger than this are not evicted. The new task waits instead.
    grace: Duration,
    waiting_max: usize,
    running: Mutex<Running>,
    /// Notified when a task ends.
    left: Notify,
}

#[derive(Debug, Default)]
struct Running {
    last: u64,
    waiting: Tally,
    /// The running tasks, oldest first. Dropping an entry cancels its task.
    all: BTreeMap<u64, Task>,
    /// The number of tasks in `all`, by address.
    tasks: Tally,
}

#[derive(Debug)]
struct Task {
    from: Option<Network>,
    since: Instant,
    _stays: oneshot::Sender<()>,
}

/// Returns how many of `places` slots one address may use.
const fn share_of(places: usize) -> usize {
    places - places / 4
}

impl EvictOldest {
    /// Creates a limiter without a grace period, which evicts tasks immediately.
    #[must_use]
    pub fn new(max: usize) -> Self {
        let grace = Duration::ZERO;
        let waiting_max = 0;
        Self { max, grace, waiting_max, running: Mutex::default(), left: Notify::new() }
    }

    /// Protects each task from eviction for `grace`, while up to `waiting_max` new tasks wait. This
    /// lets a burst be served, while idle tasks are still evicted eventually.
    pub fn with_grace(self, grace: Duration, waiting_max: usize) -> Self {
        Self { grace, waiting_max, ..self }
    }

    /// Runs `work` for a connection from this address. Returns `None` if it was evicted or too many
    /// tasks were waiting.
    pub async fn run<T>(&self, from: IpAddr, work: impl Future<Output = T>) -> Option<T> {
        self.run_from(Some(from.into()), async |_| work.await).await
    }

    /// Like [`Self::run`], but without a per-address limit. `work` receives an increasing sequence
    /// number.
    pub async fn run_idempotent<T>(&self, work: impl AsyncFnOnce(u64) -> T) -> Option<T> {
        self.run_from(None, work).await
    }

    async fn run_from<T>(
        &self,
        from: Option<Network>,
        work: impl AsyncFnOnce(u64) -> T,
    ) -> Option<T> {
        let (number, out) = self.enter(from).await?;
        let _guard = RunGuard { number, of: self };
        tokio::select! {
            done = work(number) => Some(done),
            _ = out => None,
        }
    }

    /// Cancels all tasks whose sequence number is lower than `number`.
    pub fn evict_before(&self, number: u64) {
        let mut running = self.running.lock();
        while let Some((&older, _)) = running.all.range(..number).next() {
            running.remove(older);
        }
    }

    /// Acquires a slot, waiting if necessary. Returns `None` if too many tasks are already waiting.
    async fn enter(&self, from: Option<Network>) -> Option<(u64, oneshot::Receiver<()>)> {
        let mut waits = None;
        loop {
            let left = self.left.notified();
            let until = {
                let mut running = self.running.lock();
                let has_share = running.tasks.of(from) >= share_of(self.max);
                let is_full = has_share || running.all.len() >= self.max;
                let oldest = running.all.iter().find(|(_, task)| !has_share || task.from == from);
                let oldest = oldest.map(|(number, task)| (*number, task.since + self.grace));
                match oldest.filter(|_| is_full) {
                    Some((_, due)) if Instant::now() < due => {
                        if waits.is_none() {
                            if running.waiting.all >= self.waiting_max
                                || running.waiting.of(from) >= share_of(self.waiting_max)
                            {
                                return None;
                            }
                            running.waiting.add(from);
                            waits = Some(WaitGuard(self, from));
                        }
                        due
                    }
                    evicted => {
                        if let Some((number, _)) = evicted {
                            running.remove(number);
                        }
                        return Some(running.enter(from));
                    }
                }
            };
            tokio::select! {
                () = left => {}
                () = sleep_until(until) => {}
            }
        }
    }
}

impl Running {
    fn enter(&mut self, from: Option<Network>) -> (u64, oneshot::Receiver<()>) {
        let (_stays, out) = oneshot::channel();
        self.last += 1;
        self.all.insert(self.last, Task { from, since: Instant::now(), _stays });
        self.tasks.add(from);
        (self.last, out)
    }

    fn remove(&mut self, number: u64) {
        if let Some(task) = self.all.remove(&number) {
            self.tasks.remove(task.from);
        }
    }
}

/// Counts a task as waiting until dropped.
struct WaitGuard<'a>(&'a EvictOldest, Option<Network>);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.running.lock().waiting.remove(self.1);
    }
}

/// Releases a slot when dropped.
struct RunGuard<'a> {
    number: u64,
    of: &'a EvictOldest,
}

impl Drop for RunGuard<'_> {
    fn drop(&mut self) {
        self.of.running.lock().remove(self.number);
        self.of.left.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::future::{pending, ready};
    use std::pin::Pin;

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn is_over<F: Future>(run: &mut Pin<Box<F>>) -> bool {
        run.as_mut().now_or_never().is_some()
    }

    #[test]
    fn oldest_task_is_evicted_and_a_finished_task_frees_its_slot() {
        let bound = EvictOldest::new(2);
        let mut all: Vec<_> = (0..2).map(|_| Box::pin(bound.run(HERE, pending::<()>()))).collect();
        assert!(!all.iter_mut().any(is_over));
        assert_eq!(bound.run(HERE, ready(7)).now_or_never(), Some(Some(7)));
        assert!(is_over(&mut all[0]) && !is_over(&mut all[1]));
        let mut third = Box::pin(bound.run(HERE, pending::<()>()));
        assert!(
            !is_over(&mut third) && !is_over(&mut all[1]),
            "the finished task has freed its slot"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn new_task_waits_for_the_grace_period_before_evicting_an_idle_one() {
        let bound = EvictOldest::new(1).with_grace(Duration::from_secs(1), 1);
        let mut idle = Box::pin(bound.run(HERE, pending::<()>()));
        let mut next = Box::pin(bound.run(HERE, ready(7)));
        assert!(
            !is_over(&mut idle) && !is_over(&mut next),
            "the first task is in its grace period"
        );
        assert_eq!(bound.run(HERE, ready(8)).await, None, "only one may wait");
        assert_eq!(next.await, Some(7));
        assert!(is_over(&mut idle));
        assert_eq!(
            bound.run(HERE, ready(9)).now_or_never(),
            Some(Some(9)),
            "no task is waiting any more"
        );
    }

    /// Regression test: one machine that opened idle connections could lock out all new clients and
    /// peers.
    #[tokio::test(start_paused = true)]
    async fn one_address_cannot_fill_all_slots_or_the_wait_queue() {
        let bound = EvictOldest::new(4).with_grace(Duration::from_secs(1), 4);
        let in_one_network = |n: u16| [0x2001, 0xdb8, 0, 0, 0, 0, 0, n].into();
        let mut flood: Vec<_> =
            (0..10).map(|n| Box::pin(bound.run(in_one_network(n), pending::<()>()))).collect();
        assert_eq!(flood.iter_mut().map(is_over).filter(|rejected| *rejected).count(), 4);
        let other = [10, 0, 0, 1].into();
        assert_eq!(bound.run(other, ready(7)).now_or_never(), Some(Some(7)));
    }
}
