//! Closes a connection whose client does not read the data that the HTTP library has buffered for
//! it. No task waits for that data, so it is not covered by any call's deadline.

use crate::bounds::TRANSFER_TIMEOUT;
use crate::transport::budget::share::{Shares, THROUGHPUT_BYTES_MIN, THROUGHPUT_PERIOD};
use crate::transport::traffic::Traffic;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::time::{Instant, Sleep, sleep};

/// Monitors the unsent output of one connection. The timer only runs while there is unsent output.
#[derive(Debug)]
pub(crate) struct Watchdog {
    /// Every unsent small response holds a clone of a token: `newer` if it was queued after
    /// `since`, and `older` otherwise.
    newer: Arc<()>,
    older: Arc<()>,
    since: Instant,
    timer: Pin<Box<Sleep>>,
    /// Set while the timer runs. Holds the bytes written and whether the socket was blocked when
    /// the timer started.
    period: Option<(usize, bool)>,
}

impl Watchdog {
    pub(crate) fn new() -> Self {
        let timer = Box::pin(sleep(THROUGHPUT_PERIOD));
        Self {
            newer: Default::default(),
            older: Default::default(),
            since: Instant::now(),
            timer,
            period: None,
        }
    }

    /// Returns the token that a small response holds until it has been written.
    pub(crate) fn token(&self) -> Arc<()> {
        Arc::clone(&self.newer)
    }

    /// Returns `Ready` when the connection has stalled and must be closed.
    pub(crate) fn poll_stalled(
        &mut self,
        context: &mut Context<'_>,
        traffic: &Traffic,
        shares: &Shares,
    ) -> Poll<()> {
        let is_held = |token: &Arc<()>| Arc::strong_count(token) > 1;
        loop {
            let Some((written, was_blocked)) = self.period else {
                if !is_held(&self.newer) && !is_held(&self.older) && !traffic.is_blocked() {
                    return Poll::Pending;
                }
                self.period = Some((traffic.written(), traffic.is_blocked()));
                self.timer.as_mut().reset(Instant::now() + THROUGHPUT_PERIOD);
                continue;
            };
            ready!(self.timer.as_mut().poll(context));
            self.period = None;
            let is_late = is_held(&self.older);
            let is_stuck = is_late || (was_blocked && traffic.is_blocked());
            let is_slow = traffic.written().wrapping_sub(written) < THROUGHPUT_BYTES_MIN;
            if (is_late && self.since.elapsed() >= TRANSFER_TIMEOUT)
                || (is_stuck && is_slow && shares.hold_scarce_memory())
            {
                return Poll::Ready(());
            }
            if !is_late {
                std::mem::swap(&mut self.newer, &mut self.older);
                self.since = Instant::now();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::budget::budgets::Budgets;
    use std::future::poll_fn;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn unread_small_response_times_out_its_connection() {
        let budgets = Budgets::unlimited();
        let traffic = Arc::default();
        let shares = Shares::new(budgets.into(), Arc::clone(&traffic));
        let mut watchdog = Watchdog::new();
        let [taken, unread] = [(); 2].map(|()| watchdog.token());
        let mut stalled = async |time| {
            let stalled = poll_fn(|context| watchdog.poll_stalled(context, &traffic, &shares));
            timeout(time, stalled).await.is_ok()
        };
        assert!(!stalled(TRANSFER_TIMEOUT / 2).await);
        drop(taken);
        assert!(stalled(TRANSFER_TIMEOUT).await);
        drop(unread);
        assert!(!stalled(2 * TRANSFER_TIMEOUT).await);
    }
}
