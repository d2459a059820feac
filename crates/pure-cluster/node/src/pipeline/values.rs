//! Suspends responses until their large values have been loaded from disk, and exchanges values
//! with peers that cannot read their own copies.
//!
//! The replica keeps applying entries while the disk read is in progress, but a response must
//! reflect the state at which the read was served. A deferred read therefore holds on to that
//! state, and runs on it again once the values are in memory. A response is never sent with a value
//! missing: it either waits or fails.

use crate::disk::values::{LoadFailure, PeerValueRequest, Resumed, Suspended};
use crate::event::{Action, Class, Note, Response, Served};
use crate::host::ReplicaHost;
use crate::host::network::Network;
use crate::peer::wire::PeerMessage;
use crate::pipeline::router::remote::RemoteCalls;
use crate::replica::Replica;
use crate::request::admission::{QueuedResponse, Requests};
use crate::request::poll::HistoryGap;
use crate::state::budget::WorkKind;
use crate::state::read::read_again;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use bytes::Bytes;
use model::contract::Change as _;
use model::value::{ValueHandle, ValueNeeds};

/// The number of attempts after which an unreadable value is logged.
const REPORTED_ATTEMPT: u32 = 3;
const REPORTED_PER_TURN_MAX: usize = 4;

/// Returns the response if it has all of its values. Otherwise suspends it until they are loaded.
#[inline]
pub(crate) fn complete(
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
    complete_by(host, now + host.requests.timeout(), queued)
}

fn complete_by(
    host: &mut ReplicaHost,
    deadline: Time,
    mut queued: QueuedResponse,
) -> Option<QueuedResponse> {
    let id = queued.id;
    let Some(needs) = fill(host, queued.served.as_ref(), &mut queued.response) else {
        queued.served.take_if(|_| matches!(queued.response, Response::Error(_)));
        return Some(queued);
    };
    let failure = host.disk.values.suspend_response(needs, queued, deadline).err()?;
    Some(QueuedResponse { id, served: None, response: Response::Error(failure.into()) })
}

/// Resumes all work whose values have finished loading or have failed to load.
pub(crate) fn resume(
    host: &mut ReplicaHost,
    remote: &mut RemoteCalls,
    now: Time,
    out: &mut Vec<Action>,
) {
    while let Some(Resumed { work, outcome, held }) = host.disk.values.next_resumed() {
        match (work, outcome) {
            (Suspended::Entry(group) | Suspended::Replica(group), _) => {
                host.with_replica(now, out, group, Replica::on_values_loaded);
            }
            (Suspended::Response(mut queued, deadline), Ok(())) => {
                if let Response::Deferred(read) = &mut queued.response {
                    // An expensive read must keep the values in memory until its job has run.
                    read.needs.held = held;
                }
                if let Some(it) = complete_by(host, deadline, *queued) {
                    host.requests.respond(it.id, it.served, it.response);
                }
            }
            (Suspended::Response(queued, _), Err(failure)) => {
                fail(&mut host.requests, *queued, failure)
            }
            (Suspended::Part(call, part), _) => remote.resume_part(host, now, call, part, outcome),
            (Suspended::Peer { to, group, value }, _) => {
                send_value(&mut host.net, to, group, &value)
            }
        }
    }
}

/// Fails a response whose values could not be loaded. A poll reports the gap instead of an error,
/// so that only the watches that need the lost changes are terminated.
fn fail(requests: &mut Requests, mut queued: QueuedResponse, failure: LoadFailure) {
    if let (Response::Changes(poll), LoadFailure::Unreadable) = (&mut queued.response, failure) {
        poll.changes = Err(HistoryGap::Unreadable { next: poll.next() });
        requests.respond(queued.id, queued.served, queued.response);
    } else {
        requests.reject(queued.id, failure);
    }
}

/// Handles a request from a peer that cannot read a value. Returns true if the local state still
/// contains the value.
pub(crate) fn on_request(host: &mut ReplicaHost, to: NodeId, group: GroupId, name: &[u8]) -> bool {
    let found = host.groups.get(group).and_then(|it| it.state.service()?.value_named(name));
    let Some(value) = found else { return false };
    let mut needs = ValueNeeds::default();
    if needs.get(&value).is_some() {
        send_value(&mut host.net, to, group, &value);
    } else {
        host.disk.values.load_for_peer(needs, Suspended::Peer { to, group, value });
    }
    true
}

/// Fills in the values that a response is missing. If some are not in memory, returns the values to
/// load.
fn fill(
    host: &mut ReplicaHost,
    served: Option<&Served>,
    response: &mut Response,
) -> Option<ValueNeeds> {
    let mut needs = ValueNeeds::default();
    match response {
        Response::Deferred(read) if !read.needs.is_met() => Some(core::mem::take(&mut read.needs)),
        Response::Deferred(read) if !read.is_expensive => {
            let work = read_again(response, Some(host.budget.read_work_inline));
            served.iter().for_each(|it| host.budget.charge(it.group, WorkKind::Reads, work));
            // The read may have finished, turned out to be expensive, or found more missing values.
            fill(host, served, response)
        }
        Response::Changes(poll) => {
            let (changes, next) = poll.changes.as_mut().ok()?;
            changes.iter().for_each(|it| it.need_values(&mut needs));
            if host.disk.values.is_too_much_for_events(&needs) {
                // Each watch will then request this history with its own filter, so only watches
                // that need all of it are terminated.
                poll.changes = Err(HistoryGap::NotRetained { next: *next });
            } else if needs.is_met() {
                changes.iter_mut().for_each(|it| it.fill_values());
            } else {
                return Some(needs);
            }
            None
        }
        Response::Values(wanted) => {
            needs.held = core::mem::take(&mut wanted.held);
            core::mem::take(&mut wanted.missing).iter().for_each(|it| _ = needs.get(it));
            *wanted = needs.clone();
            (!needs.is_met()).then_some(needs)
        }
        _ => None,
    }
}

fn send_value(net: &mut Network, to: NodeId, group: GroupId, value: &ValueHandle) {
    if let Some(loaded) = value.loaded()
        && net.links.has_capacity(to, Class::Checkpoints)
    {
        let name = Bytes::copy_from_slice(value.name());
        net.send_about(group, to, PeerMessage::ValueResponse { name, value: loaded.into() });
    }
}

/// Requests each unreadable value from a peer. Successive attempts cycle through the reachable
/// replicas.
pub(crate) fn query_peers(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let mut reported = 0;
    for PeerValueRequest { group, name, attempt } in
        core::mem::take(&mut host.disk.values.questions)
    {
        let Some(replica) = host.groups.get(group) else { continue };
        let is_reported = attempt == REPORTED_ATTEMPT && reported < REPORTED_PER_TURN_MAX;
        if is_reported && let Some(state) = replica.state.service() {
            reported += 1;
            let value = state.describe_value(&name);
            out.push(Action::Note(Note::ValueUnreadable { group, value }));
        }
        let stuck_at = replica.stuck_at(&host.disk.values).unwrap_or_default();
        let mut peers = replica.log.participants();
        peers.retain(|it| *it != host.own.me);
        peers.iter().for_each(|it| host.monitor(now, *it));
        peers.retain(|it| {
            host.net.links.hears(now, *it) && host.net.links.has_capacity(*it, Class::Checkpoints)
        });
        if let Some(peer) = (attempt as usize).checked_rem(peers.len()).and_then(|at| peers.get(at))
        {
            host.net.send_about(group, *peer, PeerMessage::ValueRequest { name, stuck_at });
        }
    }
}

/// Handles a value received from a peer.
pub(crate) fn on_peer_value(
    host: &mut ReplicaHost,
    now: Time,
    group: GroupId,
    name: Bytes,
    value: &[u8],
) {
    if host.disk.values.on_peer_value(group, name, value)
        && let Some(replica) = host.wake(now, group)
    {
        replica.checkpoints.stored.request();
    }
}
