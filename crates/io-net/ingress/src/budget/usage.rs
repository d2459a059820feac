//! Counts how much of a capacity is in use, and how much is left for each kind of reservation.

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

/// The counters of a capacity. They can be read without its lock.
#[derive(Debug, Default)]
pub(super) struct Usage {
    pub(super) total: AtomicUsize,
    /// The amount reserved from all budgets, and from the standing ones. Only modified under the
    /// capacity's lock.
    pub(super) used: AtomicUsize,
    pub(super) standing: AtomicUsize,
}

impl Usage {
    /// Returns the amount that is reserved from all budgets.
    pub(super) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub(super) fn standing_excess(&self) -> usize {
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
