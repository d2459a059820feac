//! Access to the system's clocks and random numbers.

use base::Time;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// The monotonic clock of one agent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(Instant);

impl Clock {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn now(self) -> Time {
        Time::ZERO + self.0.elapsed()
    }

    /// Returns the time remaining until `time`.
    pub(crate) fn until(self, time: Time) -> Duration {
        time.since(self.now())
    }
}

/// Returns the Unix time in milliseconds. It is not monotonic.
#[must_use]
pub fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns a cryptographically secure random number, for use as an ID or secret.
///
/// # Panics
/// Panics if the kernel cannot provide random numbers.
#[must_use]
pub fn unpredictable() -> u128 {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("failed to get random numbers from the kernel");
    u128::from_le_bytes(bytes)
}

/// Returns a cheap, non-cryptographic random number, for shuffling.
pub(crate) fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}
