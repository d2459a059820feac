//! Tracks whether a connection counts as a client or as a probe. Clients, whose requests may block
//! for minutes, are counted separately from probes, so that neither can evict the other.

use super::budget::budgets::Callers;
use super::slots::{ConnectionSlot, ConnectionSlots, Shortage};
use super::traffic::Traffic;
use ingress::evict::EvictOldest;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::watch;
use tracing::warn;

/// The role of a connection, based on its requests so far. A connection only advances through the
/// variants in order.
#[derive(Debug)]
enum Role {
    Unresponsive,
    Probe,
    /// A user is inspecting or administering the cluster, and there was no room for a client.
    Operator,
    Client(ConnectionSlot),
}

/// The place of one connection among the node's [`ConnectionSlots`].
#[derive(Debug)]
pub(crate) struct Admission {
    slots: ConnectionSlots,
    from: IpAddr,
    /// The memory to charge while the connection is admitted as a client.
    bytes: AtomicUsize,
    traffic: Arc<Traffic>,
    role: watch::Sender<Role>,
}

impl Admission {
    pub(crate) fn new(
        slots: ConnectionSlots,
        from: IpAddr,
        bytes: usize,
        traffic: Arc<Traffic>,
    ) -> Self {
        let role = watch::Sender::new(Role::Unresponsive);
        Self { slots, from, bytes: bytes.into(), traffic, role }
    }

    /// Records a request that needs no client slot.
    pub(crate) fn on_probe(&self) {
        if matches!(*self.role.borrow(), Role::Unresponsive) {
            self.role.send_replace(Role::Probe);
        }
    }

    /// Records a user's request to inspect or administer the cluster. It needs no client slot, and
    /// must not be cut off by the rejected clients that keep arriving among the probes.
    pub(crate) fn on_operator(&self) {
        if matches!(*self.role.borrow(), Role::Unresponsive | Role::Probe) {
            self.role.send_replace(Role::Operator);
        }
    }

    /// Raises the connection's charge to `bytes`, for memory that is already in use.
    pub(crate) fn grow_to(&self, bytes: usize) {
        self.bytes.store(bytes, Relaxed);
        self.role.send_if_modified(|role| {
            if let Role::Client(slot) = role {
                slot.memory.resize(bytes);
            }
            false
        });
    }

    /// Admits the connection as a client of this kind. If that fails, it keeps its role. Once it
    /// has been admitted for users, it stays so.
    pub(crate) fn try_admit(&self, callers: Callers) -> Result<(), Shortage> {
        let mut outcome = Ok(());
        self.role.send_if_modified(|role| {
            if let Role::Client(slot) = role {
                outcome = if callers == Callers::Users { slot.promote() } else { Ok(()) };
                return false;
            }
            let slot =
                self.slots.client(self.from, callers, self.bytes.load(Relaxed), &self.traffic);
            outcome = slot.map(|slot| *role = Role::Client(slot));
            outcome.is_ok()
        });
        outcome.inspect_err(|_| self.on_probe())
    }

    /// Records a request that needs a client slot. Returns false if it must be rejected.
    pub(crate) fn admit(&self, callers: Callers) -> bool {
        let reject = |shortage: &Shortage| self.slots.reject(self.from, *shortage);
        self.try_admit(callers).inspect_err(reject).is_ok()
    }

    /// Completes when the connection must be closed, after logging why. A client is only evicted if
    /// its memory is needed, and any other connection in favour of a newer one in the same role.
    pub(crate) async fn evicted(&self) {
        let Self { slots, from, role, .. } = self;
        let stays = async |among: &EvictOldest, is_in: fn(&Role) -> bool| {
            if !is_in(&role.borrow()) {
                return true;
            }
            let left = async { drop(role.subscribe().wait_for(|role| !is_in(role)).await) };
            among.run(*from, left).await.is_some()
        };
        // Box the futures, because they are large and a client does not need them for long.
        if !Box::pin(stays(&slots.unresponsive, |role| matches!(role, Role::Unresponsive))).await {
            return slots.on_handshake_evicted(*from);
        }
        if Box::pin(stays(&slots.probes, |role| matches!(role, Role::Probe))).await {
            Box::pin(stays(&slots.operators, |role| matches!(role, Role::Operator))).await;
        }
        let occupant = match &*role.borrow() {
            Role::Client(slot) => Arc::clone(&slot.occupant),
            Role::Unresponsive | Role::Probe | Role::Operator => {
                return warn!(%from, "closed connection: too many connections are open that have not been admitted as clients");
            }
        };
        occupant.evicted().await;
    }
}
