//! Tracks how much of a budget each connection, user and address holds.
//!
//! The limits are dynamic thresholds (Choudhury and Hahne, 1998): each party may hold a multiple of
//! what is still free. A single busy client can therefore use most of an idle node, while some
//! capacity always remains for the next client.
//!
//! Several budgets can draw on one [`Capacity`]. The thresholds apply to each budget separately, so
//! a party that has used up its share of one budget can still use the others.

use super::usage::{Lifetime, Usage};
use crate::network::Network;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use tokio::sync::oneshot;

/// The size of a budget, in bytes or slots.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    /// The limit across all clients.
    pub total: usize,
    /// The limit per connection. A single reservation may exceed it.
    pub connection: usize,
}

impl Limit {
    /// The limit of a budget that is only bounded by its [`Capacity`].
    pub const NONE: Self = Self { total: usize::MAX, connection: usize::MAX };
}

/// The metrics of one budget.
#[derive(Clone, Debug, Default)]
pub struct Meter {
    /// The amount that is currently reserved.
    pub used: Gauge<u64, AtomicU64>,
    /// The number of calls that were rejected or aborted.
    pub rejected: Counter,
}

/// A total that is shared by several budgets, and that can change at any time.
#[derive(Debug)]
pub struct Capacity {
    usage: Usage,
    holdings: Mutex<Holdings>,
}

/// A limited resource of a node or proxy, which is shared among its clients.
#[derive(Debug)]
pub struct Budget {
    capacity: Arc<Capacity>,
    lifetime: Lifetime,
    limit: Limit,
    /// The total reserved amount. Only modified while the holdings are locked.
    used: AtomicUsize,
    meter: Meter,
}

/// The reservations of all budgets that share a capacity.
#[derive(Debug, Default)]
struct Holdings {
    /// The amount held by each party, by [`Budget::id`]. Parties that hold nothing have no entry.
    held: HashMap<(usize, Party), usize>,
    /// The waiting reservations, oldest first. There is at most one per account.
    waiting: VecDeque<Waiter>,
}

/// Who an account belongs to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Holder {
    /// An authenticated user.
    User(Bytes),
    /// A caller without a user. All such callers at one address count as a single user.
    Anonymous,
    /// Any number of users at one address, as behind a connection or in a proxy.
    Address,
    /// An administrator, who must be served even when clients have exhausted the budget.
    Administrator {
        /// The amount that always counts as free.
        reserve: usize,
    },
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Party {
    User(Bytes),
    /// All anonymous callers at one address, which count as a single user.
    Anonymous(Network),
    Address(Network),
    Administrators,
}

#[derive(Debug)]
struct Waiter {
    account: Arc<Account>,
    amount: usize,
    granted: oneshot::Sender<Reservation>,
}

/// One user's usage of a budget on one connection.
#[derive(Debug)]
pub struct Account {
    budget: Arc<Budget>,
    /// The parties whose thresholds apply to this account.
    user: Option<Party>,
    address: Option<Party>,
    /// See [`Holder::Administrator`].
    reserve: usize,
    /// See [`Budget::open`].
    standing: Option<Arc<AtomicUsize>>,
    /// The amount held by this account. Only modified while the holdings are locked.
    held: AtomicUsize,
    /// Held by the account's reservation that is in the budget's wait queue. Its other reservations
    /// wait on this lock, in order.
    turn: tokio::sync::Mutex<()>,
}

/// A reserved part of a budget, which is released on drop.
#[derive(Debug)]
pub struct Reservation {
    account: Arc<Account>,
    amount: usize,
}

impl Capacity {
    /// Creates a capacity with nothing reserved.
    #[must_use]
    pub fn new(total: usize) -> Arc<Self> {
        let usage = Usage { total: total.into(), ..Usage::default() };
        Arc::new(Self { usage, holdings: Mutex::default() })
    }

    /// Changes the total. Existing reservations are kept, even if they exceed it.
    pub fn resize(&self, total: usize) {
        if self.usage.total.swap(total, Relaxed) < total {
            Holdings::grant(self.holdings.lock());
        }
    }

    /// Returns the current total.
    pub fn total(&self) -> usize {
        self.usage.total.load(Relaxed)
    }

    /// Returns true if standing reservations hold more than they could reserve now.
    pub fn is_overbooked(&self) -> bool {
        self.usage.standing.load(Relaxed) > self.usage.total_for(Lifetime::Standing)
    }

    /// Returns the amount that is reserved from all budgets.
    pub fn used(&self) -> usize {
        self.usage.used()
    }

    /// Returns how much must be taken away from standing reservations. This is zero until they
    /// hold seven eighths of the total, or all of it together with the essential ones, so that
    /// clients are not evicted right after they were admitted.
    pub fn standing_excess(&self) -> usize {
        self.usage.standing_excess()
    }
}

impl Budget {
    /// Creates a budget that shares its capacity with no other.
    #[must_use]
    pub fn new(limit: Limit, meter: Meter) -> Arc<Self> {
        Self::within(&Capacity::new(limit.total), Lifetime::Transient, limit, meter)
    }

    /// Creates a budget that draws on `capacity`, up to `limit`.
    #[must_use]
    pub fn within(
        capacity: &Arc<Capacity>,
        lifetime: Lifetime,
        limit: Limit,
        meter: Meter,
    ) -> Arc<Self> {
        Arc::new(Self { capacity: Arc::clone(capacity), lifetime, limit, used: 0.into(), meter })
    }

    /// Opens an account for a connection from `address`.
    pub fn account(self: &Arc<Self>, user: Option<&Bytes>, address: IpAddr) -> Arc<Account> {
        self.open(user.cloned().map_or(Holder::Anonymous, Holder::User), address, None)
    }

    /// Like [`Self::account`], but without a per-user limit.
    pub fn address_account(self: &Arc<Self>, address: IpAddr) -> Arc<Account> {
        self.open(Holder::Address, address, None)
    }

    /// Opens an account. If the budget is a standing one, the account's reservations are added to
    /// `standing`, which tells how much closing the connection would free.
    pub fn open(
        self: &Arc<Self>,
        holder: Holder,
        address: IpAddr,
        standing: Option<&Arc<AtomicUsize>>,
    ) -> Arc<Account> {
        let network = Some(Party::Address(address.into()));
        let (user, address, reserve) = match holder {
            Holder::User(name) => (Some(Party::User(name)), network, 0),
            Holder::Anonymous => (Some(Party::Anonymous(address.into())), network, 0),
            Holder::Address => (None, network, 0),
            Holder::Administrator { reserve } => (Some(Party::Administrators), None, reserve),
        };
        Arc::new(Account {
            budget: Arc::clone(self),
            user,
            address,
            reserve,
            standing: standing.filter(|_| self.lifetime != Lifetime::Transient).cloned(),
            held: AtomicUsize::new(0),
            turn: tokio::sync::Mutex::new(()),
        })
    }

    /// Returns the size that the budget has while no other budget uses its capacity.
    pub fn total(&self) -> usize {
        self.limit.total.min(self.capacity.usage.total_for(self.lifetime))
    }

    /// Returns the capacity that this budget draws on.
    pub fn capacity(&self) -> &Capacity {
        &self.capacity
    }

    /// Returns the budget's metrics.
    pub const fn meter(&self) -> &Meter {
        &self.meter
    }

    fn free(&self) -> usize {
        let own = self.limit.total.saturating_sub(self.used.load(Relaxed));
        own.min(self.capacity.usage.free_for(self.lifetime))
    }

    fn holdings(&self) -> MutexGuard<'_, Holdings> {
        self.capacity.holdings.lock()
    }

    /// Distinguishes this budget from the others that share its capacity.
    fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }
}

impl Account {
    /// Returns the maximum amount charged for a single item. Larger items are capped at this, so
    /// that they neither wait forever nor exhaust the budget for others. It is never zero, because
    /// an empty reservation would succeed however full the budget is.
    pub fn item_max(&self) -> usize {
        (self.budget.total().min(self.budget.capacity.usage.not_standing()) / 8).max(1)
    }

    /// Returns an empty reservation that can be resized later.
    pub fn nothing(self: &Arc<Self>) -> Reservation {
        Reservation { account: Arc::clone(self), amount: 0 }
    }

    /// Reserves `amount` if it fits immediately and no earlier reservation of this account is
    /// waiting.
    pub fn try_take(self: &Arc<Self>, amount: usize) -> Option<Reservation> {
        let _turn = self.turn.try_lock().ok()?;
        let mut reservation = self.nothing();
        reservation.try_resize(amount.min(self.item_max())).then_some(reservation)
    }

    /// Reserves `amount`, waiting if necessary. The caller must enforce a deadline.
    pub async fn take(self: &Arc<Self>, amount: usize) -> Option<Reservation> {
        let amount = amount.min(self.item_max());
        let _turn = self.turn.lock().await;
        let (granted, reservation) = oneshot::channel();
        {
            let mut holdings = self.budget.holdings();
            if self.fits(&holdings, amount) {
                self.book(&mut holdings, 0, amount);
                return Some(Reservation { account: Arc::clone(self), amount });
            }
            holdings.waiting.retain(|waiter| !waiter.granted.is_closed());
            holdings.waiting.push_back(Waiter { account: Arc::clone(self), amount, granted });
        }
        reservation.await.ok()
    }

    /// Returns true if this account cannot reserve anything more.
    pub fn is_full(&self) -> bool {
        let budget = &self.budget;
        let is_idle = budget.used.load(Relaxed) < budget.limit.connection.min(budget.free() / 3);
        !is_idle && !self.fits(&budget.holdings(), 1)
    }

    /// Returns true if this account holds more than `1 / divisor` of the amount at which its
    /// reservations start to fail.
    pub fn holds_more_than(&self, divisor: usize) -> bool {
        let held = self.held.load(Relaxed);
        let most = || self.headroom(&self.budget.holdings()).min(self.budget.limit.connection);
        held > 0 && held > most() / divisor
    }

    /// Returns true if this account holds capacity that other connections of the same user or
    /// address may be waiting for.
    pub fn is_scarce(&self) -> bool {
        self.held.load(Relaxed) > 0 && self.headroom(&self.budget.holdings()) < self.item_max()
    }

    /// Counts a call that was rejected or aborted because of this budget.
    pub fn count_rejection(&self) {
        self.budget.meter.rejected.inc();
    }

    /// Returns how much more this account's user and address may reserve.
    fn headroom(&self, holdings: &Holdings) -> usize {
        let free = self.budget.free().max(self.reserve);
        let of = |party: &Option<Party>, factor: usize| {
            let Some(party) = party.clone() else { return usize::MAX };
            let held = holdings.held.get(&(self.budget.id(), party)).copied().unwrap_or_default();
            factor.saturating_mul(free).saturating_sub(held) / (factor + 1)
        };
        let (user_factor, address_factor) = self.budget.lifetime.factors();
        of(&self.user, user_factor).min(of(&self.address, address_factor))
    }

    /// Returns true if `amount` can be reserved. A connection must leave at least as much for its
    /// user's other connections as it holds itself.
    fn fits(&self, holdings: &Holdings, amount: usize) -> bool {
        let Some(left) = self.headroom(holdings).checked_sub(amount) else { return false };
        let held = self.held.load(Relaxed);
        held == 0 || held + amount <= left.min(self.budget.limit.connection)
    }

    /// Records that a reservation has changed size.
    fn book(&self, holdings: &mut Holdings, from: usize, to: usize) {
        let change = |count: &AtomicUsize| count.store(count.load(Relaxed) + to - from, Relaxed);
        change(&self.held);
        change(&self.budget.used);
        change(&self.budget.capacity.usage.used);
        if self.budget.lifetime != Lifetime::Transient {
            change(&self.budget.capacity.usage.standing);
        }
        if self.budget.lifetime == Lifetime::Essential {
            change(&self.budget.capacity.usage.essential);
        }
        if let Some(standing) = &self.standing {
            // The accounts of one connection can belong to different capacities, and locks.
            standing.fetch_add(to.wrapping_sub(from), Relaxed);
        }
        self.budget.meter.used.set(self.budget.used.load(Relaxed) as u64);
        for party in self.user.iter().chain(&self.address) {
            let key = (self.budget.id(), party.clone());
            let held = holdings.held.entry(key.clone()).or_default();
            *held = *held + to - from;
            if *held == 0 {
                holdings.held.remove(&key);
            }
        }
    }
}

impl Reservation {
    /// Returns the reserved amount.
    #[must_use]
    pub const fn amount(&self) -> usize {
        self.amount
    }

    /// Resizes the reservation. Returns false, and changes nothing, if that would exceed the
    /// limits.
    pub fn try_resize(&mut self, amount: usize) -> bool {
        if amount <= self.amount {
            self.resize(amount);
            return true;
        }
        let mut holdings = self.account.budget.holdings();
        let fits = self.account.fits(&holdings, amount - self.amount);
        if fits {
            self.account.book(&mut holdings, self.amount, amount);
            self.amount = amount;
        }
        fits
    }

    /// Resizes the reservation regardless of the limits. Any released capacity is granted to
    /// waiting reservations.
    pub fn resize(&mut self, amount: usize) {
        let before = std::mem::replace(&mut self.amount, amount);
        if before == amount {
            return;
        }
        let mut holdings = self.account.budget.holdings();
        self.account.book(&mut holdings, before, amount);
        if amount < before {
            Holdings::grant(holdings);
        }
    }
}

impl Holdings {
    /// Grants every waiting reservation that fits, and releases the lock. A reservation that does
    /// not fit does not block other accounts.
    fn grant(mut holdings: MutexGuard<'_, Self>) {
        let mut granted = Vec::new();
        for waiter in std::mem::take(&mut holdings.waiting) {
            if waiter.granted.is_closed() {
                continue;
            }
            if waiter.account.fits(&holdings, waiter.amount) {
                waiter.account.book(&mut holdings, 0, waiter.amount);
                granted.push(waiter);
            } else {
                holdings.waiting.push_back(waiter);
            }
        }
        drop(holdings);
        for Waiter { account, amount, granted } in granted {
            // If the waiter was just cancelled, dropping the reservation releases it again.
            let _ = granted.send(Reservation { account, amount });
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    const TOTAL: usize = 2400;

    fn budget() -> Arc<Budget> {
        Budget::new(Limit { total: TOTAL, connection: TOTAL }, Meter::default())
    }

    fn account(budget: &Arc<Budget>, user: &str, address: u8) -> Arc<Account> {
        let user = (!user.is_empty()).then(|| Bytes::from(user.to_owned()));
        budget.account(user.as_ref(), [10, 0, 0, address].into())
    }

    /// Reserves one unit from each account until a reservation is rejected.
    fn take_all(mut account: impl FnMut(usize) -> Arc<Account>) -> Vec<Reservation> {
        (0..).map_while(|n| account(n).try_take(1)).collect()
    }

    #[test]
    fn budget_caps_the_share_of_each_connection_user_and_address() {
        let budget = budget();
        let connection = account(&budget, "ann", 1);
        assert_eq!(take_all(|_| Arc::clone(&connection)).len(), TOTAL / 3);
        assert_eq!(take_all(|n| account(&budget, "ann", n as u8)).len(), TOTAL / 3 * 2);
        assert_eq!(take_all(|_| account(&budget, "", 1)).len(), TOTAL / 3 * 2);
        assert_eq!(take_all(|n| account(&budget, &n.to_string(), 1)).len(), TOTAL / 8 * 7);
        assert!(budget.holdings().held.is_empty() && budget.meter.used.get() == 0);
    }

    #[test]
    fn user_at_its_limit_leaves_capacity_for_another_users_largest_item() {
        let budget = budget();
        let held = take_all(|_| account(&budget, "ann", 1));
        assert!(held[0].account.is_scarce() && held[0].account.is_full());
        let other = account(&budget, "bob", 1).try_take(usize::MAX);
        assert_eq!(other.map(|it| it.amount()), Some(TOTAL / 8));
    }

    #[test]
    fn waiting_reservation_blocks_only_its_own_account() {
        let budget = budget();
        let mut held = take_all(|_| account(&budget, "ann", 1));
        let [large, small] = [(); 2].map(|()| account(&budget, "ann", 1));
        let mut first = Box::pin(large.take(100));
        let mut second = Box::pin(small.take(1));
        assert!(first.as_mut().now_or_never().is_none());
        assert!(second.as_mut().now_or_never().is_none());
        held.truncate(held.len() - 10);
        assert!(second.now_or_never().is_some());
        assert!(large.try_take(1).is_none(), "a new reservation must not overtake a waiting one");
        held.clear();
        drop(first);
        assert_eq!(budget.meter.used.get(), 0, "an unclaimed grant is released");
    }

    /// Regression test: every IPv6 address that one machine could choose had its own share.
    #[test]
    fn the_addresses_of_one_ipv6_network_have_one_share() {
        let budget = Budget::new(Limit { total: 80, connection: 80 }, Meter::default());
        let take = |address: String| budget.account(None, address.parse().unwrap()).try_take(10);
        let held: Vec<_> = (0..8).filter_map(|n| take(format!("2001:db8::{n}"))).collect();
        assert_eq!(held.len(), 5);
        assert!(take("2001:db8:0:1::".into()).is_some());
    }
}
