//! Defines a node's budgets, and gives each caller on a connection a share of them.
//!
//! An *unauthenticated caller* is one that has no user although authentication is enabled. Such
//! callers have their own small budgets, so they cannot take any resources away from users.

use super::pool::Pool;
use super::{Account, Budget, Limit};
use crate::bounds::{
    CALL_BYTES, CONNECTION_RESPONSE_BYTES_MAX, GATEWAY_BYTES_MAX, LARGE_RESPONSES_MAX,
    RESPONSE_BYTES_MAX, STREAM_BYTES, STREAM_BYTES_MAX, UNAUTHENTICATED_BYTES_MAX,
    UNAUTHENTICATED_CONNECTION_BYTES_MAX, UNAUTHENTICATED_MESSAGE_BYTES_MAX,
};
use crate::metrics::LiveMetrics;
use crate::transport::traffic::Traffic;
use api::etcd::watch::WATCH_BYTES;
use base::limits::{REQUEST_BYTES_IN_FLIGHT_MAX, REQUEST_OVERHEAD_BYTES_MAX, WATCHES_MAX};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// A connection is slow if it transfers fewer than `THROUGHPUT_BYTES_MIN` bytes in one period. A
/// slow connection loses any resources that other clients are waiting for.
pub(crate) const THROUGHPUT_PERIOD: Duration = Duration::from_secs(2);
pub(crate) const THROUGHPUT_BYTES_MIN: usize = 256 << 10;

/// A node's budgets, for users and for unauthenticated callers.
#[derive(Debug)]
pub(crate) struct Budgets {
    users: BudgetSet,
    unauthenticated: BudgetSet,
}

/// The budgets for one kind of caller. The fields are described in [`Share`].
#[derive(Debug)]
struct BudgetSet {
    calls: Arc<Budget>,
    streams: Arc<Budget>,
    watches: Arc<Budget>,
    output: Arc<Budget>,
    responses: Arc<Budget>,
    large: Arc<Budget>,
    gateway: Arc<Budget>,
    message_bytes_max: usize,
}

/// The resources that one caller may use on one connection.
#[derive(Debug)]
pub(crate) struct Share {
    /// Memory for short calls, from their headers until a small response has been written.
    pub(crate) calls: Arc<Pool>,
    /// Memory for long-lived calls, including their unread input.
    pub(crate) streams: Arc<Pool>,
    /// Memory for open watches and their undelivered events.
    pub(crate) watches: Arc<Pool>,
    /// Memory for unsent messages of all calls except the hot KV calls.
    pub(crate) output: Arc<Pool>,
    /// Memory for unsent large responses of the hot KV calls.
    pub(crate) responses: Arc<Account>,
    /// Slots for responses that can be as large as a keyspace. A slot is held until the response's
    /// size is known and its memory is reserved.
    pub(crate) large: Arc<Account>,
    /// Memory for the JSON that the gateway holds or converts.
    pub(crate) gateway: Arc<Pool>,
    /// Maximum size of a request message, both before and after decompression.
    pub(crate) message_bytes_max: usize,
    pub(crate) traffic: Arc<Traffic>,
}

/// The shares of all callers on one connection. There is usually only one caller, but a proxy has
/// many.
#[derive(Debug)]
pub(crate) struct Shares {
    budgets: Arc<Budgets>,
    traffic: Arc<Traffic>,
    all: BTreeMap<Holder, Arc<Share>>,
    /// See [`Shares::late`].
    late: Option<Arc<Mutex<Self>>>,
}

/// The caller that a share belongs to.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Holder {
    Unauthenticated(IpAddr),
    /// A user at an address. The name is `None` while authentication is disabled.
    User(Option<Bytes>, IpAddr),
}

impl Budgets {
    /// Creates the budgets. `request_bytes` is the configured size limit for a write.
    pub(crate) fn new(metrics: &LiveMetrics, request_bytes: usize) -> Self {
        let set = |callers, message_bytes_max, cap: Limit| {
            let budget = |name, total: usize, connection: usize| {
                let total = total.min(cap.total);
                let connection = connection.min(cap.connection);
                Budget::new(Limit { total, connection }, metrics.budget(name, callers, total))
            };
            BudgetSet {
                calls: budget("calls", REQUEST_BYTES_IN_FLIGHT_MAX, usize::MAX),
                streams: budget("streams", STREAM_BYTES_MAX, usize::MAX),
                watches: budget("watches", WATCHES_MAX * WATCH_BYTES, usize::MAX),
                output: budget("output", RESPONSE_BYTES_MAX, usize::MAX),
                responses: budget("responses", RESPONSE_BYTES_MAX, CONNECTION_RESPONSE_BYTES_MAX),
                large: budget("large", LARGE_RESPONSES_MAX, usize::MAX),
                gateway: budget("gateway", GATEWAY_BYTES_MAX, usize::MAX),
                message_bytes_max,
            }
        };
        let unlimited = Limit { total: usize::MAX, connection: usize::MAX };
        let small = Limit {
            total: UNAUTHENTICATED_BYTES_MAX,
            connection: UNAUTHENTICATED_CONNECTION_BYTES_MAX,
        };
        Self {
            users: set("users", request_bytes + REQUEST_OVERHEAD_BYTES_MAX, unlimited),
            unauthenticated: set("unauthenticated", UNAUTHENTICATED_MESSAGE_BYTES_MAX, small),
        }
    }
}

impl BudgetSet {
    fn share(&self, user: Option<&Bytes>, from: IpAddr, traffic: &Arc<Traffic>) -> Arc<Share> {
        let pool =
            |budget: &Arc<Budget>, allowance| Pool::new(budget.account(user, from), allowance);
        // The allowances cover one small call, one stream with its headers, and a few small
        // messages.
        Arc::new(Share {
            calls: pool(&self.calls, 2 * CALL_BYTES - 1),
            streams: pool(&self.streams, STREAM_BYTES + CALL_BYTES),
            watches: pool(&self.watches, 0),
            output: pool(&self.output, STREAM_BYTES),
            responses: self.responses.account(user, from),
            large: self.large.account(user, from),
            gateway: pool(&self.gateway, STREAM_BYTES),
            message_bytes_max: self.message_bytes_max,
            traffic: Arc::clone(traffic),
        })
    }
}

impl Shares {
    pub(crate) const fn new(budgets: Arc<Budgets>, traffic: Arc<Traffic>) -> Self {
        Self { budgets, traffic, all: BTreeMap::new(), late: None }
    }

    /// Returns a second set of shares for this connection, for requests whose caller is only
    /// identified asynchronously.
    pub(crate) fn late(&mut self) -> Arc<Mutex<Self>> {
        let new =
            || Mutex::new(Self::new(Arc::clone(&self.budgets), Arc::clone(&self.traffic))).into();
        Arc::clone(self.late.get_or_insert_with(new))
    }

    /// Returns the share of the unauthenticated callers at an address.
    pub(crate) fn of_unauthenticated(&mut self, from: IpAddr) -> Arc<Share> {
        self.share_of(Holder::Unauthenticated(from))
    }

    /// Returns the share of a user at an address, or of all callers at that address while
    /// authentication is disabled.
    pub(crate) fn of_user(&mut self, user: Option<Bytes>, from: IpAddr) -> Arc<Share> {
        self.traffic.identify();
        self.share_of(Holder::User(user, from))
    }

    /// Finds or creates a share. Creating one evicts the shares that are no longer in use.
    fn share_of(&mut self, holder: Holder) -> Arc<Share> {
        if let Some(share) = self.all.get(&holder) {
            return Arc::clone(share);
        }
        self.all.retain(|_, share| share.is_in_use());
        let share = match &holder {
            Holder::Unauthenticated(from) => {
                self.budgets.unauthenticated.share(None, *from, &self.traffic)
            }
            Holder::User(user, from) => {
                self.budgets.users.share(user.as_ref(), *from, &self.traffic)
            }
        };
        Arc::clone(self.all.entry(holder).or_insert(share))
    }

    /// Returns true if the connection holds response memory that other clients may be waiting for.
    pub(crate) fn hold_scarce_memory(&self) -> bool {
        self.all
            .values()
            .any(|share| share.calls.account.is_scarce() || share.holds_scarce_output())
            || self.late.iter().any(|it| it.lock().hold_scarce_memory())
    }
}

impl Share {
    /// Returns true if a call or an unsent message still refers to this share.
    fn is_in_use(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1
            || [&self.calls, &self.output, &self.gateway]
                .iter()
                .any(|pool| Arc::strong_count(pool) > 1)
            || Arc::strong_count(&self.responses) > 1
    }

    /// Returns true if this share's unsent messages hold memory that other clients may be waiting
    /// for.
    pub(crate) fn holds_scarce_output(&self) -> bool {
        self.responses.is_scarce()
            || self.large.is_scarce()
            || self.output.account.is_scarce()
            || self.output.account.is_full()
    }

    /// Completes after the first period in which the connection was slow, as measured by `moved`,
    /// while `is_scarce` returns true.
    pub(crate) async fn too_slow(
        &self,
        moved: fn(&Traffic) -> usize,
        is_scarce: fn(&Self) -> bool,
    ) {
        loop {
            let before = moved(&self.traffic);
            sleep(THROUGHPUT_PERIOD).await;
            if moved(&self.traffic).wrapping_sub(before) < THROUGHPUT_BYTES_MIN && is_scarce(self) {
                return;
            }
        }
    }
}
