//! Tracks whether an HTTP connection counts as a client or as a probe. Clients, whose requests may
//! block for minutes, are counted separately from probes, so that neither can evict the other.

use super::slots::{ConnectionSlot, ConnectionSlots, Shortage};
use super::traffic::Traffic;
use ingress::evict::EvictOldest;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::watch;
use tracing::warn;

/// The role of a connection, based on its requests so far. A connection only advances through the
/// variants in order.
#[derive(Debug)]
enum Role {
    Unresponsive,
    Probe,
    Client(ConnectionSlot),
}

/// The slot of an HTTP/1 or HTTP/2 connection.
#[derive(Debug)]
pub(crate) struct HttpSlot {
    slots: ConnectionSlots,
    from: IpAddr,
    /// The memory to charge once the connection is admitted as a client.
    bytes: usize,
    traffic: Arc<Traffic>,
    role: watch::Sender<Role>,
}

impl HttpSlot {
    pub(crate) fn new(
        slots: ConnectionSlots,
        from: IpAddr,
        bytes: usize,
        traffic: Arc<Traffic>,
    ) -> Self {
        Self { slots, from, bytes, traffic, role: watch::Sender::new(Role::Unresponsive) }
    }

    /// Records a request that needs no client slot.
    pub(crate) fn on_probe(&self) {
        if matches!(*self.role.borrow(), Role::Unresponsive) {
            self.role.send_replace(Role::Probe);
        }
    }

    /// Admits the connection as a client. If that fails, it continues as a probe.
    pub(crate) fn try_admit(&self) -> Result<(), Shortage> {
        if !matches!(*self.role.borrow(), Role::Client(_)) {
            let slot = self.slots.client(self.from, self.bytes, &self.traffic);
            self.role.send_replace(Role::Client(slot.inspect_err(|_| self.on_probe())?));
        }
        Ok(())
    }

    /// Records a request that needs a client slot. Returns false if it must be rejected.
    pub(crate) fn admit(&self) -> bool {
        self.try_admit().inspect_err(|shortage| self.slots.reject(self.from, *shortage)).is_ok()
    }

    /// Completes when the connection must be closed, after logging why. A client is only evicted if
    /// its memory is needed, and any other connection in favour of a newer one.
    pub(crate) async fn evicted(&self) {
        let Self { slots, from, role, .. } = self;
        let stays = async |among: &EvictOldest, is_in: fn(&Role) -> bool| {
            let mut role = role.subscribe();
            let is_there = is_in(&role.borrow());
            let left = async { drop(role.wait_for(|role| !is_in(role)).await) };
            // Box the future, because it is large and a client does not need it for long.
            !is_there || Box::pin(among.run(*from, left)).await.is_some()
        };
        if !stays(&slots.unresponsive, |role| matches!(role, Role::Unresponsive)).await {
            return slots.on_handshake_evicted(*from);
        }
        stays(&slots.probes, |role| matches!(role, Role::Probe)).await;
        let occupant = match &*role.borrow() {
            Role::Client(slot) => Arc::clone(&slot.occupant),
            Role::Unresponsive | Role::Probe => {
                return warn!(%from, "closed connection: too many connections are open that have not been admitted as clients");
            }
        };
        occupant.evicted().await;
    }
}
