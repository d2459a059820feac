//! The crate's source of time and of random numbers.

use base::{NodeId, Time};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A monotonic clock that keeps running while the machine is suspended. Otherwise, a leader would
/// assume after resuming that it is still the leader.
#[cfg(any(target_os = "linux", target_os = "android"))]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const CLOCK: ClockId = ClockId::Monotonic;

/// Returns the time since boot.
pub(crate) fn now() -> Time {
    let time = clock_gettime(CLOCK);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    Time(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

/// Returns the CPU time used by the calling thread.
pub(crate) fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Returns the wall-clock time in milliseconds since the Unix epoch. It is not monotonic.
pub(crate) fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// A point in time, as read from both the wall clock and the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// Milliseconds since the Unix epoch.
    pub(crate) wall_ms: u64,
    /// Milliseconds since boot. This is not affected by changes to the wall clock.
    pub(crate) uptime_ms: u64,
}

impl Moment {
    pub(crate) fn now() -> Self {
        Self { wall_ms: wall_ms(), uptime_ms: now().0 / 1_000_000 }
    }
}

/// The wall clocks of the other nodes, which they report every few seconds. A timestamp from a peer
/// is compared with that peer's own clock, so clock skew between nodes does not matter.
#[derive(Debug, Default)]
pub(crate) struct PeerClocks {
    /// Each peer's last reported time, with the local uptime at which the report arrived.
    reports: Mutex<HashMap<NodeId, Moment>>,
}

impl PeerClocks {
    pub(crate) fn report(&self, peer: NodeId, wall_ms: u64) {
        self.reports.lock().insert(peer, Moment { wall_ms, ..Moment::now() });
    }

    pub(crate) fn forget(&self, peer: NodeId) {
        self.reports.lock().remove(&peer);
    }

    /// Estimates the peer's wall clock at `now`. Returns `None` if the peer has not reported since
    /// this node started.
    pub(crate) fn wall_ms(&self, peer: NodeId, now: Moment) -> Option<u64> {
        let last = *self.reports.lock().get(&peer)?;
        Some(last.wall_ms.saturating_add(now.uptime_ms.saturating_sub(last.uptime_ms)))
    }
}

/// Returns an unpredictable number, derived from the seed that the OS provides for std's hash maps.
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
