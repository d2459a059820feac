//! Admission control: limits the number, size and duration of pending requests, and queues their
//! responses.
//!
//! Without a limit, a group that cannot commit would accumulate requests until the node ran out of
//! memory. A request that exceeds the limits is rejected before it has any effect.
//!
//! An admitted request counts against the limits until it finishes or reaches the node's request
//! timeout, even if its client has disconnected. The group may still be holding the request, so
//! releasing it early would let clients bypass the limits by giving up and retrying.
//!
//! ```text
//!   admit --> pending --complete or fail--> response queued
//!                |
//!                +--client disconnects or its deadline expires--> abandoned
//!                                                                     |
//!                                released <--finishes or times out----+
//! ```

use super::Request;
use super::deferred::Requester;
use super::response::{Response, Served};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use base::limits::{REQUEST_BYTES_IN_FLIGHT_MAX, REQUESTS_MAX};
use base::time::earliest;
use base::{GroupId, RequestId, Time};
use core::time::Duration;
use metadata::users::Caller;
use model::{RequestError, Unavailable, UnknownOutcome};

/// The maximum size of a request that may use the last of the memory for requests, in bytes.
pub(crate) const SMALL_BYTES_MAX: usize = 16 << 10;

/// A response that is ready to send.
#[derive(Clone, Debug)]
pub(crate) struct QueuedResponse {
    pub(crate) id: RequestId,
    pub(crate) served: Option<Served>,
    pub(crate) response: Response,
}

/// The table of pending requests, and the queue of responses that are ready to send.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    timeout: Duration,
    /// The pending requests. `bytes` is the sum of their sizes (I70).
    held: BTreeMap<RequestId, PendingRequest>,
    bytes: usize,
    /// The limit for `bytes`, which follows the node's memory account.
    pub(crate) bytes_max: usize,
    /// The total `growth` of the pending requests, per group. Groups with a total of zero are
    /// omitted.
    growth: BTreeMap<GroupId, u64>,
    /// The time at which each pending request reaches `timeout`, oldest first. Entries for finished
    /// requests are removed lazily from the front at the end of a turn.
    timeouts: VecDeque<(Time, RequestId)>,
    /// The pending requests whose own deadline is earlier than the node's timeout.
    deadlines: BTreeSet<(Time, RequestId)>,
    /// The responses produced in this step.
    responses: VecDeque<QueuedResponse>,
}

#[derive(Debug)]
struct PendingRequest {
    group: GroupId,
    bytes: usize,
    /// The number of bytes that the request may add to its group's state.
    growth: u64,
    /// Whether the client has stopped waiting. The group may still hold the request until it times
    /// out.
    abandoned: bool,
    /// If `requester.deadline` is set, it is the request's key in `deadlines`.
    requester: Requester,
    /// Stored only for requests to the metadata group, which rechecks the caller's permissions.
    caller: Option<Caller>,
}

impl Requests {
    /// Creates an empty table in which requests expire after `timeout`.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, bytes_max: REQUEST_BYTES_IN_FLIGHT_MAX, ..Self::default() }
    }

    pub(crate) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the time by which a long-running request should respond, so that the caller receives
    /// an explanation rather than a timeout.
    pub(crate) fn reply_by(&self, now: Time, request: &Request) -> Time {
        now + request.deadline.since(now).min(self.timeout) * 4 / 5
    }

    /// Returns the caller of a pending request to the metadata group.
    pub(crate) fn caller(&self, id: RequestId) -> &Caller {
        self.held.get(&id).and_then(|held| held.caller.as_ref()).unwrap_or(&Caller::Anonymous)
    }

    /// Returns the auth revision of a pending request.
    pub(crate) fn auth_revision(&self, id: RequestId) -> u64 {
        self.requester(id).auth_revision
    }

    pub(crate) fn requester(&self, id: RequestId) -> Requester {
        self.held.get(&id).map(|held| held.requester).unwrap_or_default()
    }

    /// Admits a request that occupies `bytes` of memory while it waits for `group`. Fails if a
    /// limit is reached or the deadline has already passed.
    pub(crate) fn admit(
        &mut self,
        now: Time,
        id: RequestId,
        request: &Request,
        group: GroupId,
        bytes: usize,
    ) -> Result<(), RequestError> {
        // Large requests leave some memory, so that a bulk writer cannot lock out other clients.
        let reserve = if bytes > SMALL_BYTES_MAX { self.bytes_max / 8 } else { 0 };
        if self.held.len() >= REQUESTS_MAX || self.bytes + bytes + reserve > self.bytes_max {
            return Err(Unavailable::TooManyRequests.into());
        }
        if request.deadline <= now {
            return Err(UnknownOutcome::TimedOut.into());
        }
        self.bytes += bytes;
        let deadline = Some(request.deadline).filter(|it| *it < now + self.timeout);
        let requester = Requester { deadline, ..Requester::of(request) };
        let caller = (group == GroupId::METADATA).then(|| request.caller.clone());
        self.held.insert(
            id,
            PendingRequest { group, bytes, growth: 0, abandoned: false, requester, caller },
        );
        self.timeouts.push_back((now + self.timeout, id));
        self.deadlines.extend(deadline.map(|it| (it, id)));
        Ok(())
    }

    /// Reserves the number of bytes that a pending write may add to its group's state.
    pub(crate) fn reserve(&mut self, id: RequestId, growth: u64) {
        if let Some(held) = self.held.get_mut(&id).filter(|_| growth > 0) {
            held.growth += growth;
            *self.growth.entry(held.group).or_default() += growth;
        }
    }

    /// Returns the number of bytes that a group's pending writes may add to its state.
    pub(crate) fn growth(&self, group: GroupId) -> u64 {
        self.growth.get(&group).copied().unwrap_or(0)
    }

    /// Returns the number of bytes reserved for one pending write.
    pub(crate) fn growth_of(&self, id: RequestId) -> u64 {
        self.held.get(&id).map_or(0, |held| held.growth)
    }

    /// Finishes a pending request, and queues the response if the client is still waiting.
    pub(crate) fn complete(&mut self, id: RequestId, served: Option<Served>, response: Response) {
        if self.finish(id) {
            self.respond(id, served, response);
        }
    }

    /// Finishes a pending request with an error.
    pub(crate) fn fail(&mut self, id: RequestId, why: impl Into<RequestError>) {
        self.complete(id, None, Response::Error(why.into()));
    }

    /// Queues the response to a request that is not pending.
    pub(crate) fn respond(&mut self, id: RequestId, served: Option<Served>, response: Response) {
        let served = served.filter(|_| !matches!(response, Response::Error(_)));
        self.responses.push_back(QueuedResponse { id, served, response });
    }

    /// Queues an error response to a request that is not pending.
    pub(crate) fn reject(&mut self, id: RequestId, why: impl Into<RequestError>) {
        self.respond(id, None, Response::Error(why.into()));
    }

    /// Fails any deferred reads in the response queue. Called when the lane stops, because they
    /// would never finish.
    pub(crate) fn fail_deferred(&mut self, why: RequestError) {
        for queued in &mut self.responses {
            if matches!(queued.response, Response::Deferred(_)) {
                queued.served = None;
                queued.response = Response::Error(why);
            }
        }
    }

    /// Removes and returns the oldest queued response.
    pub(crate) fn next_response(&mut self) -> Option<QueuedResponse> {
        self.responses.pop_front()
    }

    /// Drops the timeouts of finished requests from the front of the queue. Called at the end of a
    /// turn.
    pub(crate) fn forget_finished(&mut self) {
        while self.timeouts.front().is_some_and(|(_, id)| !self.held.contains_key(id)) {
            self.timeouts.pop_front();
        }
    }

    /// Returns true if the request is pending and its client is still waiting.
    pub(crate) fn has(&self, id: RequestId) -> bool {
        self.held.get(&id).is_some_and(|held| !held.abandoned)
    }

    /// Suppresses the response because the client has stopped waiting. The request counts against
    /// the limits until it finishes or times out.
    pub(crate) fn abandon(&mut self, id: RequestId) {
        if let Some(held) = self.held.get_mut(&id) {
            held.abandoned = true;
        }
    }

    /// Removes a request, and returns true if its client is still waiting.
    pub(crate) fn finish(&mut self, id: RequestId) -> bool {
        let Some(held) = self.held.remove(&id) else { return false };
        self.bytes -= held.bytes;
        if let Some(growth) = self.growth.get_mut(&held.group) {
            *growth -= held.growth;
            if *growth == 0 {
                self.growth.remove(&held.group);
            }
        }
        if let Some(deadline) = held.requester.deadline {
            self.deadlines.remove(&(deadline, id));
        }
        base::invariant!(I70, !self.held.is_empty() || self.bytes == 0);
        !held.abandoned
    }

    /// Returns the pending requests for one group.
    pub(crate) fn of(&self, group: GroupId) -> Vec<RequestId> {
        let of_it = self.held.iter().filter(|(_, held)| held.group == group);
        of_it.map(|(id, _)| *id).collect()
    }

    /// Returns the requests that have reached the node's timeout. They remain pending until the
    /// caller finishes them.
    ///
    /// A request that has reached its own, earlier deadline is sent a timeout error and marked as
    /// abandoned. Its entry may still be on its way to the log, so it continues to count against
    /// the limits.
    pub(crate) fn expired(&mut self, now: Time) -> Vec<(GroupId, RequestId)> {
        while let Some((deadline, id)) =
            self.deadlines.first().copied().filter(|(at, _)| *at <= now)
        {
            self.deadlines.remove(&(deadline, id));
            if self.has(id) {
                self.abandon(id);
                self.reject(id, UnknownOutcome::TimedOut);
            }
        }
        let mut expired = Vec::new();
        while let Some((deadline, id)) = self.timeouts.front().copied() {
            if let Some(held) = self.held.get(&id) {
                if deadline > now {
                    break;
                }
                expired.push((held.group, id));
            }
            self.timeouts.pop_front();
        }
        expired
    }

    /// Restarts the timeout of a request that was returned by [`Requests::expired`].
    pub(crate) fn extend(&mut self, now: Time, id: RequestId) {
        self.timeouts.push_back((now + self.timeout, id));
    }

    /// Returns the number of pending requests and their total size in bytes.
    pub(crate) fn pending(&self) -> (usize, usize) {
        (self.held.len(), self.bytes)
    }

    /// Returns the time at which the next request times out.
    pub(crate) fn deadline(&self) -> Option<Time> {
        earliest(self.timeouts.front().map(|it| it.0), self.deadlines.first().map(|it| it.0))
    }

    /// Removes all requests when the lane stops, and returns those whose clients are still waiting.
    pub(crate) fn drain(&mut self) -> Vec<RequestId> {
        self.bytes = 0;
        self.growth.clear();
        self.timeouts.clear();
        self.deadlines.clear();
        let held = core::mem::take(&mut self.held).into_iter();
        held.filter(|(_, held)| !held.abandoned).map(|(id, _)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    static REQUEST: Request = Request::of_node(GroupId(1), super::super::Body::Status);

    #[test]
    fn requests_over_the_byte_limit_are_rejected_until_one_finishes() {
        let mut requests = Requests::new(SECOND);
        let half = REQUEST_BYTES_IN_FLIGHT_MAX / 2 + 1;
        let mut admit =
            |id, bytes| requests.admit(Time::ZERO, RequestId(id), &REQUEST, GroupId(1), bytes);
        assert_eq!(admit(1, half), Ok(()));
        assert_eq!(admit(2, half), Err(RequestError::Unavailable(Unavailable::TooManyRequests)));
        assert!(requests.finish(RequestId(1)));
        assert!(!requests.finish(RequestId(1)));
        assert_eq!(requests.admit(Time::ZERO, RequestId(3), &REQUEST, GroupId(1), half), Ok(()));
    }

    #[test]
    fn only_unfinished_requests_expire() {
        let mut requests = Requests::new(SECOND);
        for id in 1..=3 {
            requests.admit(Time(id), RequestId(id), &REQUEST, GroupId(1), 10).unwrap();
        }
        requests.finish(RequestId(2));
        assert_eq!(requests.deadline(), Some(Time(1) + SECOND));
        let expired = requests.expired(Time(3) + SECOND);
        assert_eq!(expired, [(GroupId(1), RequestId(1)), (GroupId(1), RequestId(3))]);
        assert_eq!(requests.deadline(), None);
    }

    #[test]
    fn an_abandoned_request_counts_toward_the_limits_until_it_expires() {
        let mut requests = Requests::new(SECOND);
        requests.admit(Time(1), RequestId(1), &REQUEST, GroupId(1), 10).unwrap();
        requests.abandon(RequestId(1));
        assert_eq!((requests.has(RequestId(1)), requests.pending()), (false, (1, 10)));
        assert_eq!(requests.expired(Time(1) + SECOND), [(GroupId(1), RequestId(1))]);
        requests.complete(RequestId(1), None, Response::Done);
        assert!(requests.next_response().is_none());
        assert_eq!(requests.pending(), (0, 0));
    }
}
