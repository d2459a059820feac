//! Measures how long writes are unavailable after a fault.

use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

/// Interval between writes to each node. New writes do not wait for earlier ones, because a node
/// may block a write until there is a leader, or lose it when the old leader fails.
pub(crate) const TRY_EVERY: Duration = Duration::from_millis(10);
/// Timeout for a single write.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);
/// How long to keep trying before giving up.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);

/// Returns the time from `at` until any node accepts a new write, or `None` if none does within
/// [`LIMIT`]. `tries` has one write function per node.
pub(crate) async fn first_write<T, F>(tries: &[T], at: Instant) -> Option<Duration>
where
    T: Fn() -> F,
    F: Future<Output = bool> + Send + 'static,
{
    let (sender, mut receiver) = mpsc::channel(1);
    let mut under_way = JoinSet::new();
    let mut ticks = interval(TRY_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while at.elapsed() < LIMIT {
        tokio::select! {
            biased;
            took = receiver.recv() => return took,
            _ = ticks.tick() => for begin in tries {
                let write = begin();
                let sender = sender.clone();
                under_way.spawn(async move {
                    if write.await {
                        let _ = sender.try_send(at.elapsed());
                    }
                });
            },
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    /// Simulates a node that rejects its first `deaf` writes and accepts the rest.
    fn failing_at_first(
        deaf: u64,
        requested: &Arc<AtomicU64>,
    ) -> impl Fn() -> std::future::Ready<bool> {
        let requested = Arc::clone(requested);
        move || std::future::ready(requested.fetch_add(1, Ordering::Relaxed) >= deaf)
    }

    #[tokio::test]
    async fn first_write_retries_until_a_write_is_accepted() {
        let requested = Arc::new(AtomicU64::new(0));
        let took = first_write(&[failing_at_first(3, &requested)], Instant::now()).await;
        assert!(took.is_some_and(|took| took >= 2 * TRY_EVERY), "{took:?}");
        assert!(requested.load(Ordering::Relaxed) >= 4);
    }
}
