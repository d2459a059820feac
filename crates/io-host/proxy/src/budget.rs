//! Shares memory and connections fairly among clients, using the same `ingress` budgets as the
//! server (docs/design/resources.md).

use crate::config::Config;
use ingress::budget::{Budget, Capacity, Lifetime, Limit, Meter, Owner, Pool};
use proto::cause::Cause;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use tonic::Status;

/// The error message for a charge that exceeds an account's share of the budget.
pub(crate) const OVER_BUDGET: &str = "trimaran proxy: this connection or its address has used up its share of the proxy's memory; \
     read the pending responses or send fewer concurrent requests";

/// The resources charged to one connection.
pub(crate) type Account = Pool<Progress>;

/// A reservation from a budget, released on drop.
pub(crate) type Charge = ingress::budget::Charge<Progress>;

/// Tracks a client's progress in reading its responses.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The number of messages waiting to be sent to the client.
    pub(crate) unsent: AtomicUsize,
    /// The total number of bytes written to the client.
    pub(crate) written: AtomicUsize,
}

impl Owner for Progress {
    type Error = Status;

    fn over_budget() -> Status {
        Cause::OverBudget.status(tonic::Code::ResourceExhausted, OVER_BUDGET)
    }
}

/// The error message for a call on a connection that the proxy has no memory for.
pub(crate) const TOO_MANY_CONNECTIONS: &str =
    "trimaran proxy: too many connections for the memory limit; retry later";

/// Creates the budgets for connections and for messages, which share the clients' memory. A single
/// connection can use at most one fifth of the budget for messages.
pub(crate) fn memory(config: &Config) -> (Arc<Budget>, Arc<Budget>) {
    let capacity = Capacity::new(config.memory_bytes);
    let total = config.buffer_bytes.min(config.memory_bytes);
    let budget = |lifetime, limit| Budget::within(&capacity, lifetime, limit, Meter::default());
    let messages = Limit { total, connection: total / 5 };
    (budget(Lifetime::Standing, Limit::NONE), budget(Lifetime::Transient, messages))
}

/// Creates a budget in which a single connection can use at most one fifth of `total`.
pub(crate) fn budget(total: usize) -> Arc<Budget> {
    Budget::new(Limit { total, connection: total / 5 }, Meter::default())
}

/// Opens the account for a connection. Accounts are grouped by address only, since the proxy does
/// not authenticate users.
pub(crate) fn account(budget: &Arc<Budget>, address: IpAddr, allowance: usize) -> Arc<Account> {
    Pool::new(budget.address_account(address), allowance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_budget_caps_a_connection_at_a_fifth_and_an_address_at_seven_eighths() {
        let budget = budget(8_000);
        let account = |address: u8| account(&budget, [10, 0, 0, address].into(), 0);
        let one = account(1);
        let mut held: Vec<_> = std::iter::from_fn(|| one.try_charge(1).ok()).collect();
        assert_eq!(held.len(), 1_600);
        held.extend(std::iter::from_fn(|| account(1).try_charge(1).ok()));
        assert_eq!(held.len(), 7_000);
        assert!(account(2).try_charge(100).is_ok());
        held.clear();
        assert_eq!(budget.meter().used.get(), 0);
    }

    #[test]
    fn small_connections_of_one_address_cannot_exhaust_the_budget() {
        let budget = budget(16_000);
        let account = |address: u8| account(&budget, [10, 0, 0, address].into(), 10);
        let held: Vec<_> = std::iter::from_fn(|| account(1).try_charge(11).ok()).collect();
        assert_eq!(held.len(), 14_000);
        assert!(account(1).try_charge(10).is_ok() && account(2).try_charge(100).is_ok());
    }
}
