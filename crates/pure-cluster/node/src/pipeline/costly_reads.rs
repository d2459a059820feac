//! Queues the reads that are too costly for the event loop, and gives each a snapshot for its job
//! (docs/decisions/0099-costly-reads.md).
//!
//! A snapshot keeps all that later entries replace. So a read gets one only when a job is free, and waits as an admitted
//! request without any state. The callers take turns.

use crate::event::{Action, RequestError, Response};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::job::JobKind;
use crate::request::admission::{QueuedResponse, Requests};
use crate::request::{Body, Request, StateQuery};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use base::id::source_of;
use base::limits::{READ_SNAPSHOTS_MAX, REQUESTS_MAX};
use base::{GroupId, Time, sometimes};
use model::{Unavailable, UnknownOutcome};

/// The clients of one keyspace with one [`source_of`]. Other nodes have no address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Share {
    first_group: GroupId,
    source: Option<u64>,
}

/// The costly reads of a lane.
#[derive(Default, Debug)]
pub(crate) struct CostlyReads {
    /// None of these is empty.
    queues: BTreeMap<Share, VecDeque<QueuedResponse>>,
    /// The keys of `queues`, in the order of their turns.
    turns: VecDeque<Share>,
    waiting: usize,
    running: usize,
}

impl CostlyReads {
    /// How many wait or run.
    pub(crate) const fn count(&self) -> usize {
        self.waiting + self.running
    }

    /// Takes over a deferred read, and returns any other response. A caller gets no more places than remain free.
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
        let bytes = size_of::<StateQuery>();
        if own + self.waiting >= REQUESTS_MAX {
            host.requests.reject(queued.id, Unavailable::TooManyRequests);
        } else if let Err(why) = host.requests.admit(now, queued.id, &request, group, bytes) {
            host.requests.reject(queued.id, why);
        } else {
            self.turns.extend((own == 0).then_some(share));
            self.queues.entry(share).or_default().push_back(queued);
            self.waiting += 1;
        }
        None
    }

    /// The next read for a job, with its snapshot. Its result must be passed to [`CostlyReads::on_done`].
    pub(crate) fn start(&mut self, host: &mut ReplicaHost) -> Option<QueuedResponse> {
        while self.running < READ_SNAPSHOTS_MAX {
            let share = self.turns.pop_front()?;
            let queue = self.queues.get_mut(&share)?;
            let mut queued = queue.pop_front()?;
            self.waiting -= 1;
            if queue.is_empty() {
                self.queues.remove(&share);
            } else {
                self.turns.push_back(share);
            }
            if !host.requests.has(queued.id) {
                host.requests.finish(queued.id);
            } else if let Err(why) = take_snapshot(&host.groups, &mut queued) {
                host.requests.fail(queued.id, why);
            } else {
                self.running += 1;
                return Some(queued);
            }
        }
        None
    }

    /// Responds with the result of a job.
    pub(crate) fn on_done(
        &mut self,
        requests: &mut Requests,
        done: QueuedResponse,
        out: &mut Vec<Action>,
    ) {
        self.running -= 1;
        if requests.finish(done.id) {
            requests.respond(done.id, done.served, done.response);
        } else {
            discard(done.response, out);
        }
    }
}

/// Gives a read the replica's present state, unless it has one. Rights may have been revoked while it waited.
fn take_snapshot(groups: &Groups, queued: &mut QueuedResponse) -> Result<(), RequestError> {
    if let (Response::Deferred(read), Some(served)) = (&mut queued.response, &mut queued.served)
        && read.state.is_none()
    {
        // All requests to a removed replica get this error, and the APIs repeat a read after it.
        let lost = UnknownOutcome::LeaderChanged;
        let replica = groups.get(served.group).ok_or(lost)?;
        let state = replica.state.service().filter(|it| it.applied() >= served.index);
        let state = state.ok_or(lost)?;
        if read.requester.auth_revision < replica.state.fence() {
            return Err(Unavailable::RightsChanged.into());
        }
        if state.applied() > served.index {
            sometimes!(CostlyReadWaited);
        }
        served.index = state.applied();
        read.state = Some(state.clone_for_reads());
    }
    Ok(())
}

/// Drops a response that nobody wants. A job frees a large one, which costs nearly as much as building it.
pub(crate) fn discard(response: Response, out: &mut Vec<Action>) {
    const SMALL_BYTES_MAX: usize = 16 << 10;
    if matches!(response, Response::Deferred(_)) || response.service_bytes() > SMALL_BYTES_MAX {
        out.push(Action::job(JobKind::DropResponse(response.into())));
    }
}
