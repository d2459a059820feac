//! The queue from the lane to one client's watch stream.
//!
//! Credit limits each watch to a few batches, but a stream may have 100,000 watches. Queued batches
//! are therefore charged to the client's budget. If a batch does not fit, the stream ends just
//! before it, and the client resumes from that point.

use crate::lane::event_batch::EventBatch;
use crate::transport::budget::pool::{Charge, Pool};
use base::{Revision, WatchKey};
use node::event::WatchEvent;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::mpsc;

/// Batches up to this size are not charged, because the watch's own charge covers them.
const UNCHARGED_BYTES: usize = 256;

/// An update from the lane to a watch, with the term in which it was sent.
#[derive(Debug)]
pub(crate) struct WatchUpdate {
    pub(crate) key: WatchKey,
    pub(crate) term: u64,
    pub(crate) payload: WatchPayload,
    _charge: Option<Charge>,
}

/// The content of a watch update.
#[derive(Debug)]
pub(crate) enum WatchPayload {
    /// A batch of changes, and the keyspace's revision when it was sent.
    Changes(Revision, Arc<EventBatch>),
    /// The changes did not fit in the budget. The watch receives no further updates.
    Overflow,
    /// Any other watch event.
    Event(WatchEvent),
}

/// The sending side of a watch stream's queue.
#[derive(Debug)]
pub(crate) struct WatchQueue {
    updates: mpsc::UnboundedSender<WatchUpdate>,
    /// The budget that queued batches are charged to. `None` for locks and elections, which only
    /// have a few watches.
    pool: Option<Arc<Pool>>,
    /// The address of the last batch. Watches that share a batch receive it consecutively, so it is
    /// only charged once.
    last_batch: AtomicUsize,
}

impl WatchQueue {
    pub(crate) fn new(
        pool: Option<Arc<Pool>>,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<WatchUpdate>) {
        let (updates, receiver) = mpsc::unbounded_channel();
        (Arc::new(Self { updates, pool, last_batch: AtomicUsize::new(0) }), receiver)
    }

    /// Queues an update. Returns false if this was the watch's final update.
    pub(crate) fn send(&self, key: WatchKey, term: u64, payload: WatchPayload) -> bool {
        let (payload, charge) = match self.charge(&payload).transpose() {
            Ok(charge) => (payload, charge),
            Err(()) => (WatchPayload::Overflow, None),
        };
        let is_last = matches!(
            payload,
            WatchPayload::Overflow
                | WatchPayload::Event(WatchEvent::NotRetained { .. } | WatchEvent::Error(_))
        );
        // This fails only if the stream has ended, which closes its watches.
        let _ = self.updates.send(WatchUpdate { key, term, payload, _charge: charge });
        !is_last
    }

    fn charge(&self, payload: &WatchPayload) -> Option<Result<Charge, ()>> {
        let WatchPayload::Changes(_, batch) = payload else { return None };
        let pool = self.pool.as_ref().filter(|_| batch.own_bytes > UNCHARGED_BYTES)?;
        let address = Arc::as_ptr(batch).addr();
        let is_new = self.last_batch.swap(address, Relaxed) != address;
        is_new.then(|| pool.try_charge_item(batch.own_bytes).map_err(drop))
    }
}
