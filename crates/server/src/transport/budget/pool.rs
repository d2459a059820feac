//! Counts many small charges of one connection against a budget, without the budget's lock for each of them.

use super::{Account, Reservation};
use api::etcd::error::Status;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The charges of one account. They share one reservation, which grows and shrinks in geometric steps.
#[derive(Debug)]
pub(crate) struct Pool {
    pub(crate) account: Arc<Account>,
    /// Bytes that need no reservation, so that every connection can make a small call at any time.
    allowance: usize,
    balance: Mutex<Balance>,
}

#[derive(Debug)]
struct Balance {
    charged: usize,
    reserved: Reservation,
}

/// Bytes of a pool, released on drop.
#[derive(Debug)]
pub(crate) struct Charge {
    pool: Arc<Pool>,
    bytes: usize,
}

impl Pool {
    pub(crate) fn new(account: Arc<Account>, allowance: usize) -> Arc<Self> {
        let balance = Mutex::new(Balance { charged: 0, reserved: account.nothing() });
        Arc::new(Self { account, allowance, balance })
    }

    /// A charge of nothing, to be resized.
    pub(crate) fn nothing(self: &Arc<Self>) -> Charge {
        Charge { pool: Arc::clone(self), bytes: 0 }
    }

    /// Charges `bytes`, unless they exceed the limits.
    pub(crate) fn try_charge(self: &Arc<Self>, bytes: usize) -> Result<Charge, Status> {
        let mut charge = self.nothing();
        charge.try_resize(bytes).map(|()| charge)
    }

    /// Like [`Self::try_charge`], for something that cannot be divided and must fit into an idle budget.
    pub(crate) fn try_charge_item(self: &Arc<Self>, bytes: usize) -> Result<Charge, Status> {
        self.try_charge(bytes.min(self.account.item_max()))
    }

    fn lock(&self) -> MutexGuard<'_, Balance> {
        self.balance.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Charge {
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes its size, unless it would grow beyond the limits.
    pub(crate) fn try_resize(&mut self, bytes: usize) -> Result<(), Status> {
        if self.change(bytes, Reservation::try_resize) {
            return Ok(());
        }
        self.pool.account.count_refusal();
        Err(Status::TOO_MANY_REQUESTS)
    }

    /// Changes its size regardless of the limits, for memory that is in use already.
    pub(crate) fn resize(&mut self, bytes: usize) {
        self.change(bytes, |reserved, needed| {
            reserved.resize(needed);
            true
        });
    }

    /// `grow` is the last resort if the reservation is too small.
    fn change(&mut self, bytes: usize, grow: fn(&mut Reservation, usize) -> bool) -> bool {
        if bytes == self.bytes {
            return true;
        }
        let mut balance = self.pool.lock();
        let Balance { charged, reserved } = &mut *balance;
        let after = *charged + bytes - self.bytes;
        let needed = after.saturating_sub(self.pool.allowance);
        let padded = needed + needed / 4;
        if needed < reserved.amount().div_ceil(2) {
            reserved.resize(padded);
        } else if needed > reserved.amount()
            && !reserved.try_resize(padded)
            && !grow(reserved, needed)
        {
            return false;
        }
        (*charged, self.bytes) = (after, bytes);
        true
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::BudgetMeter;
    use crate::transport::budget::{Budget, Limit};

    /// The events of one large revision would otherwise end a stream each time that it is resumed.
    #[test]
    fn an_item_of_any_size_fits_into_an_idle_budget() {
        let budget = Budget::new(Limit { total: 8000, connection: 8000 }, BudgetMeter::default());
        let pool = Pool::new(budget.account(None, [127, 0, 0, 1].into()), 0);
        assert!(pool.try_charge(9000).is_err());
        assert_eq!(pool.try_charge_item(9000).unwrap().bytes(), 1000);
    }

    #[test]
    fn pool_reservation_tracks_the_charges_above_the_allowance() {
        let meter = BudgetMeter::default();
        let budget = Budget::new(Limit { total: 3000, connection: 3000 }, meter.clone());
        let pool = Pool::new(budget.account(None, [10, 0, 0, 1].into()), 100);
        let mut charges: Vec<_> = (0..).map_while(|_| pool.try_charge(10).ok()).collect();
        assert_eq!((charges.len(), meter.refused.get()), (110, 1));
        while charges.pop().is_some() {
            let needed = (10 * charges.len() as u64).saturating_sub(100);
            assert!((needed..=2 * needed).contains(&meter.used.get()), "{needed}");
        }
    }
}
