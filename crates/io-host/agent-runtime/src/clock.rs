//! The clocks and the randomness of the machine.

use base::Time;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// The monotonic time of one agent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(Instant);

impl Clock {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn now(self) -> Time {
        Time::ZERO + self.0.elapsed()
    }

    /// How long it is until this time.
    pub(crate) fn until(self, time: Time) -> Duration {
        time.since(self.now())
    }
}

/// Milliseconds since 1970. Not monotonic.
#[must_use]
pub fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// A number for an id or a secret.
///
/// # Panics
/// If the kernel gives no random numbers.
#[must_use]
pub fn unpredictable() -> u128 {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the kernel has random numbers");
    u128::from_le_bytes(bytes)
}

/// A cheaper one, for an order.
pub(crate) fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}
