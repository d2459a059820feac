//! Gives each caller on a connection a share of the node's budgets.

use super::Account;
use super::budgets::{Budgets, Callers};
use super::pool::Pool;
use crate::bounds::{ADMINISTRATOR_BYTES, CALL_BYTES, STREAM_BYTES};
use crate::transport::traffic::Traffic;
use bytes::Bytes;
use ingress::budget::{Budget, Holder};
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

/// The *allowances*, which an admitted connection can use however scarce memory is, and without
/// taking a lock. They cover one small call and a few small messages. On HTTP/2, they also cover
/// one stream with its headers and a watch.
const CALLS_ALLOWANCE: usize = 2 * CALL_BYTES - 1;
const OUTPUT_ALLOWANCE: usize = 2 << 10;
const EVENTS_ALLOWANCE: usize = 4 << 10;
const STREAMS_ALLOWANCE: usize = STREAM_BYTES + (1 << 10);
const WATCHES_ALLOWANCE: usize = 1 << 10;

/// What a connection pays for its allowances. It pays in full for the stream and the watch, which
/// it can keep. The others are only used for a moment, and hardly ever at the same time.
pub(crate) const ALLOWANCE_BYTES: usize = CALL_BYTES;
pub(crate) const HTTP2_ALLOWANCE_BYTES: usize =
    ALLOWANCE_BYTES + STREAMS_ALLOWANCE + WATCHES_ALLOWANCE;

/// The holder of all accounts that are opened through the admin socket.
pub(crate) const ADMINISTRATOR: Holder = Holder::Administrator { reserve: ADMINISTRATOR_BYTES };

/// The resources that one caller may use on one connection.
#[derive(Debug)]
pub(crate) struct Share {
    pub(crate) callers: Callers,
    /// Memory for short calls, from their headers until a small response has been written.
    pub(crate) calls: Arc<Pool>,
    /// Memory for long-lived calls.
    pub(crate) streams: Arc<Pool>,
    /// Memory for keep-alive streams and their unread renewals.
    pub(crate) leases: Arc<Pool>,
    /// Memory for open watches and blocking queries.
    pub(crate) watches: Arc<Pool>,
    /// Memory for the undelivered events and the unread requests of watch streams.
    pub(crate) events: Arc<Pool>,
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
    all: BTreeMap<Caller, Arc<Share>>,
    /// See [`Shares::late`].
    late: Option<Arc<Mutex<Self>>>,
}

/// The caller that a share belongs to.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Caller {
    Unauthenticated(IpAddr),
    /// A user or administrator at an address. It is anonymous while authentication is disabled.
    Known(Holder, IpAddr),
}

impl Budgets {
    /// Opens a share. The connection has only paid for the allowances of one.
    fn share(
        &self,
        callers: Callers,
        holder: &Holder,
        from: IpAddr,
        traffic: &Arc<Traffic>,
        has_allowances: bool,
    ) -> Arc<Share> {
        let set = self.of(callers);
        let account =
            |budget: &Arc<Budget>| budget.open(holder.clone(), from, Some(&traffic.standing_bytes));
        let pool = |budget, allowance| {
            Pool::new(account(budget), if has_allowances { allowance } else { 0 })
        };
        // This budget counts slots, not bytes. A reserve of two lets an administrator take one.
        let slot_holder = match holder {
            Holder::Administrator { .. } => Holder::Administrator { reserve: 2 },
            other => other.clone(),
        };
        Arc::new(Share {
            callers,
            calls: pool(&set.calls, CALLS_ALLOWANCE),
            streams: pool(&set.streams, STREAMS_ALLOWANCE),
            leases: Pool::new(set.leases.open(holder.clone(), from, Some(&traffic.lease_bytes)), 0),
            watches: pool(&set.watches, WATCHES_ALLOWANCE),
            events: pool(&set.events, EVENTS_ALLOWANCE),
            output: pool(&set.output, OUTPUT_ALLOWANCE),
            responses: account(&set.responses),
            large: set.large.open(slot_holder, from, None),
            gateway: pool(&set.gateway, 0),
            message_bytes_max: set.message_bytes_max,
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
        self.share_of(Caller::Unauthenticated(from))
    }

    /// Returns the share of a user at an address, or of all callers at that address while
    /// authentication is disabled.
    pub(crate) fn of_user(&mut self, user: Option<Bytes>, from: IpAddr) -> Arc<Share> {
        self.traffic.identify();
        self.share_of(Caller::Known(user.map_or(Holder::Anonymous, Holder::User), from))
    }

    /// Returns the share of a caller on the admin socket.
    pub(crate) fn of_administrator(&mut self, from: IpAddr) -> Arc<Share> {
        self.traffic.identify();
        self.share_of(Caller::Known(ADMINISTRATOR, from))
    }

    /// Finds or creates a share. Creating one evicts the shares that are no longer in use.
    fn share_of(&mut self, caller: Caller) -> Arc<Share> {
        if let Some(share) = self.all.get(&caller) {
            return Arc::clone(share);
        }
        self.all.retain(|_, share| share.is_in_use());
        let (callers, holder, from) = match &caller {
            Caller::Unauthenticated(from) => (Callers::Unauthenticated, &Holder::Anonymous, from),
            Caller::Known(holder, from) => (Callers::Users, holder, from),
        };
        // A login may still hold its share, but that must not cost the user the allowances.
        let is_first =
            self.all.values().all(|it| callers == Callers::Users && it.callers != callers);
        let share = self.budgets.share(callers, holder, *from, &self.traffic, is_first);
        Arc::clone(self.all.entry(caller).or_insert(share))
    }

    /// Returns the accounts that the connection's calls are charged to.
    pub(crate) fn call_accounts(&self) -> impl Iterator<Item = &Account> {
        self.all.values().map(|share| &*share.calls.account)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_gets_the_allowances_even_while_the_login_holds_a_share() {
        let budgets = Arc::new(Budgets::unlimited());
        let mut shares = Shares::new(Arc::clone(&budgets), Arc::default());
        let from = [127, 0, 0, 1].into();
        let _login = shares.of_unauthenticated(from);
        let _ping = shares.of_user(Some("alice".into()), from).calls.try_charge(100).unwrap();
        assert_eq!(budgets.of(Callers::Users).calls.meter().used.get(), 0);
    }

    /// The lane charges these for every watch stream, so they must not take the capacity's lock.
    #[test]
    fn a_small_batch_of_events_needs_no_reservation() {
        let budgets = Arc::new(Budgets::unlimited());
        let mut shares = Shares::new(Arc::clone(&budgets), Arc::default());
        let _batch = shares.of_user(None, [127, 0, 0, 1].into()).events.try_charge(2000).unwrap();
        assert_eq!(budgets.of(Callers::Users).events.meter().used.get(), 0);
    }
}
