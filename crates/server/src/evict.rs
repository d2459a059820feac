//! Limits concurrent tasks by cancelling the oldest, so that idle unauthenticated connections cannot lock out new
//! ones.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

/// Runs at most `max` tasks at a time.
#[derive(Debug)]
pub(crate) struct EvictOldest {
    max: usize,
    /// Tasks younger than this are not evicted; the new task waits instead.
    grace: Duration,
    waiting_max: usize,
    running: Mutex<Running>,
    /// Notified when a task ends.
    left: Notify,
}

#[derive(Debug, Default)]
struct Running {
    last: u64,
    waiting: usize,
    /// Tasks with their start times, oldest first. Dropping an entry cancels its task.
    all: BTreeMap<u64, (Instant, oneshot::Sender<()>)>,
}

impl EvictOldest {
    pub(crate) fn new(max: usize) -> Self {
        let (grace, waiting_max) = (Duration::ZERO, 0);
        Self { max, grace, waiting_max, running: Mutex::default(), left: Notify::new() }
    }

    /// Protects each task from eviction for `grace`, while up to `waiting_max` others wait. A burst is then served,
    /// and idle tasks are still evicted.
    pub(crate) fn with_grace(self, grace: Duration, waiting_max: usize) -> Self {
        Self { grace, waiting_max, ..self }
    }

    /// Runs `work` to completion. `None` if it was evicted or too many were waiting.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.run_numbered(async |_| work.await).await
    }

    /// Like [`Self::run`], and passes `work` an increasing sequence number.
    pub(crate) async fn run_numbered<T>(&self, work: impl AsyncFnOnce(u64) -> T) -> Option<T> {
        let (number, out) = self.enter().await?;
        let _guard = RunGuard { number, of: self };
        tokio::select! {
            done = work(number) => Some(done),
            _ = out => None,
        }
    }

    /// Cancels all tasks with lower numbers.
    pub(crate) fn evict_before(&self, number: u64) {
        let mut running = self.lock();
        running.all = running.all.split_off(&number);
    }

    /// Acquires a slot, waiting if necessary. `None` if too many are waiting.
    async fn enter(&self) -> Option<(u64, oneshot::Receiver<()>)> {
        let mut waits = None;
        loop {
            let left = self.left.notified();
            let until = {
                let mut running = self.lock();
                let oldest = running.all.first_key_value().map(|(_, (since, _))| *since);
                let due = oldest.map(|since| since + self.grace);
                match due.filter(|_| running.all.len() >= self.max) {
                    Some(due) if Instant::now() < due => {
                        if waits.is_none() {
                            if running.waiting >= self.waiting_max {
                                return None;
                            }
                            running.waiting += 1;
                            waits = Some(WaitGuard(self));
                        }
                        due
                    }
                    full => {
                        if full.is_some() {
                            running.all.pop_first();
                        }
                        return Some(running.enter());
                    }
                }
            };
            tokio::select! {
                () = left => {}
                () = sleep_until(until) => {}
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Running {
    fn enter(&mut self) -> (u64, oneshot::Receiver<()>) {
        let (stays, out) = oneshot::channel();
        self.last += 1;
        self.all.insert(self.last, (Instant::now(), stays));
        (self.last, out)
    }
}

/// Counts a task as waiting until dropped.
struct WaitGuard<'a>(&'a EvictOldest);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().waiting -= 1;
    }
}

/// Releases a slot when dropped.
struct RunGuard<'a> {
    number: u64,
    of: &'a EvictOldest,
}

impl Drop for RunGuard<'_> {
    fn drop(&mut self) {
        self.of.lock().all.remove(&self.number);
        self.of.left.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::future::{pending, ready};
    use std::pin::Pin;

    fn is_over<F: Future>(run: &mut Pin<Box<F>>) -> bool {
        run.as_mut().now_or_never().is_some()
    }

    #[test]
    fn the_oldest_makes_room_and_who_is_done_needs_none() {
        let bound = EvictOldest::new(2);
        let mut all: Vec<_> = (0..2).map(|_| Box::pin(bound.run(pending::<()>()))).collect();
        assert!(!all.iter_mut().any(is_over));
        assert_eq!(bound.run(ready(7)).now_or_never(), Some(Some(7)));
        assert!(is_over(&mut all[0]) && !is_over(&mut all[1]));
        let mut third = Box::pin(bound.run(pending::<()>()));
        assert!(!is_over(&mut third) && !is_over(&mut all[1]), "the one that is done has left");
    }

    #[tokio::test(start_paused = true)]
    async fn with_grace_a_burst_waits_and_who_does_nothing_still_makes_room() {
        let bound = EvictOldest::new(1).with_grace(Duration::from_secs(1), 1);
        let mut idle = Box::pin(bound.run(pending::<()>()));
        let mut next = Box::pin(bound.run(ready(7)));
        assert!(!is_over(&mut idle) && !is_over(&mut next), "the first one has its time");
        assert_eq!(bound.run(ready(8)).await, None, "only one may wait");
        assert_eq!(next.await, Some(7));
        assert!(is_over(&mut idle));
        assert_eq!(bound.run(ready(9)).now_or_never(), Some(Some(9)), "nobody waits any more");
    }
}
