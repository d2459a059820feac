//! Runs the requests of one connection one after the other. Consecutive writes share a log entry.
//!
//! Only one entry is in flight, so no change of leader can reorder them. It is numbered, so it can be proposed again when
//! its outcome is unknown.

use crate::event::CloseReason;
use crate::request::{Body, Request, StateQuery};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use base::consistency::Positions;
use base::prng::Prng;
use base::{GroupId, Index, Time, mutant};
use core::time::Duration;
use metadata::users::Caller;
use model::{BadRequest, RequestError, Unavailable};
use service::Query;

/// The pause before a request is tried again.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The requests of a connection that have no response yet.
#[derive(Default, Debug)]
pub(super) struct RequestQueue {
    requests: VecDeque<Box<Request>>,
    /// How many of them the running or next attempt covers; 0 until that is decided.
    batch: usize,
    is_running: bool,
    /// An earlier attempt may have taken effect.
    is_uncertain: bool,
    /// This many requests run without batching, because their batch was refused.
    singly: usize,
    retry_at: Option<Time>,
    /// The caller, the client id and the number of the next write.
    number: Option<(Caller, u64, u64)>,
    /// No read shows an older state than this.
    seen: Arc<Positions>,
}

impl RequestQueue {
    pub(super) fn push(&mut self, request: Box<Request>) {
        self.requests.push_back(request);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(super) const fn deadline(&self) -> Option<Time> {
        self.retry_at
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
        if self.is_running || self.retry_at.is_some_and(|at| now < at) {
            return None;
        }
        let mut request = (**self.requests.front()?).clone();
        (self.is_running, self.retry_at) = (true, None);
        let Request { body: Body::Write(command), caller, sequence, .. } = &mut request else {
            self.batch = 1;
            return Some(Request { session: Some(Arc::clone(&self.seen)), ..request });
        };
        let most = if self.batch == 0 && self.singly == 0 { usize::MAX } else { self.batch.max(1) };
        let later = self.requests.iter().take(most).skip(1).map_while(|it| match &it.body {
            Body::Write(next) if it.caller == *caller => Some(next),
            _ => None,
        });
        self.batch = 1 + command.append(later);
        // Each user has its own numbers.
        self.number.take_if(|(owner, ..)| *owner != *caller);
        let (_, client, number) =
            self.number.get_or_insert_with(|| (caller.clone(), prng.next(), 1));
        *sequence = mutant!(PipelinedWritesNotNumbered, Some((*client, *number)), None);
        Some(request)
    }

    /// Discards the response of the running read, so that it starts again.
    pub(super) const fn repeat(&mut self) {
        self.is_running = false;
    }

    /// Removes the requests of the running attempt, which has so many responses. Returns false if it has fewer responses
    /// than requests: the batch did not fit in the quota, and its requests run again one by one, under new numbers.
    pub(super) fn finish(&mut self, responses: usize) -> bool {
        if let (None, Some((.., number))) = (self.query().map(drop), &mut self.number) {
            *number += 1;
        }
        let is_answered = responses >= self.batch;
        if !is_answered {
            self.singly = core::mem::take(&mut self.batch);
        }
        self.pop();
        is_answered
    }

    fn pop(&mut self) {
        self.requests.drain(..self.batch.min(self.requests.len()));
        self.singly = self.singly.saturating_sub(self.batch);
        (self.batch, self.is_running, self.is_uncertain) = (0, false, false);
    }

    /// Handles the failure of the running attempt. Returns whether `why` is the response to the oldest request;
    /// otherwise that is tried again. `is_local`: no other node can have repeated the attempt.
    pub(super) fn fail(
        &mut self,
        now: Time,
        why: RequestError,
        is_local: bool,
    ) -> Result<bool, CloseReason> {
        self.is_running = false;
        let is_write = self.query().is_none();
        match why {
            // If the cluster has forgotten the client meanwhile, it would take a first write for a new one.
            RequestError::Unknown(_) if is_write && matches!(self.number, Some((.., 1))) => {
                return Err(CloseReason::OutcomeUnknown);
            }
            RequestError::Unknown(_) => self.is_uncertain = is_write,
            RequestError::Unavailable(why) if why != Unavailable::NoSpace => {}
            RequestError::Bad(BadRequest::SequenceGap) if is_local && !self.is_uncertain => {
                self.number = None;
                return Ok(false);
            }
            RequestError::Bad(BadRequest::SequenceGap | BadRequest::SequenceOld) => {
                return Err(CloseReason::OutcomeUnknown);
            }
            _ if self.is_uncertain => return Err(CloseReason::OutcomeUnknown),
            _ if self.batch > 1 => {
                (self.singly, self.batch) = (self.batch, 0);
                return Ok(false);
            }
            _ => {
                self.pop();
                return Ok(true);
            }
        }
        self.retry_at = Some(now + RETRY_PAUSE);
        Ok(false)
    }
}
