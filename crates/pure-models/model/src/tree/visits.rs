//! Counts what all trees of the process do, for the tests that bound the work of a request.

use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::Relaxed;

/// 0 while nothing is counted, and otherwise the count plus one.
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

/// The number of lookups, changes and steps of iterators in `work`. No other thread may use a tree meanwhile.
pub fn count_visits(work: impl FnOnce()) -> u64 {
    VISITS.during(work)
}

/// The number of keys that `work` asks trees to find. No other thread may use a tree meanwhile.
pub fn count_searches(work: impl FnOnce()) -> u64 {
    SEARCHES.during(work)
}
