//! The response queue of one connection. The lane appends to it and wakes the connection once per turn.

use base::RequestId;
use futures_util::task::AtomicWaker;
use node::event::{RequestError, Response};
use prometheus_client::metrics::gauge::Gauge;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use tokio::sync::oneshot;

/// A response from the lane and the term in which it was produced.
#[derive(Debug)]
pub(crate) struct LaneResponse {
    pub(crate) term: u64,
    pub(crate) answer: Response,
}

/// Responses queued for a connection. Each belongs to one of its requests, so its stream limit bounds the queue.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    queue: Mutex<Vec<(RequestId, LaneResponse)>>,
    waker: AtomicWaker,
    /// The total length of all such queues.
    count: Gauge,
}

impl Replies {
    /// Creates a queue whose length is included in `count`.
    pub(crate) fn counted(count: Gauge) -> Self {
        Self { queue: Mutex::default(), waker: AtomicWaker::new(), count }
    }

    /// Moves all responses into `taken`, which must be empty. Later responses wake `waker`.
    pub(crate) fn take(&self, taken: &mut Vec<(RequestId, LaneResponse)>, waker: &Waker) {
        self.waker.register(waker);
        mem::swap(&mut *self.lock(), taken);
        if !taken.is_empty() {
            self.count.dec_by(length(taken));
        }
    }

    /// Returns true if the queue was empty, in which case the caller must wake the connection.
    fn add(&self, id: RequestId, answered: LaneResponse) -> bool {
        let mut queue = self.lock();
        queue.push((id, answered));
        self.count.inc();
        queue.len() == 1
    }

    pub(crate) fn wake(&self) {
        self.waker.wake();
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(RequestId, LaneResponse)>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        self.count.dec_by(length(&self.lock()));
    }
}

fn length(queue: &[(RequestId, LaneResponse)]) -> i64 {
    i64::try_from(queue.len()).unwrap_or(i64::MAX)
}

/// The destination of one response.
#[derive(Debug)]
pub(crate) enum Responder {
    /// A task that awaits only this response.
    Caller(oneshot::Sender<LaneResponse>),
    /// Into the queue of a connection.
    Connection(ReplySlot),
}

impl Responder {
    /// Delivers the response. Returns the queue if it must be woken at the end of the turn.
    pub(crate) fn respond(self, answered: LaneResponse) -> Option<Arc<Replies>> {
        match self {
            Self::Caller(caller) => {
                // The caller may have been cancelled.
                let _ = caller.send(answered);
                None
            }
            Self::Connection(slot) => slot.respond(answered),
        }
    }
}

/// The right to add one response to a connection's queue. If dropped unused, it responds that the lane has stopped.
#[derive(Debug)]
pub(crate) struct ReplySlot {
    id: RequestId,
    replies: Option<Arc<Replies>>,
}

impl ReplySlot {
    pub(crate) fn new(id: RequestId, replies: &Arc<Replies>) -> Self {
        Self { id, replies: Some(Arc::clone(replies)) }
    }

    fn respond(mut self, answered: LaneResponse) -> Option<Arc<Replies>> {
        self.replies.take().filter(|replies| replies.add(self.id, answered))
    }
}

impl Drop for ReplySlot {
    fn drop(&mut self) {
        let stopped = LaneResponse { term: 0, answer: Response::Error(RequestError::Stopped) };
        if let Some(replies) = self.replies.take()
            && replies.add(self.id, stopped)
        {
            replies.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(term: u64) -> LaneResponse {
        LaneResponse { term, answer: Response::Error(RequestError::NoLeader) }
    }

    #[test]
    fn only_the_first_answer_of_a_turn_rings() {
        let replies = Arc::new(Replies::default());
        let slots: Vec<_> = (0..3).map(|id| ReplySlot::new(RequestId(id), &replies)).collect();
        let wakes: Vec<_> = slots.into_iter().map(|it| it.respond(response(5)).is_some()).collect();
        assert_eq!(wakes, [true, false, false]);
        let mut taken = Vec::new();
        replies.take(&mut taken, Waker::noop());
        assert_eq!(taken.iter().map(|(id, _)| id.0).collect::<Vec<_>>(), [0, 1, 2]);
        assert!(ReplySlot::new(RequestId(3), &replies).respond(response(5)).is_some());
    }

    #[test]
    fn a_place_that_is_dropped_says_that_nobody_will_answer() {
        let replies = Arc::new(Replies::default());
        drop(ReplySlot::new(RequestId(7), &replies));
        let mut taken = Vec::new();
        replies.take(&mut taken, Waker::noop());
        let [(RequestId(7), LaneResponse { answer, .. })] = taken.as_slice() else {
            panic!("{taken:?}")
        };
        assert_eq!(*answer, Response::Error(RequestError::Stopped));
    }
}
