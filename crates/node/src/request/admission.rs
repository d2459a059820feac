//! Admission control: limits the number, size and duration of pending requests, and queues their responses.

use crate::request::response::{RequestError, Response};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use base::limits::{REQUEST_BYTES_IN_FLIGHT_MAX, REQUESTS_MAX};
use base::{GroupId, RequestId, Time};
use core::time::Duration;
use metadata::users::Caller;

/// A response that is ready to send.
#[derive(Debug)]
pub(crate) struct QueuedResponse {
    pub(crate) id: RequestId,
    /// The term that clients see.
    pub(crate) term: u64,
    pub(crate) answer: Response,
}

/// The requests that have no answer yet.
#[derive(Debug)]
pub(crate) struct Requests {
    timeout: Duration,
    /// I70: `bytes` is the sum over `held`.
    held: BTreeMap<RequestId, PendingRequest>,
    bytes: usize,
    /// Contains every pending request. Answered ones stay until they are at the front at the end of a turn.
    deadlines: VecDeque<(Time, RequestId)>,
    /// The responses produced in this step.
    answers: VecDeque<QueuedResponse>,
    /// The auth revision and the caller of the request that is being admitted.
    auth_revision: u64,
    caller: Caller,
}

#[derive(Debug)]
struct PendingRequest {
    group: GroupId,
    bytes: usize,
    /// Its client is gone. The group may hold it until it times out.
    abandoned: bool,
    /// The auth revision at which it was authorized.
    auth_revision: u64,
    /// Kept only for the metadata group, which checks its rights again.
    caller: Option<Caller>,
}

impl Requests {
    /// No requests yet; each may take `timeout`.
    pub(crate) fn new(timeout: Duration) -> Self {
        let (held, deadlines, answers) = Default::default();
        Self {
            timeout,
            held,
            bytes: 0,
            deadlines,
            answers,
            auth_revision: 0,
            caller: Caller::Anonymous,
        }
    }

    pub(crate) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Sets the auth revision and the caller for the requests admitted next.
    pub(crate) fn set_authorized(&mut self, revision: u64, caller: &Caller) {
        self.auth_revision = revision;
        self.caller.clone_from(caller);
    }

    /// The caller of a pending request to the metadata group.
    pub(crate) fn caller(&self, id: RequestId) -> &Caller {
        self.held.get(&id).and_then(|held| held.caller.as_ref()).unwrap_or(&Caller::Anonymous)
    }

    /// The caller of the request that is being admitted.
    pub(crate) const fn current_caller(&self) -> &Caller {
        &self.caller
    }

    /// The auth revision of the request that is being admitted.
    pub(crate) const fn current_auth_revision(&self) -> u64 {
        self.auth_revision
    }

    /// The auth revision of a pending request.
    pub(crate) fn auth_revision(&self, id: RequestId) -> u64 {
        self.held.get(&id).map_or(0, |held| held.auth_revision)
    }

    /// Admits a request, unless a limit is reached.
    pub(crate) fn admit(
        &mut self,
        now: Time,
        id: RequestId,
        group: GroupId,
        bytes: usize,
    ) -> Result<(), RequestError> {
        if self.held.len() >= REQUESTS_MAX || self.bytes + bytes > REQUEST_BYTES_IN_FLIGHT_MAX {
            return Err(RequestError::TooManyRequests);
        }
        self.bytes += bytes;
        let auth_revision = self.auth_revision;
        let caller = (group == GroupId::METADATA).then(|| self.caller.clone());
        self.held
            .insert(id, PendingRequest { group, bytes, abandoned: false, auth_revision, caller });
        self.deadlines.push_back((now + self.timeout, id));
        Ok(())
    }

    /// Finishes a pending request, and responds if its client still waits.
    pub(crate) fn answer(&mut self, id: RequestId, term: u64, answer: Response) {
        if self.finish(id) {
            self.answer_at_once(id, term, answer);
        }
    }

    /// Responds to a request that was not admitted.
    pub(crate) fn answer_at_once(&mut self, id: RequestId, term: u64, answer: Response) {
        self.answers.push_back(QueuedResponse { id, term, answer });
    }

    /// Rejects a request that was not admitted.
    pub(crate) fn refuse(&mut self, id: RequestId, why: RequestError) {
        self.answer_at_once(id, 1, Response::Error(why));
    }

    /// Takes the oldest queued response.
    pub(crate) fn next_answer(&mut self) -> Option<QueuedResponse> {
        self.answers.pop_front()
    }

    /// Drops the leading deadlines of answered requests, at the end of a turn.
    pub(crate) fn forget_answered(&mut self) {
        while self.deadlines.front().is_some_and(|(_, id)| !self.held.contains_key(id)) {
            self.deadlines.pop_front();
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
        base::invariant!(I70, !self.held.is_empty() || self.bytes == 0);
        !held.abandoned
    }

    /// The pending requests of one group.
    pub(crate) fn of(&self, group: GroupId) -> Vec<RequestId> {
        let of_it = self.held.iter().filter(|(_, held)| held.group == group);
        of_it.map(|(id, _)| *id).collect()
    }

    /// The requests that have timed out. They stay pending.
    pub(crate) fn expired(&mut self, now: Time) -> Vec<(GroupId, RequestId)> {
        let mut expired = Vec::new();
        while let Some((deadline, id)) = self.deadlines.front().copied() {
            if let Some(held) = self.held.get(&id) {
                if deadline > now {
                    break;
                }
                expired.push((held.group, id));
            }
            self.deadlines.pop_front();
        }
        expired
    }

    /// The number and total size of pending requests.
    pub(crate) fn pending(&self) -> (usize, usize) {
        (self.held.len(), self.bytes)
    }

    /// When the next request times out.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.deadlines.front().map(|(deadline, _)| *deadline)
    }

    /// Removes all requests when the lane stops. Returns those whose clients still wait.
    pub(crate) fn drain(&mut self) -> Vec<RequestId> {
        self.bytes = 0;
        self.deadlines.clear();
        let held = core::mem::take(&mut self.held).into_iter();
        held.filter(|(_, held)| !held.abandoned).map(|(id, _)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn too_much_is_refused_and_room_comes_back() {
        let mut requests = Requests::new(SECOND);
        let half = REQUEST_BYTES_IN_FLIGHT_MAX / 2 + 1;
        let mut admit = |id, bytes| requests.admit(Time::ZERO, RequestId(id), GroupId(1), bytes);
        assert_eq!(admit(1, half), Ok(()));
        assert_eq!(admit(2, half), Err(RequestError::TooManyRequests));
        assert!(requests.finish(RequestId(1)));
        assert!(!requests.finish(RequestId(1)));
        assert_eq!(requests.admit(Time::ZERO, RequestId(3), GroupId(1), half), Ok(()));
    }

    #[test]
    fn only_what_is_unanswered_expires() {
        let mut requests = Requests::new(SECOND);
        for id in 1..=3 {
            requests.admit(Time(id), RequestId(id), GroupId(1), 10).unwrap();
        }
        requests.finish(RequestId(2));
        assert_eq!(requests.deadline(), Some(Time(1) + SECOND));
        let expired = requests.expired(Time(3) + SECOND);
        assert_eq!(expired, [(GroupId(1), RequestId(1)), (GroupId(1), RequestId(3))]);
        assert_eq!(requests.deadline(), None);
    }

    #[test]
    fn what_a_client_abandons_takes_room_until_its_time_is_over() {
        let mut requests = Requests::new(SECOND);
        requests.admit(Time(1), RequestId(1), GroupId(1), 10).unwrap();
        requests.abandon(RequestId(1));
        assert_eq!((requests.has(RequestId(1)), requests.pending()), (false, (1, 10)));
        assert_eq!(requests.expired(Time(1) + SECOND), [(GroupId(1), RequestId(1))]);
        requests.answer(RequestId(1), 1, Response::Done);
        assert!(requests.next_answer().is_none());
        assert_eq!(requests.pending(), (0, 0));
    }
}
