//! Process-wide counters of tree operations, used by tests that check the cost of a request.

use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::Relaxed;

/// Holds 0 while counting is disabled, and the count plus one otherwise.
struct Counter(AtomicU64);

static VISITS: Counter = Counter(AtomicU64::new(0));
static SEARCHES: Counter = Counter(AtomicU64::new(0));

impl Counter {
    #[inline]
    fn add(&self) {
        if self.0.load(Relaxed) > 0 {
            self.0.fetch_add(1, Relaxed);
        }
    }

    fn during(&self, work: impl FnOnce()) -> u64 {
        self.0.store(1, Relaxed);
        work();
        self.0.swap(0, Relaxed).saturating_sub(1)
    }
}

#[inline]
pub(super) fn on_visit() {
    VISITS.add();
}

#[inline]
pub(super) fn on_search() {
    SEARCHES.add();
}

/// Runs `work` and returns the number of lookups, edits and iterator steps it performed. No other
/// thread may use a tree during the call.
pub fn count_visits(work: impl FnOnce()) -> u64 {
    VISITS.during(work)
}

/// Runs `work` and returns the number of key searches it performed. No other thread may use a tree
/// during the call.
pub fn count_searches(work: impl FnOnce()) -> u64 {
    SEARCHES.during(work)
}
