//! Holds back responses until their large values are in memory, and exchanges values with peers that cannot read them.

use crate::disk::values::{LoadFailure, LoadWaiter, PeerQuestion, ValueLoad};
use crate::event::{Action, Class, Note, Response, Served};
use crate::host::ReplicaHost;
use crate::peer::wire::PeerMessage;
use crate::request::admission::QueuedResponse;
use crate::request::deferred::DeferredRead;
use crate::request::poll::HistoryGap;
use crate::state::budget::WorkKind;
use crate::state::read::try_read;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::REQUESTS_MAX;
use base::{GroupId, NodeId, RequestId, Time};
use bytes::Bytes;
use model::contract::Change as _;
use model::value::{ValueHandle, ValueNeeds};
use model::{BadRequest, Metered, RequestError, Unavailable, UnknownOutcome};

/// After so many attempts, the log names a value that cannot be read.
const REPORTED_ATTEMPT: u32 = 3;
const REPORTED_PER_TURN_MAX: usize = 4;

/// The values that are read for peers at one time. A peer asks again.
const PEER_VALUES_MAX: usize = 256;

#[derive(Debug)]
struct HeldResponse {
    served: Option<Served>,
    response: Response,
    load: ValueLoad,
    deadline: Time,
}

/// A value that is being read for a peer.
#[derive(Debug)]
struct PeerValue {
    to: NodeId,
    group: GroupId,
    name: Bytes,
    value: ValueHandle,
    load: ValueLoad,
}

/// What waits for large values outside the replicas.
#[derive(Default, Debug)]
pub(crate) struct ValueWaits {
    responses: BTreeMap<RequestId, HeldResponse>,
    peers: Vec<PeerValue>,
}

impl ValueWaits {
    /// Returns the response if it is complete, and otherwise holds it.
    #[inline]
    pub(crate) fn complete(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        queued: QueuedResponse,
    ) -> Option<QueuedResponse> {
        if !matches!(
            queued.response,
            Response::Deferred(_) | Response::Changes(_) | Response::Values(_)
        ) {
            return Some(queued);
        }
        self.complete_by(host, now + host.requests.timeout(), queued)
    }

    fn complete_by(
        &mut self,
        host: &mut ReplicaHost,
        deadline: Time,
        queued: QueuedResponse,
    ) -> Option<QueuedResponse> {
        let QueuedResponse { id, served, mut response } = queued;
        let Some((needs, waiter)) = fill(host, id, served.as_ref(), &mut response) else {
            let served = served.filter(|_| !matches!(response, Response::Error(_)));
            return Some(QueuedResponse { id, served, response });
        };
        let refusal = if needs.missing_bytes() > host.values.loaded_bytes_max {
            Some(BadRequest::TooLarge.into())
        } else {
            (self.responses.len() >= REQUESTS_MAX).then(|| Unavailable::TooManyRequests.into())
        };
        if let Some(why) = refusal {
            return Some(QueuedResponse { id, served: None, response: Response::Error(why) });
        }
        base::sometimes!(ResponseAwaitedValues);
        let load = host.values.load(needs, waiter);
        self.responses.insert(id, HeldResponse { served, response, load, deadline });
        None
    }

    /// Queues the responses whose values have come, and sends those for peers.
    pub(crate) fn resume(&mut self, host: &mut ReplicaHost) {
        for id in core::mem::take(&mut host.values.completed) {
            let Some(HeldResponse { served, response, load: _held, deadline }) =
                self.responses.remove(&id)
            else {
                continue;
            };
            if let Some(it) =
                self.complete_by(host, deadline, QueuedResponse { id, served, response })
            {
                host.requests.respond(it.id, it.served, it.response);
            }
        }
        for PeerValue { to, group, name, value, .. } in
            self.peers.extract_if(.., |it| host.values.has_ended(&it.load)).collect::<Vec<_>>()
        {
            send_value(host, to, group, name, &value);
        }
    }

    /// Fails the responses that have waited too long. Runs once per heartbeat interval.
    pub(crate) fn tick(&mut self, host: &mut ReplicaHost, now: Time) {
        self.responses.retain(|id, it| {
            let is_poll = matches!(it.response, Response::Changes(_));
            let failure = host.values.failure(&it.load);
            if let Response::Changes(poll) = &mut it.response
                && let Ok((_, next)) = poll.changes
                && failure == Some(LoadFailure::Unreadable)
            {
                poll.changes = Err(HistoryGap::Unreadable { next });
                host.requests.respond(*id, it.served.take(), it.response.clone());
                return false;
            }
            let is_late = it.deadline.since(now) < host.requests.timeout() / 2;
            // A poll outlasts its deadline while the disk reads its values: a retry would start the same reads from the beginning.
            let is_advancing_poll =
                is_poll && host.values.has_begun(&it.load) && !host.stall.is_stalled();
            let why: RequestError = match failure {
                Some(LoadFailure::Unreadable) => Unavailable::ValueUnreadable.into(),
                // All pending requests of a removed replica get this error, which clients retry.
                Some(LoadFailure::Deleted) => UnknownOutcome::LeaderChanged.into(),
                None if is_late && host.values.waits_for_memory(&it.load) => {
                    Unavailable::TooManyRequests.into()
                }
                None if it.deadline <= now && !is_advancing_poll => UnknownOutcome::TimedOut.into(),
                None => return true,
            };
            host.requests.reject(*id, why);
            false
        });
        host.values.tick(now);
    }

    /// The client has gone.
    pub(crate) fn forget(&mut self, id: RequestId) {
        self.responses.remove(&id);
    }

    /// Drops all responses, and returns their requests.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        core::mem::take(&mut self.responses).into_keys()
    }

    /// A peer cannot read a value. Returns whether the local state still has it.
    pub(crate) fn on_request(
        &mut self,
        host: &mut ReplicaHost,
        to: NodeId,
        group: GroupId,
        name: Bytes,
    ) -> bool {
        let found = host.groups.get(group).and_then(|it| it.state.service()?.value_named(&name));
        let Some(value) = found else { return false };
        let mut needs = ValueNeeds::default();
        if needs.get(&value).is_some() {
            send_value(host, to, group, name, &value);
        } else if self.peers.len() < PEER_VALUES_MAX {
            let load = host.values.load(needs, LoadWaiter::Peer);
            self.peers.push(PeerValue { to, group, name, value, load });
        }
        true
    }
}

/// Gives a response the values that it lacks. If some are not in memory, returns what to load.
fn fill(
    host: &mut ReplicaHost,
    id: RequestId,
    served: Option<&Served>,
    response: &mut Response,
) -> Option<(ValueNeeds, LoadWaiter)> {
    let mut needs = ValueNeeds::default();
    match response {
        Response::Deferred(read) => {
            let DeferredRead { state, query, needs: first } = &mut **read;
            if !first.is_met() {
                return Some((core::mem::take(first), LoadWaiter::Read(id)));
            }
            match try_read(state, query) {
                Ok(Metered { value, work }) => {
                    served
                        .iter()
                        .for_each(|it| host.budget.charge(it.group, WorkKind::Reads, work));
                    *response = value;
                    None
                }
                Err(Metered { value: needs, .. }) => Some((needs, LoadWaiter::Read(id))),
            }
        }
        Response::Changes(poll) => {
            let (changes, next) = poll.changes.as_mut().ok()?;
            changes.iter().for_each(|it| it.need_values(&mut needs));
            if host.values.is_too_much_for_events(&needs) {
                // Each watch then asks for that history with its own filter, so only those end that want all of it.
                poll.changes = Err(HistoryGap::NotRetained { next: *next });
            } else if needs.is_met() {
                changes.iter_mut().for_each(|it| it.fill_values());
            } else {
                return Some((needs, LoadWaiter::Read(id)));
            }
            None
        }
        Response::Values(wanted) => {
            needs.held = core::mem::take(&mut wanted.held);
            core::mem::take(&mut wanted.missing).iter().for_each(|it| _ = needs.get(it));
            *wanted = needs.clone();
            (!needs.is_met()).then_some((needs, LoadWaiter::Stream(Some(id))))
        }
        _ => None,
    }
}

fn send_value(
    host: &mut ReplicaHost,
    to: NodeId,
    group: GroupId,
    name: Bytes,
    value: &ValueHandle,
) {
    if let Some(loaded) =
        value.loaded().filter(|_| host.connectivity.has_capacity(to, Class::Checkpoints))
    {
        host.outgoing.send(
            host.factory.sender(group),
            to,
            PeerMessage::ValueResponse { name, value: loaded.into() },
        );
    }
}

/// Asks for each value that could not be read. Its attempts go round the replicas that are heard.
pub(crate) fn ask_peers(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let mut reported = 0;
    for PeerQuestion { group, name, attempt } in core::mem::take(&mut host.values.questions) {
        let state = host
            .groups
            .get(group)
            .and_then(|it| it.state.service())
            .filter(|_| attempt == REPORTED_ATTEMPT && reported < REPORTED_PER_TURN_MAX);
        reported += usize::from(state.is_some());
        out.extend(state.map(|it| {
            Action::Note(Note::ValueUnreadable { group, value: it.describe_value(&name) })
        }));
        let mut peers = host.groups.get(group).map(|it| it.log.participants()).unwrap_or_default();
        peers.retain(|it| *it != host.own.me);
        peers.iter().for_each(|it| host.monitor(now, *it));
        peers.retain(|it| {
            host.connectivity.hears(now, *it)
                && host.connectivity.has_capacity(*it, Class::Checkpoints)
        });
        if let Some(peer) = (attempt as usize).checked_rem(peers.len()).and_then(|at| peers.get(at))
        {
            let stuck_at =
                host.groups.get(group).and_then(|it| it.stuck_at(&host.values)).unwrap_or_default();
            host.outgoing.send(
                host.factory.sender(group),
                *peer,
                PeerMessage::ValueRequest { name, stuck_at },
            );
        }
    }
}

/// A peer has sent a value.
pub(crate) fn on_peer_value(
    host: &mut ReplicaHost,
    now: Time,
    group: GroupId,
    name: Bytes,
    value: &[u8],
) {
    if host.values.on_peer_value(group, name, value)
        && let Some(replica) = host.wake(now, group)
    {
        replica.checkpoints.stored.request();
    }
}
