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
    /// A standing reservation that a client loses its leases without. It still succeeds when other
    /// standing reservations have taken all that they can.
    Essential,
}

/// The counters of a capacity. They can be read without its lock.
#[derive(Debug, Default)]
pub(super) struct Usage {
    pub(super) total: AtomicUsize,
    /// The amount reserved from all budgets, and from those that are not transient. Only modified
    /// under the capacity's lock.
    pub(super) used: AtomicUsize,
    pub(super) standing: AtomicUsize,
    /// The essential part of `standing`.
    pub(super) essential: AtomicUsize,
}

impl Lifetime {
    /// Returns the multiples of the free amount that a user and an address may hold. An address may
    /// hold more, so that one user leaves capacity for the others behind the same proxy.
    ///
    /// A user gets two thirds of an idle transient budget and an address seven eighths, which
    /// leaves room for the next client's largest message. Standing reservations are small, and
    /// whatever they leave is wasted for as long as no other client comes.
    pub(super) const fn factors(self) -> (usize, usize) {
        match self {
            Self::Transient => (2, 7),
            Self::Standing | Self::Essential => (15, 31),
        }
    }
}

impl Usage {
    /// Returns the amount that is reserved from all budgets.
    pub(super) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Returns the amount that transient reservations can get by waiting.
    pub(super) fn not_standing(&self) -> usize {
        self.total.load(Relaxed).saturating_sub(self.standing.load(Relaxed))
    }

    pub(super) fn standing_excess(&self) -> usize {
        let standing = self.standing.load(Relaxed);
        let total = self.total.load(Relaxed);
        if standing <= total.min(total / 8 * 7 + self.essential.load(Relaxed)) {
            return 0;
        }
        standing.saturating_sub(self.total_for(Lifetime::Standing))
    }

    pub(super) fn total_for(&self, lifetime: Lifetime) -> usize {
        let total = self.total.load(Relaxed);
        match lifetime {
            Lifetime::Transient => total,
            Lifetime::Standing => total / 4 * 3,
            Lifetime::Essential => total / 16 * 15,
        }
    }

    pub(super) fn free_for(&self, lifetime: Lifetime) -> usize {
        let free = self.total.load(Relaxed).saturating_sub(self.used());
        free.min(self.total_for(lifetime).saturating_sub(self.standing.load(Relaxed)))
    }
}
