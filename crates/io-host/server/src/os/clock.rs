//! The only clock and the only source of random numbers.

use base::{NodeId, Time};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Keeps running while the machine is suspended. Otherwise a resumed leader would assume that it still leads.
#[cfg(any(target_os = "linux", target_os = "android"))]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const CLOCK: ClockId = ClockId::Monotonic;

/// The time since boot.
pub(crate) fn now() -> Time {
    let time = clock_gettime(CLOCK);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    Time(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

/// The CPU time that the calling thread has used.
pub(crate) fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Milliseconds since 1970. Not monotonic.
pub(crate) fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// One moment on both clocks, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// Since 1970.
    pub(crate) wall_ms: u64,
    /// Since boot. Setting the clock does not change it.
    pub(crate) uptime_ms: u64,
}

impl Moment {
    pub(crate) fn now() -> Self {
        Self { wall_ms: wall_ms(), uptime_ms: now().0 / 1_000_000 }
    }
}

/// The wall clocks of the other nodes, which they report every few seconds. A time that a peer has written down is
/// compared with that peer's clock, so it does not matter whose clock is right.
#[derive(Debug, Default)]
pub(crate) struct PeerClocks {
    /// Each peer's last report, with this node's uptime at its arrival.
    reports: Mutex<HashMap<NodeId, Moment>>,
}

impl PeerClocks {
    pub(crate) fn report(&self, peer: NodeId, wall_ms: u64) {
        self.reports.lock().insert(peer, Moment { wall_ms, ..Moment::now() });
    }

    pub(crate) fn forget(&self, peer: NodeId) {
        self.reports.lock().remove(&peer);
    }

    /// What the peer's clock shows at `now`, if it has reported since this node started.
    pub(crate) fn wall_ms(&self, peer: NodeId, now: Moment) -> Option<u64> {
        let last = *self.reports.lock().get(&peer)?;
        Some(last.wall_ms.saturating_add(now.uptime_ms.saturating_sub(last.uptime_ms)))
    }
}

/// An unpredictable number, derived from the OS-provided seed of std's hash maps.
pub(crate) fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_clock_never_goes_back() {
        let times: Vec<_> = (0..1000).map(|_| super::now()).collect();
        assert!(times.is_sorted());
        assert!(times[0] > base::Time::ZERO);
    }

    #[test]
    fn random_numbers_differ() {
        assert_ne!(super::random(), super::random());
    }
}
