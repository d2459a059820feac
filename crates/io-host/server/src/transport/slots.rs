//! Divides the process's file descriptors so that no kind of connection can starve the others. The
//! kinds are clients, health probes, connections whose protocol is not known yet, and everything
//! else (mainly peers).

use crate::metrics::LiveMetrics;
use ingress::evict::EvictOldest;
use ingress::network::Tally;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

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
    /// Connections that only request health checks, metrics and version information.
    pub(crate) probes: Arc<EvictOldest>,
    clients: Arc<Mutex<Tally>>,
    clients_max: usize,
    counted: Arc<LiveMetrics>,
    /// Every connection holds a clone of this sender until it closes.
    _open: mpsc::Sender<()>,
}

/// One client's slot, released on drop.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    from: IpAddr,
    of: ConnectionSlots,
}

/// The role of an HTTP/1 connection, based on its requests so far. A connection only advances
/// through the variants in order.
#[derive(Debug)]
enum Role {
    Unresponsive,
    Probe,
    Client { _slot: ConnectionSlot },
}

/// The slot of an HTTP/1 connection. Clients, whose requests may block for minutes, are counted
/// separately from probes, so that neither can evict the other.
#[derive(Debug)]
pub(crate) struct Http1Slot {
    slots: ConnectionSlots,
    from: IpAddr,
    role: watch::Sender<Role>,
}

impl ConnectionSlots {
    /// Creates the slots for a limit of `files` descriptors. The returned channel closes when all
    /// connections have ended.
    pub(crate) fn new(files: u64, counted: &LiveMetrics) -> (Self, mpsc::Receiver<()>) {
        let files = usize::try_from(files).unwrap_or(usize::MAX);
        let few = (files / 16).clamp(4, 1024);
        // This includes connections that are waiting for a slot, and unfinished peer handshakes.
        let others = OWN_FILES + files / 8 + files / 16 + 2 * few;
        let clients = files.saturating_sub(others).clamp(1, CLIENTS_MAX);
        counted.connections_max.set(clients as u64);
        let (open, closed) = mpsc::channel(1);
        let slots = Self {
            unresponsive: Arc::new(EvictOldest::new(few).with_grace(UNRESPONSIVE_GRACE, files / 8)),
            probes: Arc::new(EvictOldest::new(few)),
            clients: Arc::default(),
            clients_max: clients,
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
            clients: Arc::default(),
            clients_max: ADMINISTRATORS_MAX,
            ..self.clone()
        }
    }

    /// Counts a connection that was closed because no slot was free.
    pub(crate) fn reject(&self) {
        self.counted.connections_rejected.inc();
    }

    /// Acquires a client slot, if one is free for this address.
    pub(crate) fn client(&self, from: IpAddr) -> Option<ConnectionSlot> {
        let mut taken = self.clients.lock();
        let may_use_reserve = taken.of(Some(from.into())) < RESERVE_PER_ADDRESS;
        let reserve = if may_use_reserve { 0 } else { self.clients_max / 8 };
        if taken.all >= self.clients_max - reserve {
            self.reject();
            return None;
        }
        taken.add(Some(from.into()));
        self.counted.connections.inc();
        Some(ConnectionSlot { from, of: self.clone() })
    }
}

impl Http1Slot {
    pub(crate) fn new(slots: ConnectionSlots, from: IpAddr) -> Self {
        Self { slots, from, role: watch::Sender::new(Role::Unresponsive) }
    }

    /// Records a request. Returns false if it needs a client slot and none is free.
    pub(crate) fn admit(&self, is_client: bool) -> bool {
        if matches!(*self.role.borrow(), Role::Client { .. }) {
            return true;
        }
        let slot = is_client.then(|| self.slots.client(self.from)).flatten();
        let is_admitted = slot.is_some() || !is_client;
        self.role.send_replace(slot.map_or(Role::Probe, |slot| Role::Client { _slot: slot }));
        is_admitted
    }

    /// Completes when the connection is evicted in favour of a newer one. Client connections are
    /// never evicted.
    pub(crate) async fn evicted(&self) {
        let Self { slots, from, role } = self;
        let stays = async |among: &EvictOldest, is_in: fn(&Role) -> bool| {
            let mut role = role.subscribe();
            let is_there = is_in(&role.borrow());
            let left = async { drop(role.wait_for(|role| !is_in(role)).await) };
            !is_there || among.run(*from, left).await.is_some()
        };
        if stays(&slots.unresponsive, |role| matches!(role, Role::Unresponsive)).await
            && stays(&slots.probes, |role| matches!(role, Role::Probe)).await
        {
            std::future::pending().await
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.of.counted.connections.dec();
        self.of.clients.lock().remove(Some(self.from.into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slots_for(clients_max: usize) -> ConnectionSlots {
        ConnectionSlots { clients_max, ..ConnectionSlots::new(0, &LiveMetrics::default()).0 }
    }

    /// Regression test: one machine that opened connections without logging in could lock out
    /// `root`.
    #[test]
    fn one_address_cannot_take_all_slots() {
        let slots = slots_for(160);
        let take_all =
            |last| Vec::from_iter(std::iter::from_fn(|| slots.client([10, 0, 0, last].into())));
        let mut taken = [1, 2, 3, 4, 5].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [140, 8, 8, 4, 0]);
        taken[0].clear();
        assert_eq!(take_all(5).len(), 120);
    }

    #[test]
    fn the_addresses_of_one_ipv6_network_get_no_reserved_slots() {
        let slots = slots_for(160);
        let take = |n: u16| slots.client([0x2001, 0xdb8, 0, 0, 0, 0, 0, n].into());
        let taken: Vec<_> = (0..).map_while(take).collect();
        assert_eq!(taken.len(), 140);
    }
}
