//! Counts the items that all trees of the process visit, for the test that compares them with what a meter was charged.

use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::Relaxed;

/// 0 while nothing is counted, and otherwise the count plus one.
static VISITS: AtomicU64 = AtomicU64::new(0);

#[inline]
pub(super) fn on_visit() {
    if VISITS.load(Relaxed) > 0 {
        VISITS.fetch_add(1, Relaxed);
    }
}

/// The number of lookups, changes and steps of iterators in `work`. No other thread may use a tree meanwhile.
pub fn count_visits(work: impl FnOnce()) -> u64 {
    VISITS.store(1, Relaxed);
    work();
    VISITS.swap(0, Relaxed).saturating_sub(1)
}
