//! Admission control: limits the number, size and duration of pending requests, and queues their responses.
//!
//! Without a limit, a group that cannot commit would collect requests until the node runs out of memory. A request
//! beyond the limits is refused before it has any effect. An admitted one counts until it finishes or reaches the
//! node's timeout, even if its client has gone: the group may still hold it, and clients that give up and retry would
//! otherwise evade the limits.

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

/// A response that is ready to send.
#[derive(Clone, Debug)]
pub(crate) struct QueuedResponse {
    pub(crate) id: RequestId,
    pub(crate) served: Option<Served>,
    pub(crate) response: Response,
}

/// The requests that have no response yet.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    timeout: Duration,
    /// I70: `bytes` is the sum over `held`.
    held: BTreeMap<RequestId, PendingRequest>,
    bytes: usize,
    /// The sum of `growth` over `held`, for each group that has any.
    growth: BTreeMap<GroupId, u64>,
    /// When each pending request reaches `timeout`. Finished ones stay until they are at the front at the end of a turn.
    timeouts: VecDeque<(Time, RequestId)>,
    /// The pending requests whose own deadline comes before that.
    deadlines: BTreeSet<(Time, RequestId)>,
    /// The responses produced in this step.
    responses: VecDeque<QueuedResponse>,
}

#[derive(Debug)]
struct PendingRequest {
    group: GroupId,
    bytes: usize,
    /// What it may add to the state of its group.
    growth: u64,
    /// Its client is gone. The group may hold it until it times out.
    abandoned: bool,
    /// Its deadline is its entry in `deadlines`.
    requester: Requester,
    /// Kept only for the metadata group, which checks its rights again.
    caller: Option<Caller>,
}

impl Requests {
    /// No requests yet; each may take `timeout`.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, ..Self::default() }
    }

    pub(crate) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// When a new request that cannot finish must be told why, so that its caller gets that and not a timeout.
    pub(crate) fn reply_by(&self, now: Time, request: &Request) -> Time {
        now + request.deadline.since(now).min(self.timeout) * 4 / 5
    }

    /// The caller of a pending request to the metadata group.
    pub(crate) fn caller(&self, id: RequestId) -> &Caller {
        self.held.get(&id).and_then(|held| held.caller.as_ref()).unwrap_or(&Caller::Anonymous)
    }

    /// The auth revision of a pending request.
    pub(crate) fn auth_revision(&self, id: RequestId) -> u64 {
        self.requester(id).auth_revision
    }

    pub(crate) fn requester(&self, id: RequestId) -> Requester {
        self.held.get(&id).map(|held| held.requester).unwrap_or_default()
    }

    /// Admits a request that holds `bytes` while it waits for `group`, unless a limit is reached.
    pub(crate) fn admit(
        &mut self,
        now: Time,
        id: RequestId,
        request: &Request,
        group: GroupId,
        bytes: usize,
    ) -> Result<(), RequestError> {
        if self.held.len() >= REQUESTS_MAX || self.bytes + bytes > REQUEST_BYTES_IN_FLIGHT_MAX {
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

    /// Records what a pending write may add to the state of its group.
    pub(crate) fn reserve(&mut self, id: RequestId, growth: u64) {
        if let Some(held) = self.held.get_mut(&id).filter(|_| growth > 0) {
            held.growth += growth;
            *self.growth.entry(held.group).or_default() += growth;
        }
    }

    /// What the pending writes of a group may add to its state.
    pub(crate) fn growth(&self, group: GroupId) -> u64 {
        self.growth.get(&group).copied().unwrap_or(0)
    }

    /// What one pending write may add.
    pub(crate) fn growth_of(&self, id: RequestId) -> u64 {
        self.held.get(&id).map_or(0, |held| held.growth)
    }

    /// What the pending writes of all groups may add.
    pub(crate) fn all_growth(&self) -> u64 {
        self.growth.values().sum()
    }

    /// Finishes a pending request, and responds if its client still waits.
    pub(crate) fn complete(&mut self, id: RequestId, served: Option<Served>, response: Response) {
        if self.finish(id) {
            self.respond(id, served, response);
        }
    }

    /// Finishes a pending request with an error.
    pub(crate) fn fail(&mut self, id: RequestId, why: impl Into<RequestError>) {
        self.complete(id, None, Response::Error(why.into()));
    }

    /// Responds to a request that was not admitted.
    pub(crate) fn respond(&mut self, id: RequestId, served: Option<Served>, response: Response) {
        let served = served.filter(|_| !matches!(response, Response::Error(_)));
        self.responses.push_back(QueuedResponse { id, served, response });
    }

    /// Responds with an error to a request that was not admitted.
    pub(crate) fn reject(&mut self, id: RequestId, why: impl Into<RequestError>) {
        self.respond(id, None, Response::Error(why.into()));
    }

    /// Fails the deferred reads among the queued responses, which a lane that stops would never finish.
    pub(crate) fn fail_deferred(&mut self, why: RequestError) {
        for queued in &mut self.responses {
            if matches!(queued.response, Response::Deferred(_)) {
                queued.served = None;
                queued.response = Response::Error(why);
            }
        }
    }

    /// Takes the oldest queued response.
    pub(crate) fn next_response(&mut self) -> Option<QueuedResponse> {
        self.responses.pop_front()
    }

    /// Drops the leading timeouts of finished requests, at the end of a turn.
    pub(crate) fn forget_finished(&mut self) {
        while self.timeouts.front().is_some_and(|(_, id)| !self.held.contains_key(id)) {
            self.timeouts.pop_front();
        }
    }

    /// Whether a client still waits for this request.
    pub(crate) fn has(&self, id: RequestId) -> bool {
        self.held.get(&id).is_some_and(|held| !held.abandoned)
    }

    /// Suppresses the response because the client is gone. The request counts against the limits until it finishes or
    /// times out.
    pub(crate) fn abandon(&mut self, id: RequestId) {
        if let Some(held) = self.held.get_mut(&id) {
            held.abandoned = true;
        }
    }

    /// Removes a request and returns whether its client still waits.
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

    /// The pending requests of one group.
    pub(crate) fn of(&self, group: GroupId) -> Vec<RequestId> {
        let of_it = self.held.iter().filter(|(_, held)| held.group == group);
        of_it.map(|(id, _)| *id).collect()
    }

    /// The requests that have reached the node's timeout. They stay pending.
    ///
    /// A request that has reached its own, earlier deadline gets its response here and is abandoned. Its entry may still
    /// be on its way to the log, so it goes on counting against the limits.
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

    /// Starts the timeout of a request again that [`Requests::expired`] has returned.
    pub(crate) fn extend(&mut self, now: Time, id: RequestId) {
        self.timeouts.push_back((now + self.timeout, id));
    }

    /// The number and total size of pending requests.
    pub(crate) fn pending(&self) -> (usize, usize) {
        (self.held.len(), self.bytes)
    }

    /// When the next request times out.
    pub(crate) fn deadline(&self) -> Option<Time> {
        earliest(self.timeouts.front().map(|it| it.0), self.deadlines.first().map(|it| it.0))
    }

    /// Removes all requests when the lane stops. Returns those whose clients still wait.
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
