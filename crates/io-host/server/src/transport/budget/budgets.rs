//! Defines a node's budgets. Each one is a use of the clients' memory, and they all draw on the
//! same capacity. [`Share`](super::share::Share) describes what each budget is charged for.
//!
//! An *unauthenticated caller* is one that has no user although authentication is enabled. Such
//! callers and their connections have their own capacity, so they cannot take any resources away
//! from users.

use super::occupants::Occupants;
use crate::bounds::{
    CONNECTION_RESPONSE_BYTES_MAX, LARGE_RESPONSES_MAX, RESPONSE_BYTES_MAX,
    UNAUTHENTICATED_BYTES_MAX, UNAUTHENTICATED_CONNECTION_BYTES_MAX,
    UNAUTHENTICATED_MESSAGE_BYTES_MAX,
};
use crate::client_memory::ClientMemory;
use crate::metrics::LiveMetrics;
use api::etcd::watch::WATCH_BYTES;
use base::limits::{REQUEST_BYTES_IN_FLIGHT_MAX, REQUEST_OVERHEAD_BYTES_MAX, WATCHES_MAX};
use ingress::budget::Lifetime::{Essential, Standing, Transient};
use ingress::budget::{Budget, Capacity, Limit};
use prometheus_client::metrics::gauge::Gauge;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// A kind of callers that has its own budgets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Callers {
    /// Authenticated callers, or anyone while authentication is disabled.
    Users,
    Unauthenticated,
}

/// A node's budgets, for users and for unauthenticated callers.
#[derive(Debug)]
pub(crate) struct Budgets {
    users: BudgetSet,
    unauthenticated: BudgetSet,
    /// Every budget, with the gauge for its size.
    sizes: Vec<(Arc<Budget>, Gauge<u64, AtomicU64>)>,
}

/// The budgets for one kind of caller.
#[derive(Debug)]
pub(crate) struct BudgetSet {
    /// Memory for the connections themselves, and the connections that hold it.
    pub(crate) connections: Arc<Budget>,
    pub(crate) occupants: Occupants,
    pub(super) calls: Arc<Budget>,
    pub(super) streams: Arc<Budget>,
    pub(super) leases: Arc<Budget>,
    pub(super) watches: Arc<Budget>,
    pub(super) events: Arc<Budget>,
    pub(super) output: Arc<Budget>,
    pub(super) responses: Arc<Budget>,
    pub(super) large: Arc<Budget>,
    pub(super) gateway: Arc<Budget>,
    pub(super) message_bytes_max: usize,
}

impl Budgets {
    /// Creates the budgets. `request_bytes` is the configured size limit for a write.
    pub(crate) fn new(memory: &ClientMemory, metrics: &LiveMetrics, request_bytes: usize) -> Self {
        let mut sizes = Vec::new();
        let mut metered = |name, callers, capacity: &Arc<Capacity>, lifetime, limit| {
            let (meter, size) = metrics.budget(name, callers);
            let budget = Budget::within(capacity, lifetime, limit, meter);
            sizes.push((Arc::clone(&budget), size));
            budget
        };
        let mut set = |callers, bytes: &Arc<Capacity>, message_bytes_max, cap: Limit| {
            let connections = metered("connections", callers, bytes, Standing, Limit::NONE);
            let slots = Capacity::new(LARGE_RESPONSES_MAX);
            let large = metered("large", callers, &slots, Transient, Limit::NONE);
            let mut budget = |name, lifetime, total: usize, connection: usize| {
                let limit = Limit {
                    total: total.min(cap.total),
                    connection: connection.min(cap.connection),
                };
                metered(name, callers, bytes, lifetime, limit)
            };
            let any = usize::MAX;
            let watches = WATCHES_MAX * WATCH_BYTES;
            BudgetSet {
                connections,
                occupants: Occupants::default(),
                // These two limits share out the lane's own limits on requests and watches.
                calls: budget("calls", Transient, REQUEST_BYTES_IN_FLIGHT_MAX, any),
                watches: budget("watches", Standing, watches, watches / 3),
                streams: budget("streams", Standing, any, any),
                leases: budget("leases", Essential, any, any),
                events: budget("events", Transient, RESPONSE_BYTES_MAX, any),
                output: budget("output", Transient, RESPONSE_BYTES_MAX, any),
                responses: budget(
                    "responses",
                    Transient,
                    RESPONSE_BYTES_MAX,
                    CONNECTION_RESPONSE_BYTES_MAX,
                ),
                gateway: budget("gateway", Transient, any, any),
                large,
                message_bytes_max,
            }
        };
        let small = Limit {
            total: UNAUTHENTICATED_BYTES_MAX,
            connection: UNAUTHENTICATED_CONNECTION_BYTES_MAX,
        };
        let users =
            set("users", &memory.users, request_bytes + REQUEST_OVERHEAD_BYTES_MAX, Limit::NONE);
        let unauthenticated = set(
            "unauthenticated",
            &memory.unauthenticated,
            UNAUTHENTICATED_MESSAGE_BYTES_MAX,
            small,
        );
        let budgets = Self { users, unauthenticated, sizes };
        budgets.publish_sizes();
        budgets
    }

    pub(crate) const fn of(&self, callers: Callers) -> &BudgetSet {
        match callers {
            Callers::Users => &self.users,
            Callers::Unauthenticated => &self.unauthenticated,
        }
    }

    /// Updates the metrics for the sizes of the budgets, which change with the amount of data.
    pub(crate) fn publish_sizes(&self) {
        for (budget, size) in &self.sizes {
            size.set(budget.total() as u64);
        }
    }

    /// Returns the budgets of a node whose memory limit is unknown.
    #[cfg(test)]
    pub(crate) fn unlimited() -> Self {
        let memory = ClientMemory::new(base::memory::MemoryShares::UNLIMITED, false, false);
        Self::new(&memory, &LiveMetrics::default(), 1 << 20)
    }
}
