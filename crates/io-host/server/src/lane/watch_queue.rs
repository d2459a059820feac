//! The queue from the lane to one client's stream of watches.
//!
//! Credit limits each watch to a few batches, but a stream may have a hundred thousand watches. Queued batches therefore
//! count towards the client's budget. If one does not fit, the stream ends before it, and the client resumes from there.

use crate::lane::event_batch::EventBatch;
use crate::transport::budget::pool::{Charge, Pool};
use base::{Revision, WatchKey};
use node::event::WatchEvent;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::mpsc;

/// A batch up to this size is not charged: the charge of its watch covers it.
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
    /// Changes, when the keyspace was at this revision.
    Changes(Revision, Arc<EventBatch>),
    /// Changes did not fit the budget. The watch gets nothing more.
    Overflow,
    /// Anything else.
    Event(WatchEvent),
}

/// The sending side.
#[derive(Debug)]
pub(crate) struct WatchQueue {
    updates: mpsc::UnboundedSender<WatchUpdate>,
    /// `None` for the few watches of a lock or an election.
    pool: Option<Arc<Pool>>,
    /// The address of the last batch. Watches that share a batch get it consecutively, and pay for it once.
    last_batch: AtomicUsize,
}

impl WatchQueue {
    pub(crate) fn new(
        pool: Option<Arc<Pool>>,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<WatchUpdate>) {
        let (updates, receiver) = mpsc::unbounded_channel();
        (Arc::new(Self { updates, pool, last_batch: AtomicUsize::new(0) }), receiver)
    }

    /// Queues an update. Returns whether the watch may get more.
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
