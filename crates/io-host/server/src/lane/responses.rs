//! The response queue of one connection. The lane appends to it and wakes the connection once per
//! turn.

use base::{GroupId, RequestId};
use futures_util::task::AtomicWaker;
use model::UnknownOutcome;
use node::event::{NO_TERM, RequestError, Response, Served};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use std::mem;
use std::sync::Arc;
use std::task::Waker;
use tokio::sync::oneshot;

/// A response from the lane and the log position at which it was served.
#[derive(Debug)]
pub(crate) struct LaneResponse {
    pub(crate) served: Option<Served>,
    pub(crate) response: Response,
}

impl LaneResponse {
    /// The response to a request that the lane dropped because it stopped.
    pub(crate) const STOPPED: Self = Self {
        served: None,
        response: Response::Error(RequestError::Unknown(UnknownOutcome::Stopped)),
    };

    /// Returns the term of the shard that served the request. The metadata group's term is never
    /// reported, because clients compare terms across responses and consider a member with a lower
    /// term to be stale.
    pub(crate) fn term(&self) -> u64 {
        self.served
            .as_ref()
            .filter(|it| it.group != GroupId::METADATA)
            .map_or(NO_TERM, |served| served.term)
    }
}

/// The responses queued for a connection. There is at most one per request, so the connection's
/// stream limit bounds the queue.
#[derive(Debug, Default)]
pub(crate) struct ResponseQueue {
    queue: Mutex<Vec<(RequestId, LaneResponse)>>,
    waker: AtomicWaker,
    /// The gauge that tracks the total length of all response queues.
    count: Gauge,
}

impl ResponseQueue {
    /// Creates a queue whose length is included in `count`.
    pub(crate) fn counted(count: Gauge) -> Self {
        Self { queue: Mutex::default(), waker: AtomicWaker::new(), count }
    }

    /// Moves all responses into `taken`, which must be empty. Later responses wake `waker`.
    pub(crate) fn take(&self, taken: &mut Vec<(RequestId, LaneResponse)>, waker: &Waker) {
        self.waker.register(waker);
        mem::swap(&mut *self.queue.lock(), taken);
        if !taken.is_empty() {
            self.count.dec_by(length(taken));
        }
    }

    /// Appends a response. Returns true if the queue was empty, in which case the caller must wake
    /// the connection.
    fn add(&self, id: RequestId, response: LaneResponse) -> bool {
        let mut queue = self.queue.lock();
        queue.push((id, response));
        self.count.inc();
        queue.len() == 1
    }

    pub(crate) fn wake(&self) {
        self.waker.wake();
    }
}

impl Drop for ResponseQueue {
    fn drop(&mut self) {
        self.count.dec_by(length(&self.queue.lock()));
    }
}

fn length(queue: &[(RequestId, LaneResponse)]) -> i64 {
    i64::try_from(queue.len()).unwrap_or(i64::MAX)
}

/// The destination of one response.
#[derive(Debug)]
pub(crate) enum Responder {
    /// A task that is waiting for this response only.
    Caller(oneshot::Sender<LaneResponse>),
    /// A connection's response queue.
    Connection(ResponseSlot),
}

impl Responder {
    /// Delivers the response. Returns the queue if it must be woken at the end of the turn.
    pub(crate) fn respond(self, response: LaneResponse) -> Option<Arc<ResponseQueue>> {
        match self {
            Self::Caller(caller) => {
                // The caller may have been cancelled.
                let _ = caller.send(response);
                None
            }
            Self::Connection(slot) => slot.respond(response),
        }
    }
}

/// A reserved place for one response in a connection's queue. If it is dropped unused, the request
/// fails with [`LaneResponse::STOPPED`].
#[derive(Debug)]
pub(crate) struct ResponseSlot {
    id: RequestId,
    responses: Option<Arc<ResponseQueue>>,
}

impl ResponseSlot {
    pub(crate) fn new(id: RequestId, responses: &Arc<ResponseQueue>) -> Self {
        Self { id, responses: Some(Arc::clone(responses)) }
    }

    fn respond(mut self, response: LaneResponse) -> Option<Arc<ResponseQueue>> {
        self.responses.take().filter(|responses| responses.add(self.id, response))
    }
}

impl Drop for ResponseSlot {
    fn drop(&mut self) {
        if let Some(responses) = self.responses.take()
            && responses.add(self.id, LaneResponse::STOPPED)
        {
            responses.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Unavailable;

    fn response() -> LaneResponse {
        LaneResponse {
            served: None,
            response: Response::Error(RequestError::Unavailable(Unavailable::NoLeader)),
        }
    }

    #[test]
    fn only_the_first_queued_response_wakes_the_receiver() {
        let responses = Arc::new(ResponseQueue::default());
        let slots: Vec<_> = (0..3).map(|id| ResponseSlot::new(RequestId(id), &responses)).collect();
        let wakes: Vec<_> = slots.into_iter().map(|it| it.respond(response()).is_some()).collect();
        assert_eq!(wakes, [true, false, false]);
        let mut taken = Vec::new();
        responses.take(&mut taken, Waker::noop());
        assert_eq!(taken.iter().map(|(id, _)| id.0).collect::<Vec<_>>(), [0, 1, 2]);
        assert!(ResponseSlot::new(RequestId(3), &responses).respond(response()).is_some());
    }

    #[test]
    fn dropped_response_slot_yields_an_unknown_outcome() {
        let responses = Arc::new(ResponseQueue::default());
        drop(ResponseSlot::new(RequestId(7), &responses));
        let mut taken = Vec::new();
        responses.take(&mut taken, Waker::noop());
        let [(RequestId(7), LaneResponse { response, .. })] = taken.as_slice() else {
            panic!("{taken:?}")
        };
        assert_eq!(*response, Response::Error(RequestError::Unknown(UnknownOutcome::Stopped)));
    }
}
