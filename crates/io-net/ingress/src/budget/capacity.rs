//! The resource that several budgets draw on, such as a node's memory for clients.

use super::account::Holdings;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// How long the reservations of a budget are held.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lifetime {
    /// Until a request has been served, or a message has been sent.
    Transient,
    /// For as long as the client likes, as for a connection or a watch. All such budgets together
    /// can only take three quarters of the capacity, so idle clients cannot starve active ones.
    Standing,
}

/// A total that is shared by several budgets, and that can change at any time.
#[derive(Debug)]
pub struct Capacity {
    total: AtomicUsize,
    /// The amount reserved from all budgets, and from the standing ones. Only modified while
    /// `holdings` is locked.
    pub(super) used: AtomicUsize,
    pub(super) standing: AtomicUsize,
    pub(super) holdings: Mutex<Holdings>,
}

impl Capacity {
    /// Creates a capacity with nothing reserved.
    #[must_use]
    pub fn new(total: usize) -> Arc<Self> {
        Arc::new(Self {
            total: total.into(),
            used: 0.into(),
            standing: 0.into(),
            holdings: Mutex::default(),
        })
    }

    /// Changes the total. Existing reservations are kept, even if they exceed it.
    pub fn resize(&self, total: usize) {
        if self.total.swap(total, Relaxed) < total {
            Holdings::grant(self.holdings.lock());
        }
    }

    /// Returns the amount that is reserved from all budgets.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Returns how much must be taken away from standing reservations. This is zero until they
    /// hold seven eighths of the total, so that clients are not evicted right after they were
    /// admitted.
    pub fn standing_excess(&self) -> usize {
        let standing = self.standing.load(Relaxed);
        if standing <= self.total.load(Relaxed) / 8 * 7 {
            return 0;
        }
        standing.saturating_sub(self.total_for(Lifetime::Standing))
    }

    pub(super) fn total_for(&self, lifetime: Lifetime) -> usize {
        let total = self.total.load(Relaxed);
        match lifetime {
            Lifetime::Transient => total,
            Lifetime::Standing => total / 4 * 3,
        }
    }

    pub(super) fn free_for(&self, lifetime: Lifetime) -> usize {
        let free = self.total.load(Relaxed).saturating_sub(self.used());
        match lifetime {
            Lifetime::Transient => free,
            Lifetime::Standing => {
                free.min(self.total_for(lifetime).saturating_sub(self.standing.load(Relaxed)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::{Budget, Holder, Limit, Meter, Reservation};
    use futures_util::FutureExt;

    fn budget(capacity: &Arc<Capacity>, lifetime: Lifetime) -> Arc<Budget> {
        Budget::within(capacity, lifetime, Limit::NONE, Meter::default())
    }

    /// Reserves one unit for each of many addresses, until nothing is left.
    fn exhaust(budget: &Arc<Budget>) -> Vec<Reservation> {
        let take = |n: u32| budget.address_account(n.to_be_bytes().into()).try_take(1);
        (0..).map_while(take).collect()
    }

    #[test]
    fn standing_budgets_leave_a_quarter_to_the_others() {
        let capacity = Capacity::new(800);
        let held = [(); 2].map(|()| exhaust(&budget(&capacity, Lifetime::Standing)));
        assert_eq!(held.each_ref().map(Vec::len), [599, 0]);
        let calls = budget(&capacity, Lifetime::Transient);
        let largest = calls.account(None, [0; 4].into()).try_take(usize::MAX);
        assert_eq!(largest.map(|it| it.amount()), Some(100));
    }

    #[test]
    fn standing_reservations_are_in_excess_once_the_total_has_shrunk_enough() {
        let capacity = Capacity::new(800);
        let _held = exhaust(&budget(&capacity, Lifetime::Standing));
        for (total, excess) in [(800, 0), (720, 0), (400, 299)] {
            capacity.resize(total);
            assert_eq!(capacity.standing_excess(), excess, "{total}");
        }
    }

    #[test]
    fn a_waiter_is_served_when_another_budget_releases_or_the_total_grows() {
        for grows in [false, true] {
            let capacity = Capacity::new(800);
            let mut held = exhaust(&budget(&capacity, Lifetime::Transient));
            let account = budget(&capacity, Lifetime::Transient).account(None, [0; 4].into());
            let mut waiting = Box::pin(account.take(50));
            assert!(waiting.as_mut().now_or_never().is_none());
            if grows {
                capacity.resize(1600)
            } else {
                held.clear()
            }
            assert!(waiting.now_or_never().is_some());
        }
    }

    #[test]
    fn an_administrator_is_served_when_nothing_is_free() {
        let capacity = Capacity::new(800);
        let calls = budget(&capacity, Lifetime::Transient);
        let _held = exhaust(&calls);
        let take = |holder| calls.open(holder, [0; 4].into(), None).try_take(50).is_some();
        assert!(!take(Holder::Anonymous) && take(Holder::Administrator { reserve: 100 }));
    }
}
