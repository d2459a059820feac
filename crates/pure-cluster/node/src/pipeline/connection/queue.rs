//! Runs a connection's requests in order, one attempt at a time. Consecutive writes are batched
//! into a single log entry.
//!
//! With only one entry in flight, a leader change cannot reorder the requests. Each entry carries a
//! client ID and sequence number, so it can safely be proposed again if its outcome is unknown.

use crate::event::CloseReason;
use crate::request::{Body, Request, StateQuery};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use any_model::Query;
use base::consistency::Positions;
use base::prng::Prng;
use base::{GroupId, Index, Time, invariant, mutant, sometimes};
use core::time::Duration;
use metadata::users::Caller;
use model::{BadRequest, RequestError, Unavailable};

/// The delay before a failed request is retried.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A connection's pending requests.
#[derive(Default, Debug)]
pub(super) struct RequestQueue {
    requests: VecDeque<Box<Request>>,
    state: State,
    /// The number of requests that must run individually because their batch was rejected.
    singly: usize,
    numbering: Option<Numbering>,
    /// The log positions that this connection has observed. Reads never return an older state.
    seen: Arc<Positions>,
}

/// The state of the requests at the front of the queue.
#[derive(Clone, Copy, Default, Debug)]
enum State {
    /// The requests have had no effect, so the next attempt may batch any number of them.
    #[default]
    Idle,
    /// An attempt is waiting for its response (I180).
    Running(Batch),
    /// The next attempt must contain the same requests (I181). It is due at `at`, or immediately if
    /// that is `None`.
    Retrying { batch: Batch, at: Option<Time> },
}

/// The requests at the front of the queue that are attempted together.
#[derive(Clone, Copy, Debug)]
struct Batch {
    requests: usize,
    /// Whether an earlier attempt may have taken effect.
    is_uncertain: bool,
}

/// The client ID and next sequence number for one caller's writes.
#[derive(Debug)]
struct Numbering {
    caller: Caller,
    client: u64,
    next: u64,
}

impl RequestQueue {
    pub(super) fn push(&mut self, request: Box<Request>) {
        self.requests.push_back(request);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(super) const fn deadline(&self) -> Option<Time> {
        if let State::Retrying { at, .. } = self.state { at } else { None }
    }

    pub(super) fn oldest_mut(&mut self) -> Option<&mut Request> {
        self.requests.front_mut().map(|it| &mut **it)
    }

    /// Returns the query of the oldest request, if that request is a read.
    pub(super) fn query(&self) -> Option<&Query> {
        match &self.requests.front()?.body {
            Body::Read(StateQuery::Service(query)) => Some(query),
            _ => None,
        }
    }

    /// Returns true if the oldest request closes the connection's session.
    pub(super) fn is_closing(&self) -> bool {
        let oldest = self.requests.front().map(|it| &it.body);
        matches!(oldest, Some(Body::Write(command)) if command.closes_session())
    }

    /// Ensures that later reads observe at least this position.
    pub(super) fn observe(&mut self, group: GroupId, index: Index) {
        Arc::make_mut(&mut self.seen).advance(group, index);
    }

    /// Starts and returns the next attempt, unless one is already running or none is due.
    pub(super) fn start(&mut self, now: Time, prng: &mut Prng) -> Option<Request> {
        let earlier = match self.state {
            State::Idle => None,
            State::Retrying { batch, at } if at.is_none_or(|at| at <= now) => Some(batch),
            State::Retrying { .. } | State::Running(_) => return None,
        };
        let mut request = (**self.requests.front()?).clone();
        let Request { body: Body::Write(command), caller, sequence, .. } = &mut request else {
            self.state = State::Running(Batch { requests: 1, is_uncertain: false });
            return Some(Request { session: Some(Arc::clone(&self.seen)), ..request });
        };
        let most = earlier.map_or(if self.singly == 0 { usize::MAX } else { 1 }, |it| it.requests);
        let later = self.requests.iter().take(most).skip(1).map_while(|it| match &it.body {
            Body::Write(next) if it.caller == *caller => Some(next),
            _ => None,
        });
        let requests = 1 + command.append(later);
        let batch = earlier.unwrap_or(Batch { requests, is_uncertain: false });
        invariant!(
            I181,
            batch.requests == requests,
            "{batch:?} was retried with {requests} requests"
        );
        self.state = State::Running(batch);
        // Sequence numbers are scoped to a user.
        self.numbering.take_if(|it| it.caller != *caller);
        invariant!(I181, self.numbering.is_some() || !batch.is_uncertain);
        let first = || Numbering { caller: caller.clone(), client: prng.next(), next: 1 };
        let Numbering { client, next, .. } = self.numbering.get_or_insert_with(first);
        *sequence = mutant!(PipelinedWritesNotIdempotent, Some((*client, *next)), None);
        Some(request)
    }

    /// Ends the running attempt, and returns its batch.
    fn stop(&mut self) -> Batch {
        let State::Running(batch) = core::mem::take(&mut self.state) else {
            invariant!(I180, false, "received a response with no attempt running");
            return Batch { requests: 0, is_uncertain: false };
        };
        invariant!(I180, (1..=self.requests.len()).contains(&batch.requests), "{batch:?}");
        batch
    }

    /// Discards the response to the current read and retries it.
    pub(super) fn repeat(&mut self) {
        self.state = State::Retrying { batch: self.stop(), at: None };
    }

    /// Completes the current attempt, which produced the given number of responses. Returns false
    /// if there are fewer responses than requests. That means the batch exceeded the quota, and its
    /// requests are retried individually with new sequence numbers.
    pub(super) fn finish(&mut self, responses: usize) -> bool {
        let batch = self.stop();
        let is_write = self.query().is_none();
        if let Some(numbering) = self.numbering.as_mut().filter(|_| is_write) {
            numbering.next += 1;
        }
        let has_response = responses >= batch.requests;
        if has_response {
            self.pop(batch);
        } else {
            self.split(batch);
        }
        has_response
    }

    fn pop(&mut self, batch: Batch) {
        self.requests.drain(..batch.requests);
        self.singly = self.singly.saturating_sub(batch.requests);
    }

    fn split(&mut self, batch: Batch) {
        sometimes!(BatchSplit);
        self.singly = batch.requests;
    }

    /// Handles the failure of the current attempt. Returns true if `why` should be sent as the
    /// response to the oldest request, or false if the request will be retried. `is_local` is true
    /// if no other node can have retried the attempt.
    pub(super) fn fail(
        &mut self,
        now: Time,
        why: RequestError,
        is_local: bool,
    ) -> Result<bool, CloseReason> {
        let mut batch = self.stop();
        let is_write = self.query().is_none();
        let is_first = self.numbering.as_ref().is_some_and(|it| it.next == 1);
        match why {
            // Retrying the first write is unsafe. If the cluster has forgotten this client in the
            // meantime, it would treat the retry as a new write.
            RequestError::Unknown(_) if is_write && is_first => {
                return Err(CloseReason::OutcomeUnknown);
            }
            RequestError::Unknown(_) => batch.is_uncertain = is_write,
            RequestError::Unavailable(why) if why != Unavailable::NoSpace => {}
            RequestError::Bad(BadRequest::SequenceGap) if is_local && !batch.is_uncertain => {
                self.numbering = None;
                self.state = State::Retrying { batch, at: None };
                return Ok(false);
            }
            RequestError::Bad(BadRequest::SequenceGap | BadRequest::SequenceOld) => {
                return Err(CloseReason::OutcomeUnknown);
            }
            _ if batch.is_uncertain => return Err(CloseReason::OutcomeUnknown),
            _ if batch.requests > 1 => {
                self.split(batch);
                return Ok(false);
            }
            _ => {
                self.pop(batch);
                return Ok(true);
            }
        }
        self.state = State::Retrying { batch, at: Some(now + RETRY_PAUSE) };
        Ok(false)
    }
}
