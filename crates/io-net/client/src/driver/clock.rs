//! Converts between Tokio's clock and the time type used by `client_core`.

use base::Time;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The instant that corresponds to time zero. It is in the past, because a paused Tokio clock in a
/// test lags behind the system clock.
static ORIGIN: LazyLock<Instant> = LazyLock::new(|| {
    let now = std::time::Instant::now();
    now.checked_sub(Duration::from_secs(3600)).unwrap_or(now).into()
});

/// Returns the current time.
#[must_use]
pub fn now() -> Time {
    Time::ZERO + ORIGIN.elapsed()
}

/// Converts `time` to an instant on Tokio's clock.
#[must_use]
pub fn instant(time: Time) -> Instant {
    *ORIGIN + (time - Time::ZERO)
}

/// Runs `work` to completion, or returns `None` if the deadline passes first.
pub async fn within<F: Future + Unpin>(deadline: Option<Time>, work: F) -> Option<F::Output> {
    match deadline {
        Some(deadline) => timeout_at(instant(deadline), work).await.ok(),
        None => Some(work.await),
    }
}
