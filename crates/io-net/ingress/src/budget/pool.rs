//! Aggregates a connection's many small charges against a budget. Most charges do not take a lock.

use super::account::{Account, Reservation};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The state that the server or proxy attaches to a pool.
pub trait Owner: Default {
    /// The error type of a call.
    type Error;

    /// Returns the error for a charge that exceeds the limits.
    fn over_budget() -> Self::Error;
}

/// The charges of one account. They share one reservation, which grows and shrinks in geometric
/// steps.
#[derive(Debug)]
pub struct Pool<O> {
    /// The account that holds the pool's reservation.
    pub account: Arc<Account>,
    /// The owner's state.
    pub owner: O,
    /// Bytes that need no reservation, so that every connection can make a small call at any time.
    allowance: usize,
    /// A packed [`Slack`]. It is zero while the reservation is being resized, which makes other
    /// charges wait for the lock.
    slack: AtomicU64,
    balance: Mutex<Balance>,
}

/// How far the total charge can grow or shrink without resizing the reservation.
#[derive(Clone, Copy)]
struct Slack {
    up: u32,
    down: u32,
}

#[derive(Debug)]
struct Balance {
    /// The sum of the charges and [`Slack::up`].
    ceiling: usize,
    reserved: Reservation,
}

/// Bytes charged to a pool, which are released on drop.
#[derive(Debug)]
pub struct Charge<O> {
    pool: Arc<Pool<O>>,
    bytes: usize,
}

/// The fallback for growing a reservation that is too small. Returns true if the reservation has
/// grown.
type Grow = fn(&mut Reservation, usize) -> bool;

impl Slack {
    const fn unpack(bits: u64) -> Self {
        Self { up: (bits >> 32) as u32, down: bits as u32 }
    }

    const fn pack(self) -> u64 {
        (self.up as u64) << 32 | self.down as u64
    }

    /// Returns the slack that remains after resizing a charge, or `None` if the change exceeds the
    /// slack.
    fn after(self, from: usize, to: usize) -> Option<Self> {
        let change = i64::try_from(to).ok()? - i64::try_from(from).ok()?;
        let up = u32::try_from(i64::from(self.up) - change).ok()?;
        Some(Self { up, down: u32::try_from(i64::from(self.down) + change).ok()? })
    }
}

impl<O: Owner> Pool<O> {
    /// Creates an empty pool.
    pub fn new(account: Arc<Account>, allowance: usize) -> Arc<Self> {
        let balance = Mutex::new(Balance { ceiling: 0, reserved: account.nothing() });
        Arc::new(Self {
            account,
            owner: O::default(),
            allowance,
            slack: AtomicU64::new(0),
            balance,
        })
    }

    /// Returns an empty charge that can be resized later.
    pub fn nothing(self: &Arc<Self>) -> Charge<O> {
        Charge { pool: Arc::clone(self), bytes: 0 }
    }

    /// Charges `bytes`. Fails if that would exceed the limits.
    pub fn try_charge(self: &Arc<Self>, bytes: usize) -> Result<Charge<O>, O::Error> {
        let mut charge = self.nothing();
        charge.try_resize(bytes).map(|()| charge)
    }

    /// Like [`Self::try_charge`], for an indivisible item. The charge is capped so that it always
    /// fits in an idle budget.
    pub fn try_charge_item(self: &Arc<Self>, bytes: usize) -> Result<Charge<O>, O::Error> {
        self.try_charge(bytes.min(self.account.item_max()))
    }
}

impl<O> Pool<O> {
    /// Returns the sum of all charges in the pool.
    pub fn charged(&self) -> usize {
        let balance = self.balance.lock();
        balance.ceiling - Slack::unpack(self.slack.load(Relaxed)).up as usize
    }

    /// Resizes a charge. Returns false if the reservation cannot cover the new size.
    fn change(&self, from: usize, to: usize, grow: Grow) -> bool {
        let within = |bits| Slack::unpack(bits).after(from, to).map(Slack::pack);
        if from == to || self.slack.try_update(Relaxed, Relaxed, within).is_ok() {
            return true;
        }
        let mut balance = self.balance.lock();
        let Balance { ceiling, reserved } = &mut *balance;
        let before = *ceiling - Slack::unpack(self.slack.swap(0, Relaxed)).up as usize;
        let after = before + to - from;
        let needed = after.saturating_sub(self.allowance);
        let padded = needed + needed / 4;
        if needed < reserved.amount().div_ceil(2) {
            reserved.resize(padded);
        }
        let fits =
            needed <= reserved.amount() || reserved.try_resize(padded) || grow(reserved, needed);
        let charged = if fits { after } else { before };
        let floor = match reserved.amount() {
            0 => 0,
            amount => self.allowance + amount.div_ceil(2),
        };
        let small = |bytes: usize| u32::try_from(bytes).unwrap_or(u32::MAX);
        let up = small(self.allowance + reserved.amount() - charged);
        *ceiling = charged + up as usize;
        self.slack.store(Slack { up, down: small(charged.saturating_sub(floor)) }.pack(), Relaxed);
        fits
    }
}

impl<O: Owner> Charge<O> {
    /// Resizes the charge. Fails if that would exceed the limits.
    pub fn try_resize(&mut self, bytes: usize) -> Result<(), O::Error> {
        if !self.pool.change(self.bytes, bytes, Reservation::try_resize) {
            self.pool.account.count_rejection();
            return Err(O::over_budget());
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Increases the charge by `bytes`. Fails if that would exceed the limits.
    pub fn try_grow(&mut self, bytes: usize) -> Result<(), O::Error> {
        self.try_resize(self.bytes + bytes)
    }
}

impl<O> Charge<O> {
    /// Returns the size of the charge.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the pool that this charge belongs to.
    #[must_use]
    pub const fn pool(&self) -> &Arc<Pool<O>> {
        &self.pool
    }

    /// Resizes the charge regardless of the limits, for memory that is already in use.
    pub fn resize(&mut self, bytes: usize) {
        self.pool.change(self.bytes, bytes, |reserved, needed| {
            reserved.resize(needed);
            true
        });
        self.bytes = bytes;
    }
}

impl<O> Drop for Charge<O> {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// Attaches `guard` to the data, so that it is dropped when the HTTP library has written or
/// discarded the last byte.
pub fn guarded(data: Bytes, guard: impl Send + 'static) -> Bytes {
    struct Guarded<T> {
        data: Bytes,
        _guard: T,
    }
    impl<T> AsRef<[u8]> for Guarded<T> {
        fn as_ref(&self) -> &[u8] {
            &self.data
        }
    }
    Bytes::from_owner(Guarded { data, _guard: guard })
}

#[cfg(test)]
mod tests {
    use crate::budget::{Budget, Limit, Meter, Owner};

    type Pool = super::Pool<()>;

    impl Owner for () {
        type Error = ();

        fn over_budget() {}
    }

    #[test]
    fn concurrent_charges_stay_covered_and_leave_nothing_reserved() {
        let budget = Budget::new(Limit { total: 9000, connection: 9000 }, Meter::default());
        let pool = Pool::new(budget.account(None, [10, 0, 0, 1].into()), 100);
        let work = |step: usize| {
            let mut charge = pool.nothing();
            for round in 0..20_000 {
                let _ = charge.try_resize(round * step % 2500);
                assert!(charge.bytes() as u64 <= 100 + budget.meter().used.get());
            }
        };
        std::thread::scope(|scope| {
            for step in [1, 7, 997] {
                scope.spawn(move || work(step));
            }
        });
        assert_eq!((pool.charged(), budget.meter().used.get()), (0, 0));
    }

    /// Otherwise, the events of one large revision would end a stream every time it is resumed.
    #[test]
    fn an_item_of_any_size_fits_into_an_idle_budget() {
        let budget = Budget::new(Limit { total: 8000, connection: 8000 }, Meter::default());
        let pool = Pool::new(budget.account(None, [127, 0, 0, 1].into()), 0);
        assert!(pool.try_charge(9000).is_err());
        assert_eq!(pool.try_charge_item(9000).unwrap().bytes(), 1000);
    }

    #[test]
    fn pool_reservation_tracks_the_charges_above_the_allowance() {
        let meter = Meter::default();
        let budget = Budget::new(Limit { total: 3000, connection: 3000 }, meter.clone());
        let pool = Pool::new(budget.account(None, [10, 0, 0, 1].into()), 100);
        let mut charges: Vec<_> = (0..).map_while(|_| pool.try_charge(10).ok()).collect();
        assert_eq!((charges.len(), meter.rejected.get()), (110, 1));
        while charges.pop().is_some() {
            let needed = (10 * charges.len() as u64).saturating_sub(100);
            assert!((needed..=2 * needed).contains(&meter.used.get()), "{needed}");
        }
    }
}
