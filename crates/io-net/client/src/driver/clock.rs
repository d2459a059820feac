//! Converts between Tokio's clock and the time of the core.

use base::Time;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// It lies in the past, because a runtime whose clock a test has paused is behind the system's.
static ORIGIN: LazyLock<Instant> = LazyLock::new(|| {
    let now = std::time::Instant::now();
    now.checked_sub(Duration::from_secs(3600)).unwrap_or(now).into()
});

/// The present time.
#[must_use]
pub fn now() -> Time {
    Time::ZERO + ORIGIN.elapsed()
}

/// The same time on Tokio's clock.
#[must_use]
pub fn instant(time: Time) -> Instant {
    *ORIGIN + (time - Time::ZERO)
}

/// Runs `work`; `None` if the deadline comes first.
pub async fn within<F: Future + Unpin>(deadline: Option<Time>, work: F) -> Option<F::Output> {
    match deadline {
        Some(deadline) => timeout_at(instant(deadline), work).await.ok(),
        None => Some(work.await),
    }
}
