//! The lane's bounded input queue, which is drained completely in each turn.
//!
//! A thread that submits a small amount of work to an idle lane runs the turn itself (*inline*),
//! which saves a wakeup. All other turns run on the lane thread.

pub(crate) mod turns;

use crate::bounds::INBOX_FRAME_BYTES_MAX;
use crate::error::ServerError;
use crate::lane::event_loop::{EventLoop, Execution};
use crate::lane::item::InboxItem;
use crate::metrics::InboxDepth;
use crate::os::clock;
use base::limits::{REQUEST_BYTES_IN_FLIGHT_MAX, REQUESTS_MAX};
use base::{NodeId, Time};
use bytes::Bytes;
use node::event::{Class, Event};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use tokio::sync::Semaphore;

/// Limits for an inline turn. Above these limits, or under load, the lane thread is woken instead,
/// and everything that arrives until it runs is written, synced and sent as one batch.
const INLINE_ITEMS_MAX: usize = 4;
const INLINE_BYTES_MAX: usize = 1 << 10;
/// Maximum number of consecutive inline turns on one thread. The acknowledgements for a write often
/// arrive during the first turn.
const INLINE_TURNS_MAX: usize = 2;

/// The request was rejected because the queue is full. It had no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Full;

/// The lane's input queue, which also decides which thread runs the event loop.
#[derive(Debug)]
pub(crate) struct Inbox {
    queue: Mutex<InboxState>,
    waker: Condvar,
    /// One byte budget per [`Class`], so that bulk traffic never blocks votes.
    frame_capacity: [Semaphore; Class::COUNT],
    /// Locked only by the thread that runs the turn, so never contended.
    event_loop: Mutex<Option<EventLoopState>>,
}

/// The event loop and its batch buffer, which is reused across turns.
#[derive(Debug)]
struct EventLoopState {
    event_loop: Box<dyn EventLoop>,
    batch: VecDeque<InboxItem>,
}

#[derive(Debug, Default)]
struct InboxState {
    items: VecDeque<InboxItem>,
    requests: usize,
    request_bytes: usize,
    frame_bytes: [usize; Class::COUNT],
    /// True if any queued item must not run inline.
    has_deferred: bool,
    /// True while a thread is running a turn. That thread checks for new items afterwards.
    running: bool,
    /// Set while the lane thread is asleep and needs a wakeup. Otherwise, it checks the queue
    /// before it sleeps.
    asleep: Option<Sleep>,
    /// The time at which the event loop must run even if no items arrive.
    deadline: Option<Time>,
    /// True if the lane was under load during the last turn.
    under_load: bool,
    /// The event loop's final result, until the lane thread takes it.
    exit: Option<Result<(), ServerError>>,
    /// True once the lane has stopped. New items are dropped, which signals to their callers that
    /// no response will arrive.
    closed: bool,
}

/// The state of the lane thread while it is asleep.
#[derive(Clone, Copy, Debug)]
struct Sleep {
    /// The time at which the thread wakes without being notified.
    until: Option<Time>,
}

impl InboxState {
    /// Counts a request against the limits, or rejects it.
    fn admit(&mut self, item: &InboxItem) -> Result<(), Full> {
        let bytes = if let InboxItem::Request { bytes, .. } = item { *bytes } else { 0 };
        let bytes_after = self.request_bytes.saturating_add(bytes);
        if self.requests >= REQUESTS_MAX || bytes_after > REQUEST_BYTES_IN_FLIGHT_MAX {
            return Err(Full);
        }
        self.requests += 1;
        self.request_bytes = bytes_after;
        Ok(())
    }

    /// Returns true if a turn would only take microseconds and no further items are expected to
    /// batch with it. A turn with a due deadline never qualifies, because timers and deferred work
    /// can be expensive.
    fn can_run_inline(&self) -> bool {
        let bytes = self.request_bytes + self.frame_bytes.iter().sum::<usize>();
        self.items.len() <= INLINE_ITEMS_MAX
            && bytes <= INLINE_BYTES_MAX
            && !self.has_deferred
            && !self.under_load
            && self.deadline.is_none_or(|due| clock::now() < due)
    }
}

impl Inbox {
    pub(crate) fn new() -> Self {
        let frame_capacity = [(); Class::COUNT].map(|()| Semaphore::new(INBOX_FRAME_BYTES_MAX));
        Self {
            queue: Mutex::default(),
            waker: Condvar::new(),
            frame_capacity,
            event_loop: Mutex::default(),
        }
    }

    /// Queues an item without applying a limit. This is for items that earlier work already bounds,
    /// such as the end of an operation, link, request or watch.
    pub(crate) fn push(&self, item: InboxItem) {
        self.push_with(Execution::Deferred, item);
    }

    /// Like [`Self::push`], but may run the turn inline.
    pub(crate) fn push_with(&self, execution: Execution, item: InboxItem) {
        let mut queue = self.queue.lock();
        if !queue.closed {
            queue.items.push_back(item);
            self.added(queue, execution);
        }
    }

    /// Queues the inputs of an ordered connection. The connection has already charged their `bytes`
    /// to the client's budget.
    pub(crate) fn push_all(&self, items: impl Iterator<Item = InboxItem>, bytes: usize) {
        let mut queue = self.queue.lock();
        if !queue.closed {
            queue.items.extend(items);
            queue.request_bytes += bytes;
            self.added(queue, Execution::Inline);
        }
    }

    /// Queues a request unless the queue is full.
    pub(crate) fn push_request(&self, item: InboxItem) -> Result<(), Full> {
        let mut queue = self.queue.lock();
        queue.admit(&item)?;
        if !queue.closed {
            queue.items.push_back(item);
            self.added(queue, Execution::Deferred);
        }
        Ok(())
    }

    /// Queues a batch of requests. Those that do not fit remain in `requests`.
    pub(crate) fn push_requests(&self, execution: Execution, requests: &mut Vec<InboxItem>) {
        let mut queue = self.queue.lock();
        let mut taken = 0;
        while requests.get(taken).is_some_and(|request| queue.admit(request).is_ok()) {
            taken += 1;
        }
        // Dropping a request sends its response. That is safe while holding the lock, because
        // responding never acquires it.
        let taken = requests.drain(..taken);
        if !queue.closed {
            queue.items.extend(taken);
            self.added(queue, execution);
        }
    }

    /// Queues a frame. Waits for capacity, which applies backpressure to the socket.
    pub(crate) async fn push_frame(&self, from: NodeId, class: Class, frame: Bytes) {
        let bytes = u32::try_from(frame.len().min(INBOX_FRAME_BYTES_MAX)).unwrap_or(u32::MAX);
        if let Some(frame_capacity) = self.frame_capacity.get(class as usize)
            && let Ok(permit) = frame_capacity.acquire_many(bytes).await
        {
            permit.forget();
        }
        let mut queue = self.queue.lock();
        if let Some(waiting) = queue.frame_bytes.get_mut(class as usize) {
            *waiting += frame.len();
        }
        if !queue.closed {
            queue.items.push_back(InboxItem::Event(Event::Frame { from, frame }));
            self.added(queue, Execution::Inline);
        }
    }

    /// Returns the queue depth for the metrics.
    pub(crate) fn waits(&self) -> InboxDepth {
        let queue = self.queue.lock();
        let InboxState { requests, request_bytes, frame_bytes, .. } = *queue;
        InboxDepth { requests, request_bytes, frame_bytes }
    }

    /// Moves all queued items into `batch`.
    pub(crate) fn take(&self, batch: &mut VecDeque<InboxItem>) {
        let mut queue = self.queue.lock();
        std::mem::swap(&mut queue.items, batch);
        queue.has_deferred = false;
        queue.requests = 0;
        queue.request_bytes = 0;
        let taken = std::mem::take(&mut queue.frame_bytes);
        drop(queue);
        for (frame_capacity, bytes) in self.frame_capacity.iter().zip(taken) {
            frame_capacity.add_permits(bytes.min(INBOX_FRAME_BYTES_MAX));
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::lane::responses::Responder;
    use base::{KeyspaceId, RequestId};
    use node::event::{Body, Caller, Request};
    use tokio::sync::oneshot;

    pub(super) fn request(bytes: usize) -> InboxItem {
        let (sender, _) = oneshot::channel();
        let request = Request::new(Caller::Node, KeyspaceId::DEFAULT, Body::Status).into();
        InboxItem::Request {
            id: RequestId(1),
            request,
            bytes,
            responder: Responder::Caller(sender),
            queued: base::Time::ZERO,
        }
    }

    #[test]
    fn batch_push_leaves_requests_over_the_limit_with_the_caller() {
        let inbox = Inbox::new();
        let mut requests = vec![request(REQUEST_BYTES_IN_FLIGHT_MAX - 1), request(1), request(1)];
        inbox.push_requests(Execution::Deferred, &mut requests);
        let mut batch = VecDeque::new();
        inbox.take(&mut batch);
        assert_eq!((batch.len(), requests.len()), (2, 1));
        inbox.push_requests(Execution::Deferred, &mut requests);
        assert!(requests.is_empty());
    }

    #[test]
    fn requests_over_the_limit_are_rejected_until_the_inbox_is_drained() {
        let inbox = Inbox::new();
        assert_eq!(inbox.push_request(request(REQUEST_BYTES_IN_FLIGHT_MAX)), Ok(()));
        assert_eq!(inbox.push_request(request(1)), Err(Full));
        inbox.push(InboxItem::Stop);
        let mut batch = VecDeque::new();
        inbox.take(&mut batch);
        assert_eq!(batch.len(), 2);
        assert_eq!(inbox.push_request(request(1)), Ok(()));
    }

    #[tokio::test]
    async fn full_bulk_queue_does_not_block_urgent_frames() {
        let inbox = Inbox::new();
        let large = Bytes::from(vec![0; INBOX_FRAME_BYTES_MAX / 2]);
        for _ in 0..2 {
            inbox.push_frame(NodeId(1), Class::Bulk, large.clone()).await;
        }
        let mut third = Box::pin(inbox.push_frame(NodeId(1), Class::Bulk, large));
        let polled = tokio::select! { biased; () = &mut third => true, () = async {} => false };
        assert!(!polled, "a bulk frame over the limit must wait");
        inbox.push_frame(NodeId(1), Class::Urgent, Bytes::from_static(b"vote")).await;
        let mut batch = VecDeque::new();
        inbox.take(&mut batch);
        assert_eq!(batch.len(), 3);
        third.await;
        inbox.take(&mut batch);
        inbox.push_frame(NodeId(1), Class::Bulk, vec![0; 3 * INBOX_FRAME_BYTES_MAX].into()).await;
        inbox.take(&mut batch);
        let capacity = inbox.frame_capacity[Class::Bulk as usize].available_permits();
        assert_eq!(capacity, INBOX_FRAME_BYTES_MAX, "an oversized frame is admitted on its own");
    }
}
