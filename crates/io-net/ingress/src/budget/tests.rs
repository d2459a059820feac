//! Tests budgets that share a capacity.

use super::*;
use futures_util::FutureExt;
use std::sync::Arc;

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
    assert_eq!(largest.map(|it| it.amount()), Some(25));
}

#[test]
fn the_largest_item_fits_beside_the_most_that_idle_clients_may_keep() {
    let capacity = Capacity::new(800);
    let _held = exhaust(&budget(&capacity, Lifetime::Standing));
    capacity.resize(700);
    assert_eq!(capacity.standing_excess(), 0);
    let calls = budget(&capacity, Lifetime::Transient);
    assert!(calls.account(None, [0; 4].into()).try_take(usize::MAX).is_some());
}

#[test]
fn essential_reservations_fit_when_standing_ones_do_not() {
    let capacity = Capacity::new(800);
    let held = [Lifetime::Standing, Lifetime::Essential, Lifetime::Transient]
        .map(|lifetime| exhaust(&budget(&capacity, lifetime)));
    assert_eq!(held.each_ref().map(Vec::len), [599, 150, 50]);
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

/// A caller that waits for a full account would otherwise spin.
#[test]
fn a_full_account_waits_even_if_idle_clients_hold_more_than_the_total() {
    let capacity = Capacity::new(800);
    let _held = exhaust(&budget(&capacity, Lifetime::Standing));
    capacity.resize(500);
    let account = budget(&capacity, Lifetime::Transient).account(None, [0; 4].into());
    assert!(account.is_full() && account.try_take(50).is_none());
    assert!(account.take(1).now_or_never().is_none());
}

#[test]
fn essential_reservations_do_not_get_admitted_clients_evicted() {
    let capacity = Capacity::new(800);
    let _held = [Lifetime::Standing, Lifetime::Essential].map(|it| exhaust(&budget(&capacity, it)));
    assert_eq!(capacity.standing_excess(), 0);
    capacity.resize(720);
    assert_eq!(capacity.standing_excess(), 749 - 540);
}
