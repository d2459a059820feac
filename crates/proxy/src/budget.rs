//! Divides memory and connections among clients by dynamic thresholds, as the server does (decision 0042).
//!
//! A connection may hold a quarter of what is still free, and an address seven times that much.

use prometheus_client::metrics::counter::Counter;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tonic::Status;

/// The error for a charge beyond an account's share.
pub(crate) const OVER_BUDGET: &str = "trimaran proxy: this connection or its address has used up its share of \
    --buffer-bytes: read the responses, or ask for less at once";

/// One resource of the proxy.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) total: usize,
    /// What an account may hold regardless of its own share, while its address holds less than fifteen sixteenths.
    allowance: usize,
    used: AtomicUsize,
    /// What each address holds.
    addresses: Mutex<HashMap<IpAddr, Weak<AtomicUsize>>>,
    pub(crate) refused: Counter,
}

/// What one connection holds.
#[derive(Debug)]
pub(crate) struct Account {
    budget: Arc<Budget>,
    of_address: Arc<AtomicUsize>,
    held: AtomicUsize,
    /// Messages that wait for the client, and the bytes that it has taken so far.
    pub(crate) unsent: AtomicUsize,
    pub(crate) written: AtomicUsize,
}

/// A part of a budget, released on drop.
#[derive(Debug)]
pub(crate) struct Charge {
    pub(crate) account: Arc<Account>,
    amount: usize,
}

impl Budget {
    pub(crate) fn new(total: usize, allowance: usize) -> Arc<Self> {
        let (used, addresses, refused) = Default::default();
        Arc::new(Self { total, allowance, used, addresses, refused })
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Opens an account for a connection. A /64 of IPv6 is one address.
    pub(crate) fn account(self: &Arc<Self>, address: IpAddr) -> Arc<Account> {
        let address = match address {
            IpAddr::V6(it) => Ipv6Addr::from_bits(it.to_bits() >> 64 << 64).into(),
            IpAddr::V4(_) => address,
        };
        let mut addresses = self.addresses.lock().unwrap_or_else(PoisonError::into_inner);
        if addresses.len() == addresses.capacity() {
            addresses.retain(|_, held| held.strong_count() > 0);
        }
        let of_address = addresses.get(&address).and_then(Weak::upgrade).unwrap_or_default();
        addresses.insert(address, Arc::downgrade(&of_address));
        let (held, unsent, written) = Default::default();
        Arc::new(Account { budget: Arc::clone(self), of_address, held, unsent, written })
    }
}

impl Account {
    /// A charge of nothing, to be grown.
    pub(crate) fn nothing(self: &Arc<Self>) -> Charge {
        Charge { account: Arc::clone(self), amount: 0 }
    }

    pub(crate) fn charge(self: &Arc<Self>, amount: usize) -> Result<Charge, Status> {
        let mut charge = self.nothing();
        charge.grow(amount).map(|()| charge)
    }

    pub(crate) fn held(&self) -> usize {
        self.held.load(Relaxed)
    }

    fn counts(&self) -> [&AtomicUsize; 3] {
        [&self.held, &self.of_address, &self.budget.used]
    }
}

impl Charge {
    /// Fails with `ResourceExhausted` beyond the account's share.
    pub(crate) fn grow(&mut self, amount: usize) -> Result<(), Status> {
        let budget = &self.account.budget;
        let [held, of_address, used] = self.account.counts().map(|it| it.load(Relaxed) + amount);
        let fits = |free: usize| {
            held <= budget.allowance && of_address <= free * 15
                || held <= free.div_ceil(4) && of_address <= free * 7
        };
        if !budget.total.checked_sub(used).is_some_and(fits) {
            budget.refused.inc();
            return Err(Status::resource_exhausted(OVER_BUDGET));
        }
        for count in self.account.counts() {
            count.fetch_add(amount, Relaxed);
        }
        self.amount += amount;
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        for count in self.account.counts() {
            count.fetch_sub(self.amount, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_budget_caps_a_connection_at_a_fifth_and_an_address_at_seven_eighths() {
        let budget = Budget::new(8_000, 0);
        let account = |address: u8| budget.account([10, 0, 0, address].into());
        let one = account(1);
        let mut held: Vec<_> = std::iter::from_fn(|| one.charge(1).ok()).collect();
        assert_eq!(held.len(), 1_600);
        held.extend(std::iter::from_fn(|| account(1).charge(1).ok()));
        assert_eq!(held.len(), 7_000);
        assert!(account(2).charge(100).is_ok());
        held.clear();
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn small_connections_of_one_address_cannot_exhaust_the_budget() {
        let budget = Budget::new(16_000, 10);
        let account = |address: u8| budget.account([10, 0, 0, address].into());
        let held: Vec<_> = std::iter::from_fn(|| account(1).charge(10).ok()).collect();
        assert_eq!(held.len(), 1_500);
        assert!(account(2).charge(100).is_ok());
    }
}
