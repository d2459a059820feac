//! Runs the requests of one connection one after the other. Consecutive writes share a log entry.
//!
//! Only one entry is in flight, so no change of leader can reorder them. It is numbered, so it can be proposed again when
//! its outcome is unknown.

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

/// The pause before a request is tried again.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The requests of a connection that have no response yet.
#[derive(Default, Debug)]
pub(super) struct RequestQueue {
    requests: VecDeque<Box<Request>>,
    state: State,
    /// This many requests run without batching, because their batch was refused.
    singly: usize,
    numbering: Option<Numbering>,
    /// No read shows an older state than this.
    seen: Arc<Positions>,
}

/// What has become of the oldest requests.
#[derive(Clone, Copy, Default, Debug)]
enum State {
    /// They have had no effect, and the next attempt may take any number of them.
    #[default]
    Idle,
    /// An attempt waits for its response (I180).
    Running(Batch),
    /// The next attempt takes the same requests (I181). It is due at this time, or at once.
    Retrying { batch: Batch, at: Option<Time> },
}

/// The oldest requests, which are tried together.
#[derive(Clone, Copy, Debug)]
struct Batch {
    requests: usize,
    /// An earlier attempt may have taken effect.
    is_uncertain: bool,
}

/// How the writes of one caller are numbered.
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

    /// The oldest request, if it is a read.
    pub(super) fn query(&self) -> Option<&Query> {
        match &self.requests.front()?.body {
            Body::Read(StateQuery::Service(query)) => Some(query),
            _ => None,
        }
    }

    /// Makes later reads wait for this position.
    pub(super) fn observe(&mut self, group: GroupId, index: Index) {
        Arc::make_mut(&mut self.seen).advance(group, index);
    }

    /// The next attempt, unless one is running or none is due.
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
        invariant!(I181, batch.requests == requests, "{batch:?} is repeated with {requests}");
        self.state = State::Running(batch);
        // Each user has its own numbers.
        self.numbering.take_if(|it| it.caller != *caller);
        invariant!(I181, self.numbering.is_some() || !batch.is_uncertain);
        let first = || Numbering { caller: caller.clone(), client: prng.next(), next: 1 };
        let Numbering { client, next, .. } = self.numbering.get_or_insert_with(first);
        *sequence = mutant!(PipelinedWritesNotNumbered, Some((*client, *next)), None);
        Some(request)
    }

    /// Ends the running attempt, and returns its batch.
    fn stop(&mut self) -> Batch {
        let State::Running(batch) = core::mem::take(&mut self.state) else {
            invariant!(I180, false, "a response has no running attempt");
            return Batch { requests: 0, is_uncertain: false };
        };
        invariant!(I180, (1..=self.requests.len()).contains(&batch.requests), "{batch:?}");
        batch
    }

    /// Discards the response of the running read, so that it starts again.
    pub(super) fn repeat(&mut self) {
        self.state = State::Retrying { batch: self.stop(), at: None };
    }

    /// Removes the requests of the running attempt, which has so many responses. Returns false if it has fewer responses
    /// than requests: the batch did not fit in the quota, and its requests run again one by one, under new numbers.
    pub(super) fn finish(&mut self, responses: usize) -> bool {
        let batch = self.stop();
        let is_write = self.query().is_none();
        if let Some(numbering) = self.numbering.as_mut().filter(|_| is_write) {
            numbering.next += 1;
        }
        let is_answered = responses >= batch.requests;
        if is_answered {
            self.pop(batch);
        } else {
            self.split(batch);
        }
        is_answered
    }

    fn pop(&mut self, batch: Batch) {
        self.requests.drain(..batch.requests);
        self.singly = self.singly.saturating_sub(batch.requests);
    }

    fn split(&mut self, batch: Batch) {
        sometimes!(BatchSplit);
        self.singly = batch.requests;
    }

    /// Handles the failure of the running attempt. Returns whether `why` is the response to the oldest request;
    /// otherwise that is tried again. `is_local`: no other node can have repeated the attempt.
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
            // If the cluster has forgotten the client meanwhile, it would take a first write for a new one.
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
