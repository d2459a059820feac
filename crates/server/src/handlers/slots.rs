//! Divides the process's file descriptors so that no kind of connection can starve the others: gRPC clients, HTTP/1
//! clients, connections whose protocol is not known yet, and the rest, mainly peers.

use crate::evict::EvictOldest;
use crate::metrics::LiveMetrics;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The limit on client connections, regardless of the file limit.
const CLIENTS_MAX: usize = 65_536;

/// Files of the log, the listeners, and the connections of a few peers.
const OWN_FILES: usize = 128;

/// How long a handshake is protected from eviction.
const SILENT_GRACE: Duration = Duration::from_secs(1);

/// The connection limits of the client port.
#[derive(Clone, Debug)]
pub(super) struct ConnectionSlots {
    /// Connections whose protocol is not known yet.
    pub(super) silent: Arc<EvictOldest>,
    /// Connections of HTTP/1: health, metrics, versions.
    pub(super) http1: Arc<EvictOldest>,
    clients: Arc<Semaphore>,
    counted: LiveMetrics,
    /// Every connection holds one until it ends.
    open: mpsc::Sender<()>,
}

/// One client's slot, released on drop.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    counted: LiveMetrics,
    _permit: OwnedSemaphorePermit,
    _open: mpsc::Sender<()>,
}

impl ConnectionSlots {
    /// Divides `files` descriptors. The returned channel closes when all connections have ended.
    pub(super) fn new(files: u64, counted: &LiveMetrics) -> (Self, mpsc::Receiver<()>) {
        let files = usize::try_from(files).unwrap_or(usize::MAX);
        let few = (files / 16).clamp(4, 1024);
        // Includes connections that wait for a slot and unfinished peer handshakes.
        let others = OWN_FILES + files / 8 + files / 16 + 2 * few;
        let clients = files.saturating_sub(others).clamp(1, CLIENTS_MAX);
        counted.connections_max.set(clients as u64);
        let (open, closed) = mpsc::channel(1);
        let slots = Self {
            silent: Arc::new(EvictOldest::new(few).with_grace(SILENT_GRACE, files / 8)),
            http1: Arc::new(EvictOldest::new(few)),
            clients: Arc::new(Semaphore::new(clients)),
            counted: counted.clone(),
            open,
        };
        (slots, closed)
    }

    /// Counts a connection that was closed for lack of a slot.
    pub(super) fn refuse(&self) {
        self.counted.connections_refused.inc();
    }

    /// Acquires a client slot, if one is free.
    pub(super) fn client(&self) -> Option<ConnectionSlot> {
        let Ok(_permit) = Arc::clone(&self.clients).try_acquire_owned() else {
            self.refuse();
            return None;
        };
        let (counted, _open) = (self.counted.clone(), self.open.clone());
        counted.connections.inc();
        Some(ConnectionSlot { counted, _permit, _open })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.counted.connections.dec();
    }
}
