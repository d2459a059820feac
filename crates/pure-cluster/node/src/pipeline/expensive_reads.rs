//! Queues reads that are too expensive for the event loop, and runs them on snapshots in background
//! jobs (docs/design/resources.md).
//!
//! A snapshot keeps alive all the data that later writes overwrite. To limit this memory, a read
//! takes its snapshot only when a job slot is available. Until then it waits as an admitted request
//! that holds no state. Callers are served in round-robin order, so one client cannot starve the
//! others.

use crate::event::{Action, RequestError, Response};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::job::JobKind;
use crate::request::admission::{QueuedResponse, Requests};
use crate::request::{Body, Request, cost};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use base::id::source_of;
use base::limits::{READ_SNAPSHOTS_MAX, REQUESTS_MAX};
use base::{GroupId, RequestId, Time, sometimes};
use model::{Unavailable, UnknownOutcome};

/// The unit of fair queueing: a keyspace and a client address, as identified by [`source_of`].
/// Requests from other nodes have no address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Share {
    first_group: GroupId,
    source: Option<u64>,
}

/// The queued and running expensive reads of a lane.
#[derive(Default, Debug)]
pub(crate) struct ExpensiveReads {
    /// The queued reads for each share. Empty queues are removed.
    queues: BTreeMap<Share, VecDeque<QueuedResponse>>,
    /// The keys of `queues`, in round-robin order (I295).
    turns: VecDeque<Share>,
    /// The queued and running reads.
    ids: BTreeSet<RequestId>,
    waiting: usize,
    running: usize,
}

impl ExpensiveReads {
    /// Returns the number of queued and running reads.
    pub(crate) const fn count(&self) -> usize {
        self.waiting + self.running
    }

    /// Queues a deferred read, or returns the response unchanged if it is not one. A caller is
    /// rejected once it occupies as many queue slots as remain free.
    #[inline]
    pub(crate) fn admit(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        queued: QueuedResponse,
    ) -> Option<QueuedResponse> {
        let (Response::Deferred(read), Some(served)) = (&queued.response, &queued.served) else {
            return Some(queued);
        };
        let group = served.group;
        let source = read.requester.from.map(source_of);
        let share = Share { first_group: host.budget.first_group(group), source };
        let own = self.queues.get(&share).map_or(0, VecDeque::len);
        let mut request = Request::of_node(group, Body::Status);
        request.deadline = read.requester.deadline.unwrap_or(request.deadline);
        let bytes = cost::QUERY;
        if own + self.waiting >= REQUESTS_MAX {
            host.requests.reject(queued.id, Unavailable::TooManyRequests);
        } else if let Err(why) = host.requests.admit(now, queued.id, &request, group, bytes) {
            host.requests.reject(queued.id, why);
        } else {
            self.ids.insert(queued.id);
            self.turns.extend((own == 0).then_some(share));
            self.queues.entry(share).or_default().push_back(queued);
            self.waiting += 1;
        }
        None
    }

    /// Returns the next read to run, with its snapshot attached. The job's result must be passed to
    /// [`ExpensiveReads::on_done`].
    pub(crate) fn start(&mut self, host: &mut ReplicaHost) -> Option<QueuedResponse> {
        while self.running < READ_SNAPSHOTS_MAX {
            base::invariant!(I295, self.turns.len() == self.queues.len());
            let share = self.turns.pop_front()?;
            let queue = self.queues.get_mut(&share)?;
            let mut queued = queue.pop_front()?;
            self.waiting -= 1;
            if queue.is_empty() {
                self.queues.remove(&share);
            } else {
                self.turns.push_back(share);
            }
            self.ids.remove(&queued.id);
            if !host.requests.has(queued.id) {
                host.requests.finish(queued.id);
            } else if let Err(why) = take_snapshot(&host.groups, &mut queued) {
                host.requests.fail(queued.id, why);
            } else {
                self.ids.insert(queued.id);
                self.running += 1;
                return Some(queued);
            }
        }
        None
    }

    /// Rejects the reads that have reached the request timeout. They had already met their
    /// consistency level, so the node's load is the only reason why they are late.
    pub(crate) fn expire(&self, requests: &mut Requests, expired: &BTreeSet<RequestId>) {
        for id in expired.intersection(&self.ids) {
            requests.fail(*id, Unavailable::TooManyRequests);
        }
    }

    /// Sends the result of a finished job to its caller.
    pub(crate) fn on_done(
        &mut self,
        requests: &mut Requests,
        done: QueuedResponse,
        out: &mut Vec<Action>,
    ) {
        self.running -= 1;
        self.ids.remove(&done.id);
        if requests.finish(done.id) {
            requests.respond(done.id, done.served, done.response);
        } else {
            discard(done.response, out);
        }
    }
}

/// Attaches a snapshot of the replica's current state to a read that has none yet. Also rechecks
/// the fence, because permissions may have been revoked while the read was queued.
fn take_snapshot(groups: &Groups, queued: &mut QueuedResponse) -> Result<(), RequestError> {
    if let (Response::Deferred(read), Some(served)) = (&mut queued.response, &mut queued.served)
        && read.state.is_none()
    {
        // This is the error for all requests to a removed replica. The API layers retry reads that
        // fail with it.
        let lost = UnknownOutcome::LeaderChanged;
        let replica = groups.get(served.group).ok_or(lost)?;
        let state = replica.state.service().filter(|it| it.applied() >= served.index);
        let state = state.ok_or(lost)?;
        if read.requester.auth_revision < replica.state.fence() {
            return Err(Unavailable::RightsChanged.into());
        }
        if state.applied() > served.index {
            sometimes!(ExpensiveReadWaited);
        }
        served.index = state.applied();
        read.state = Some(state.clone_for_reads());
    }
    Ok(())
}

/// Drops a response that is no longer needed. Large responses are freed in a background job,
/// because that is nearly as expensive as building them.
pub(crate) fn discard(response: Response, out: &mut Vec<Action>) {
    const SMALL_BYTES_MAX: usize = 16 << 10;
    if matches!(response, Response::Deferred(_)) || response.service_bytes() > SMALL_BYTES_MAX {
        out.push(Action::job(JobKind::DropResponse(response.into())));
    }
}
