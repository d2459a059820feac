//! The queue from the lane to one client's watch stream.
//!
//! Credit limits each watch to a few batches, but a stream may have 100,000 watches. Queued batches
//! are therefore charged to the client's budget. If a batch does not fit, the stream ends just
//! before it, and the client resumes from that point.

use crate::lane::event_batch::EventBatch;
use crate::transport::budget::pool::{Charge, Pool};
use base::{Revision, WatchKey};
use node::event::WatchEvent;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

/// Batches up to this size are not charged, because the watch's own charge covers them.
const UNCHARGED_BYTES: usize = 256;

/// An empty queue keeps its allocation if that holds at most this many updates.
const KEPT_UPDATES_MAX: usize = 16;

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

/// The state that both sides of a queue share. A Tokio channel would take 3 kB even while it is
/// empty, and there is one queue for every watch stream and blocking query.
#[derive(Debug, Default)]
struct Shared {
    updates: VecDeque<WatchUpdate>,
    receiver: Option<Waker>,
    /// True once either side has been dropped.
    is_closed: bool,
}

/// The receiving side of a watch stream's queue.
#[derive(Debug)]
pub(crate) struct WatchUpdates(Arc<Mutex<Shared>>);

/// The sending side of a watch stream's queue.
#[derive(Debug)]
pub(crate) struct WatchQueue {
    shared: Arc<Mutex<Shared>>,
    /// The budget that queued batches are charged to. `None` for locks and elections, which only
    /// have a few watches.
    pool: Option<Arc<Pool>>,
    /// The address of the last batch. Watches that share a batch receive it consecutively, so it is
    /// only charged once.
    last_batch: AtomicUsize,
}

impl WatchQueue {
    pub(crate) fn new(pool: Option<Arc<Pool>>) -> (Arc<Self>, WatchUpdates) {
        let shared = Arc::default();
        let receiver = WatchUpdates(Arc::clone(&shared));
        (Arc::new(Self { shared, pool, last_batch: AtomicUsize::new(0) }), receiver)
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
        self.notify(|shared| {
            // If the stream has ended, it has closed its watches.
            if !shared.is_closed {
                shared.updates.push_back(WatchUpdate { key, term, payload, _charge: charge });
            }
        });
        !is_last
    }

    /// Changes the queue, and then wakes the receiver.
    fn notify(&self, change: impl FnOnce(&mut Shared)) {
        let mut shared = self.shared.lock();
        change(&mut shared);
        let receiver = shared.receiver.take();
        drop(shared);
        receiver.into_iter().for_each(Waker::wake);
    }

    fn charge(&self, payload: &WatchPayload) -> Option<Result<Charge, ()>> {
        let WatchPayload::Changes(_, batch) = payload else { return None };
        let pool = self.pool.as_ref().filter(|_| batch.own_bytes > UNCHARGED_BYTES)?;
        let address = Arc::as_ptr(batch).addr();
        let is_new = self.last_batch.swap(address, Relaxed) != address;
        is_new.then(|| pool.try_charge_item(batch.own_bytes).map_err(drop))
    }
}

impl Drop for WatchQueue {
    fn drop(&mut self) {
        self.notify(|shared| shared.is_closed = true);
    }
}

impl WatchUpdates {
    /// Polls for the next update. Returns `None` if there is none and the sender has been dropped.
    pub(crate) fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<WatchUpdate>> {
        let mut shared = self.0.lock();
        let update = shared.updates.pop_front();
        if update.is_some() || shared.is_closed {
            return Poll::Ready(update);
        }
        shared.updates.shrink_to(KEPT_UPDATES_MAX);
        shared.receiver = Some(context.waker().clone());
        Poll::Pending
    }

    /// See [`Self::poll_recv`]. This method is cancel safe.
    pub(crate) async fn recv(&mut self) -> Option<WatchUpdate> {
        poll_fn(|context| self.poll_recv(context)).await
    }
}

impl Drop for WatchUpdates {
    fn drop(&mut self) {
        let closed = Shared { is_closed: true, ..Shared::default() };
        // The updates are freed after the lock has been released, so that the lane does not wait.
        let _unread = std::mem::replace(&mut *self.0.lock(), closed);
    }
}
