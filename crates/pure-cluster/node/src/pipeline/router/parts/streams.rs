//! Receives the responses that a client reads while they are still arriving.
//!
//! A part is only requested when the client's connection has consumed the previous one, so a stream
//! holds one part at a time however large the response or slow the client is. The sender drops a
//! response that is not requested for a request timeout. A stream therefore probes it regularly,
//! and is cancelled simply by no longer doing so.

use super::request_part;
use crate::event::Response;
use crate::host::ReplicaHost;
use crate::host::network::Network;
use crate::peer::wire::{PartId, PeerCall};
use crate::request::admission::Requests;
use crate::request::stream::RemoteParts;
use crate::request::transit::{Reservation, TransitBudget};
use alloc::collections::BTreeMap;
use alloc::sync::Weak;
use base::{GroupId, NodeId, RequestId, Time};
use bytes::Bytes;
use model::{RequestError, UnknownOutcome};

const LOST: RequestError = RequestError::Unknown(UnknownOutcome::OutcomeLost);

/// The open streams, by the number of their call.
#[derive(Debug, Default)]
pub(crate) struct Streams(BTreeMap<u64, Stream>);

#[derive(Debug)]
struct Stream {
    call: PeerCall,
    group: GroupId,
    /// Refers to the stream's [`RemoteParts`].
    owner: Weak<u64>,
    state: State,
    /// The memory for the part that the client is reading. It is kept while the next one is
    /// fetched.
    reserved: Reservation,
    probed_at: Time,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// The client is reading the part before `next`.
    Reading { next: PartId },
    /// The request `id` is waiting for the part `next`.
    Fetching { next: PartId, id: RequestId, deadline: Time },
    /// No more parts will arrive, and a request for one gets this error.
    Ended(RequestError),
}

impl Streams {
    /// Opens a stream for a response whose first part has arrived and is covered by `reserved`.
    pub(crate) fn open(
        &mut self,
        now: Time,
        call: PeerCall,
        group: GroupId,
        first: PartId,
        reserved: Reservation,
    ) -> RemoteParts {
        let (handle, owner) = RemoteParts::new(call.id.number);
        let state = State::Reading { next: first.next() };
        self.0
            .insert(call.id.number, Stream { call, group, owner, state, reserved, probed_at: now });
        handle
    }

    pub(crate) fn has(&self, call: PeerCall) -> bool {
        self.0.get(&call.id.number).is_some_and(|it| it.call == call)
    }

    /// Requests the next part on behalf of the request `id`.
    pub(crate) fn fetch(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        parts: &RemoteParts,
    ) {
        let Some(stream) = self.0.get_mut(&parts.call()) else {
            return host.requests.reject(id, LOST);
        };
        match stream.state {
            State::Reading { next } => {
                stream.state =
                    State::Fetching { next, id, deadline: now + host.requests.timeout() };
                request_part(&mut host.net, stream.call, stream.group, next);
            }
            State::Fetching { .. } => host.requests.reject(id, LOST),
            State::Ended(why) => host.requests.reject(id, why),
        }
    }

    /// Passes a part to the request that is waiting for it.
    pub(crate) fn on_part(
        &mut self,
        host: &mut ReplicaHost,
        budget: &TransitBudget,
        call: PeerCall,
        part: PartId,
        is_last: bool,
        body: &Bytes,
    ) {
        let Some(stream) = self.0.get_mut(&call.id.number) else { return };
        let State::Fetching { next, id, .. } = stream.state else { return };
        if part.response != next.response {
            // The sender has executed the call again, possibly at another revision.
            return stream.end(&mut host.requests, LOST);
        }
        if part != next {
            return;
        }
        if let Err(shortage) = budget.resize(&mut stream.reserved, body.len()) {
            return stream.end(&mut host.requests, shortage.into());
        }
        stream.state =
            if is_last { State::Ended(LOST) } else { State::Reading { next: next.next() } };
        let served = host.groups.served_locally(GroupId::METADATA);
        host.requests.respond(id, served, Response::Part(body.clone()));
    }

    /// Ends a stream that its sender cannot continue.
    pub(crate) fn on_error(&mut self, requests: &mut Requests, call: PeerCall, why: RequestError) {
        self.0.get_mut(&call.id.number).into_iter().for_each(|it| it.end(requests, why));
    }

    /// Repeats the outstanding requests to a peer, after a connection has been replaced.
    pub(crate) fn resend(&self, net: &mut Network, peer: NodeId) {
        for stream in self.0.values().filter(|it| it.call.peer == peer) {
            if let State::Fetching { next, .. } = stream.state {
                request_part(net, stream.call, stream.group, next);
            }
        }
    }

    /// Drops the streams that have no reader, times out fetches, and probes the senders.
    pub(crate) fn tick(&mut self, host: &mut ReplicaHost, now: Time) {
        let probe_interval = host.requests.timeout() / 4;
        self.0.retain(|_, stream| {
            let is_wanted = stream.owner.strong_count() > 0;
            match stream.state {
                State::Ended(_) => {}
                _ if !is_wanted => stream.end(&mut host.requests, LOST),
                State::Fetching { deadline, .. } if deadline <= now => {
                    stream.end(&mut host.requests, UnknownOutcome::TimedOut.into());
                }
                _ if now.since(stream.probed_at) >= probe_interval => {
                    stream.probed_at = now;
                    request_part(&mut host.net, stream.call, stream.group, PartId::PROBE);
                }
                _ => {}
            }
            is_wanted
        });
    }

    /// Returns the requests that are waiting for a part.
    pub(crate) fn requests(&self) -> impl Iterator<Item = RequestId> {
        self.0.values().filter_map(|it| match it.state {
            State::Fetching { id, .. } => Some(id),
            State::Reading { .. } | State::Ended(_) => None,
        })
    }
}

impl Stream {
    fn end(&mut self, requests: &mut Requests, why: RequestError) {
        match self.state {
            State::Fetching { id, .. } => requests.reject(id, why),
            State::Reading { .. } => {}
            State::Ended(_) => return,
        }
        self.state = State::Ended(why);
    }
}
