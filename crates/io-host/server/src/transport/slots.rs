//! Admits connections, so that no kind of connection can starve the others of file descriptors or
//! memory. The kinds are clients, probes, connections whose protocol is not known yet, and
//! everything else (mainly peers).

use super::budget::Reservation;
use super::budget::budgets::{Budgets, Callers};
use super::budget::occupants::Occupant;
use super::budget::share::{ADMINISTRATOR, ALLOWANCE_BYTES, HTTP2_ALLOWANCE_BYTES};
use super::traffic::Traffic;
use crate::bounds::{
    DNS_CONNECTION_BYTES, HTTP1_CONNECTION_BYTES, HTTP2_CONNECTION_BYTES, TLS_BYTES,
    WAITING_CONNECTION_BYTES, ZOOKEEPER_CONNECTION_BYTES,
};
use crate::metrics::LiveMetrics;
use ingress::budget::Holder;
use ingress::evict::EvictOldest;
use ingress::network::Tally;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tracing::warn;

/// Maximum number of client connections, regardless of the open file limit.
const CLIENTS_MAX: usize = 65_536;

/// Maximum number of administrator connections. They use descriptors that clients cannot take.
const ADMINISTRATORS_MAX: usize = 256;

/// Descriptors reserved for the log files, the listeners and a few peers.
const OWN_FILES: usize = 128;

/// How long a handshake is protected from eviction.
const UNRESPONSIVE_GRACE: Duration = Duration::from_secs(1);

/// The last eighth of the client slots is reserved for addresses with fewer connections than this,
/// so that one machine cannot lock out the others.
const RESERVE_PER_ADDRESS: usize = 8;

/// The connection limits of the client port.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionSlots {
    /// Connections whose protocol or first request is not known yet.
    pub(crate) unresponsive: Arc<EvictOldest>,
    /// Connections that have not been admitted as clients. They can request health checks, metrics
    /// and the status, and be told why anything else is rejected.
    pub(crate) probes: Arc<EvictOldest>,
    /// Connections of users who inspect or administer a node that has no room for another client.
    pub(crate) operators: Arc<EvictOldest>,
    clients: Arc<Mutex<Tally>>,
    clients_max: usize,
    budgets: Arc<Budgets>,
    holder: Holder,
    counted: Arc<LiveMetrics>,
    /// Every connection holds a clone of this sender until it closes.
    _open: mpsc::Sender<()>,
}

/// The protocol of a client connection, which determines its cost.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Protocol {
    Http1,
    Http2,
    ZooKeeper,
    Dns,
}

/// The resource that a rejected connection would have needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shortage {
    Files,
    /// The memory for this kind of callers.
    Memory(Callers),
}

/// One client's slot and memory, released on drop.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    callers: Callers,
    pub(super) occupant: Arc<Occupant>,
    pub(super) memory: Reservation,
    of: ConnectionSlots,
}

impl Protocol {
    /// Returns the memory that is charged for a connection, including its allowances.
    pub(crate) const fn bytes(self, is_secure: bool) -> usize {
        let bytes = match self {
            Self::Http1 => HTTP1_CONNECTION_BYTES + ALLOWANCE_BYTES,
            Self::Http2 => HTTP2_CONNECTION_BYTES + HTTP2_ALLOWANCE_BYTES,
            Self::ZooKeeper => ZOOKEEPER_CONNECTION_BYTES + ALLOWANCE_BYTES,
            Self::Dns => DNS_CONNECTION_BYTES,
        };
        if is_secure { bytes + TLS_BYTES } else { bytes }
    }
}

impl ConnectionSlots {
    /// Creates the slots for a limit of `files` descriptors. Clients are charged to `budgets`, and
    /// all other connections share `unadmitted_bytes`. The returned channel closes when all
    /// connections have ended.
    pub(crate) fn new(
        files: u64,
        budgets: Arc<Budgets>,
        unadmitted_bytes: usize,
        counted: &LiveMetrics,
    ) -> (Self, mpsc::Receiver<()>) {
        let files = usize::try_from(files).unwrap_or(usize::MAX);
        // Handshakes, connections that are waiting for one, and probes with operators each get a
        // third.
        let third = unadmitted_bytes / 3;
        let few = (files / 16).min(third / Protocol::Http2.bytes(true)).clamp(4, 1024);
        let waiting = (files / 8).min(third / WAITING_CONNECTION_BYTES);
        // This includes connections that are waiting for a slot, and unfinished peer handshakes.
        let others = OWN_FILES + files / 8 + files / 16 + 2 * few;
        let clients = files.saturating_sub(others).clamp(1, CLIENTS_MAX);
        counted.connections_max.set(clients as u64);
        let (open, closed) = mpsc::channel(1);
        let slots = Self {
            unresponsive: Arc::new(EvictOldest::new(few).with_grace(UNRESPONSIVE_GRACE, waiting)),
            probes: Arc::new(EvictOldest::new(few - few / 4)),
            operators: Arc::new(EvictOldest::new(few / 4)),
            clients: Arc::default(),
            clients_max: clients,
            budgets,
            holder: Holder::Address,
            counted: Arc::new(counted.clone()),
            _open: open,
        };
        (slots, closed)
    }

    /// Returns a separate set of slots for the admin socket.
    pub(crate) fn for_administrators(&self) -> Self {
        Self {
            unresponsive: Arc::new(EvictOldest::new(ADMINISTRATORS_MAX)),
            probes: Arc::new(EvictOldest::new(ADMINISTRATORS_MAX)),
            operators: Arc::new(EvictOldest::new(ADMINISTRATORS_MAX)),
            clients: Arc::default(),
            clients_max: ADMINISTRATORS_MAX,
            holder: ADMINISTRATOR,
            ..self.clone()
        }
    }

    /// Counts and logs a client that was turned away.
    pub(crate) fn reject(&self, from: IpAddr, shortage: Shortage) {
        self.counted.connections_rejected.inc();
        match shortage {
            Shortage::Files => {
                warn!(%from, "rejected client connection: too many connections; raise the open file limit");
            }
            Shortage::Memory(callers) => {
                self.budgets.of(callers).connections.meter().rejected.inc();
                warn!(%from, "rejected client connection: too many connections for the memory limit; add memory or members");
            }
        }
    }

    /// Counts and logs a connection that lost its place among [`Self::unresponsive`].
    pub(crate) fn on_handshake_evicted(&self, from: IpAddr) {
        self.counted.connections_rejected.inc();
        warn!(%from, "closed client connection: too many connections have not sent a request yet");
    }

    fn reserve(
        &self,
        occupant: &Occupant,
        callers: Callers,
        bytes: usize,
    ) -> Result<Reservation, Shortage> {
        let budget = &self.budgets.of(callers).connections;
        let standing = Some(&occupant.traffic.standing_bytes);
        let mut memory = budget.open(self.holder.clone(), occupant.from, standing).nothing();
        memory.try_resize(bytes).then_some(memory).ok_or(Shortage::Memory(callers))
    }

    /// Lists a connection as a candidate for eviction. Administrators are never evicted.
    fn list(&self, occupant: &Arc<Occupant>, callers: Callers) {
        if self.holder != ADMINISTRATOR {
            self.budgets.of(callers).occupants.add(occupant);
        }
    }

    /// Admits a client whose connection takes `bytes` of memory.
    pub(super) fn client(
        &self,
        from: IpAddr,
        callers: Callers,
        bytes: usize,
        traffic: &Arc<Traffic>,
    ) -> Result<ConnectionSlot, Shortage> {
        let mut taken = self.clients.lock();
        let may_use_reserve = taken.of(Some(from.into())) < RESERVE_PER_ADDRESS;
        let reserve = if may_use_reserve { 0 } else { self.clients_max / 8 };
        if taken.all >= self.clients_max - reserve {
            return Err(Shortage::Files);
        }
        let occupant = Occupant::new(from, traffic);
        let memory = self.reserve(&occupant, callers, bytes)?;
        taken.add(Some(from.into()));
        self.counted.connections.inc();
        self.list(&occupant, callers);
        Ok(ConnectionSlot { callers, occupant, memory, of: self.clone() })
    }
}

impl ConnectionSlot {
    /// Moves the connection to the users' budget, unless it is already there.
    pub(super) fn promote(&mut self) -> Result<(), Shortage> {
        if self.callers != Callers::Users {
            self.memory = self.of.reserve(&self.occupant, Callers::Users, self.memory.amount())?;
            self.of.budgets.of(self.callers).occupants.remove(&self.occupant);
            self.callers = Callers::Users;
            self.of.list(&self.occupant, self.callers);
        }
        Ok(())
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.of.counted.connections.dec();
        self.of.budgets.of(self.callers).occupants.remove(&self.occupant);
        self.of.clients.lock().remove(Some(self.occupant.from.into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slots_for(clients_max: usize) -> ConnectionSlots {
        let budgets = Arc::new(Budgets::unlimited());
        ConnectionSlots {
            clients_max,
            ..ConnectionSlots::new(0, budgets, 0, &LiveMetrics::default()).0
        }
    }

    fn admit(slots: &ConnectionSlots, from: impl Into<IpAddr>) -> Option<ConnectionSlot> {
        slots.client(from.into(), Callers::Users, 1, &Arc::default()).ok()
    }

    /// Regression test: one machine that opened connections without logging in could lock out
    /// `root`.
    #[test]
    fn one_address_cannot_take_all_slots() {
        let slots = slots_for(160);
        let take_all =
            |last| Vec::from_iter(std::iter::from_fn(|| admit(&slots, [10u8, 0, 0, last])));
        let mut taken = [1, 2, 3, 4, 5].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [140, 8, 8, 4, 0]);
        taken[0].clear();
        assert_eq!(take_all(5).len(), 120);
    }

    #[test]
    fn the_addresses_of_one_ipv6_network_get_no_reserved_slots() {
        let slots = slots_for(160);
        let take = |n: u16| admit(&slots, [0x2001, 0xdb8, 0, 0, 0, 0, 0, n]);
        let taken: Vec<_> = (0..).map_while(take).collect();
        assert_eq!(taken.len(), 140);
    }
}
