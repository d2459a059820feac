//! Forwards requests to the nodes that hold their shard, and executes requests forwarded by other
//! nodes.
//!
//! A forwarded request is known as a *call*. If a call gets no response, it may still have been
//! executed, so a blind retry could apply a write twice. The retry policy depends on the type of
//! call:
//!
//! - Idempotent calls, such as reads and most writes with a sequence number, can be sent to another
//!   node even while their outcome is unknown.
//! - Any other call is accepted at most once, and only by the process that it was first sent to
//!   (I149). If that process fails, the client gets an unknown outcome.
//!
//! A node that cannot serve a call never forwards it again. It declines the call, and the sender
//! picks another node. Stale shard placements therefore cannot cause forwarding loops.

use super::parts::incoming::{Incoming, Received};
use super::parts::outgoing::{Outgoing, Payload, Source};
use super::parts::streams::Streams;
use super::parts::{self, CallKind, request_part};
use crate::disk::values::LoadFailure;
use crate::event::{Body, RequestError, Response, Served};
use crate::host::ReplicaHost;
use crate::host::leaders::RemoteLead;
use crate::host::network::Network;
use crate::peer::duplicates::ReceivedCalls;
use crate::peer::wire::{CallId, PartId, PeerCall, PeerMessage};
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::replica::Replica;
use crate::request::admission::Requests;
use crate::request::forwarding::{
    PART_BYTES_MAX, decode_first_part, decode_request, decode_response, encode_request,
    encode_response, encode_scan, encode_within, is_idempotent, needs_leader,
};
use crate::request::stream::Streamed;
use crate::request::transit::{Shortage, TransitBudget, TransitMemory};
use crate::request::{Request, StateQuery};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use any_model::Query;
use any_model::stream::ShardResponse;
use base::limits::FORWARDED_BYTES_MAX;
use base::{GroupId, Index, NodeId, RequestId, Time};
use bytes::Bytes;
use core::task::Poll;
use model::{BadRequest, Unavailable, UnknownOutcome};
use model::{Consistency, Version};

/// The maximum lifetime of a poll, in request timeouts. On a slow link the response can take longer
/// than one timeout, and a new poll would only queue the same changes behind it.
const POLL_TIMEOUTS_MAX: u32 = 16;

/// The group for a message about a call, whose receiver looks it up by ID alone.
const ANY_GROUP: GroupId = GroupId::METADATA;

const UNDECODABLE: &str = "failed to decode the response to a forwarded request";

/// A request forwarded by another node.
pub(crate) struct IncomingCall {
    pub(crate) call: PeerCall,
    pub(crate) group: GroupId,
    /// The ID of the process on this node that the sender addressed.
    pub(crate) process: u64,
    pub(crate) body: Bytes,
}

/// The outstanding calls between this node and other nodes.
#[derive(Debug, Default)]
pub(crate) struct RemoteCalls {
    /// The ID of the latest call. It includes the process ID, so messages meant for an earlier
    /// process do not match.
    last: CallId,
    /// Calls to other nodes. Each is an admitted request.
    sent: BTreeMap<CallId, RemoteCall>,
    /// Calls from other nodes that are currently executing.
    executing: BTreeMap<PeerCall, CallKind>,
    /// Non-idempotent calls from other nodes that have already been executed or rejected (I149).
    taken: ReceivedCalls,
    outgoing: Outgoing,
    incoming: Incoming,
    pub(crate) streams: Streams,
    pub(super) memory: TransitMemory,
}

/// A request that is being forwarded to another node.
#[derive(Debug, Default)]
struct RemoteCall {
    id: RequestId,
    group: GroupId,
    body: Bytes,
    deadline: Time,
    /// Whether the call can safely be executed by more than one node.
    idempotent: bool,
    kind: CallKind,
    is_poll: bool,
    /// The query, if the client reads its response while it is still arriving.
    streamed: Option<Box<Query>>,
    /// The node that must serve the call, if it is pinned to one.
    only_node: Option<NodeId>,
    needs_leader: bool,
    /// When the call was last dispatched.
    sent_at: Time,
    /// Whether this is a write with an unacknowledged earlier copy. That copy may take effect even
    /// if a later one is rejected.
    is_uncertain: bool,
    /// The number of times that the request timeout can still be extended.
    extensions: u32,
    /// The node that the call was sent to, or `None` while no node is available.
    to: Option<NodeId>,
    /// The process ID of the target node.
    process: u64,
    /// Nodes that were sent this call earlier under the same ID. Their responses are still
    /// accepted.
    earlier: Vec<NodeId>,
    /// Nodes that have reported since the last tick that they cannot serve the shard.
    declined: Vec<NodeId>,
}

impl RemoteCall {
    /// Starts tracking the shard's leader. The leader of the `default` group is already known from
    /// heartbeats.
    fn track_leader(&self, host: &mut ReplicaHost, now: Time) {
        if self.group > GroupId::DEFAULT {
            host.tracked_leaders.track(now, self.group);
        }
    }

    /// Sends the call to the best reachable node, if there is one.
    fn dispatch(&mut self, host: &mut ReplicaHost, now: Time, call_id: CallId) {
        let candidates = self
            .only_node
            .map_or_else(|| host.leaders().candidates(now, self.group), |it| Vec::from([it]));
        let mut usable = candidates
            .iter()
            .copied()
            .filter(|node| !self.declined.contains(node) && host.net.links.reaches(now, *node))
            .filter_map(|node| Some((node, host.net.round_trips.process(node)?)));
        // Retry the same unresponsive node only if there is no alternative.
        let another = usable.clone().find(|(node, _)| Some(*node) != self.to);
        let chosen = another.or_else(|| usable.next());
        // A preferred node may be alive but unmonitored, so start monitoring it for future calls.
        let better = candidates.iter().take_while(|node| Some(**node) != chosen.map(|(to, _)| to));
        better.for_each(|node| host.monitor(now, *node));
        let Some((to, process)) = chosen else { return };
        host.monitor(now, to);
        self.is_uncertain |= self.kind == CallKind::Write && self.to.is_some();
        self.earlier.extend(self.to.replace(to));
        self.process = process;
        self.sent_at = now;
        self.send(&mut host.net, to, call_id);
    }

    fn send(&self, net: &mut Network, to: NodeId, call_id: CallId) {
        let process = self.process;
        let body = self.body.clone();
        let message = PeerMessage::RemoteRequest { call_id, process, body };
        net.send_about(self.group, to, message);
    }

    /// Returns true if the call should be dispatched again. That is the case if it has no target,
    /// or if it is idempotent and its target is unresponsive or may be cut off from the leader.
    fn needs_another_node(&self, host: &ReplicaHost, now: Time) -> bool {
        let lead = host.leaders().remote_lead(now, self.group);
        let Some(node) = self.to else {
            return !(self.needs_leader && matches!(lead, RemoteLead::Leaderless { .. }));
        };
        let is_other_leader = |leader: NodeId| {
            leader != node && !self.was_sent_to(leader) && host.net.links.reaches(now, leader)
        };
        // A poll is expected to take a while, and its target declines it if it loses contact with
        // the leader.
        let is_late = !self.is_poll && now.since(self.sent_at) >= host.election_timeout();
        let is_misdirected = is_late
            && matches!(lead, RemoteLead::Led { report, .. } if report.leader.is_some_and(is_other_leader));
        self.idempotent && (!host.net.links.hears(now, node) || is_misdirected)
    }

    fn was_sent_to(&self, node: NodeId) -> bool {
        self.to == Some(node) || self.earlier.contains(&node)
    }

    fn complete(&self, host: &mut ReplicaHost, served: Option<Served>, response: Response) {
        let is_rejection = matches!(
            response,
            Response::Error(RequestError::Unavailable(_) | RequestError::Forbidden(_))
        );
        if is_rejection && self.is_uncertain {
            host.requests.fail(self.id, UnknownOutcome::OutcomeLost);
            return;
        }
        if let Some(served) = &served {
            host.groups.on_shown(self.group, served.index);
        }
        host.requests.complete(self.id, served, response);
    }
}

impl RemoteCalls {
    pub(super) fn new(process: u64) -> Self {
        Self { last: CallId { process, number: 0 }, ..Self::default() }
    }

    /// Returns the accounted size in bytes of the multi-part responses in transit.
    pub(crate) fn part_bytes(&self) -> usize {
        self.memory.used()
    }

    /// Returns the memory that a response to this kind of call can currently use.
    pub(crate) fn budget(&self, host: &ReplicaHost, kind: CallKind) -> TransitBudget {
        TransitBudget {
            memory: self.memory.clone(),
            bytes_max: parts::bytes_max(host, kind),
            lone_extra_bytes: parts::lone_extra_bytes(host),
        }
    }

    /// Admits a request and forwards it to a node that holds `group`.
    pub(crate) fn call(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        group: GroupId,
        request: &Request,
    ) -> Result<(), RequestError> {
        // The local replica may have served clients before it fell behind.
        let local = host.groups.get(group).filter(|it| it.reads.serves_weak_reads());
        let shown = host.groups.shown(group).max(local.map(|it| it.machine().applied()));
        let downgraded = request.downgrade(host.version);
        let body =
            encode_request(downgraded.as_ref().unwrap_or(request), now, shown.unwrap_or_default())
                .ok_or(Unavailable::Elsewhere)?;
        if body.len() > FORWARDED_BYTES_MAX {
            return Err(BadRequest::TooLarge.into());
        }
        host.requests.admit(now, id, request, group, body.len())?;
        let idempotent = is_idempotent(group, request);
        let is_poll = matches!(request.body, Body::Poll(_));
        let call = RemoteCall {
            id,
            group,
            body,
            deadline: request.deadline,
            idempotent,
            kind: kind_of(request),
            is_poll,
            streamed: match &request.body {
                Body::Read(StateQuery::Service(it))
                    if it.is_streamed() && all_members_stream(host) =>
                {
                    Some(it.clone().into())
                }
                _ => None,
            },
            only_node: request.only_node(),
            needs_leader: needs_leader(request),
            sent_at: now,
            extensions: if is_poll { POLL_TIMEOUTS_MAX - 1 } else { 0 },
            ..RemoteCall::default()
        };
        self.start(host, now, call);
        Ok(())
    }

    fn start(&mut self, host: &mut ReplicaHost, now: Time, mut call: RemoteCall) {
        self.last.number += 1;
        call.track_leader(host, now);
        call.dispatch(host, now, self.last);
        self.sent.insert(self.last, call);
    }

    /// Retransmits the outstanding calls to a peer with their original IDs, after a connection has
    /// been replaced.
    pub(crate) fn resend(&mut self, net: &mut Network, peer: NodeId) {
        self.streams.resend(net, peer);
        for (call_id, call) in self.sent.iter_mut().filter(|(_, call)| call.to == Some(peer)) {
            // The peer executes an idempotent write again, even if its rejection of the first copy
            // is still in flight.
            call.is_uncertain |= call.kind == CallKind::Write && call.idempotent;
            let peer_call = PeerCall { peer, id: *call_id };
            match self.incoming.wanted(peer_call) {
                Some(part) => request_part(net, peer_call, call.group, part),
                None => call.send(net, peer, *call_id),
            }
        }
    }

    /// Retries calls that have no target, and idempotent calls whose target has become
    /// unresponsive. Other calls fail with an unknown outcome once their target has been
    /// unresponsive for long enough to lose its leaderships. A target that is still sending
    /// heartbeats is assumed to be merely slow.
    pub(crate) fn tick(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
    ) {
        self.outgoing.expire(now);
        self.incoming.expire(|call_id| self.sent.contains_key(&call_id));
        self.streams.tick(host, now);
        self.sent.retain(|call_id, call| {
            if host.groups.is_gone(call.group) && (call.to.is_none() || call.kind == CallKind::Read)
            {
                // The keyspace may have been rebuilt. If it was deleted instead, the next attempt
                // will report that.
                call.complete(host, None, Response::Error(Unavailable::Rebuilding.into()));
                return false;
            }
            if call.to.is_none()
                && !call.is_uncertain
                && call.only_node.is_none()
                && host.can_serve(call.group)
            {
                // The shard has moved to this node in the meantime.
                if let Ok(mut request) = decode_request(&call.body, now)
                    && host.requests.finish(call.id)
                {
                    if let Some(query) = call.streamed.take() {
                        request.body = Body::Read(StateQuery::Service(*query));
                    }
                    let request = Box::new(Request { deadline: call.deadline, ..request });
                    subrequests.resume(call.id, request.of_shard(call.group), None);
                }
                return false;
            }
            let is_gone = |node| host.net.links.silence(now, node) >= host.election_timeout();
            if !call.idempotent && call.to.is_some_and(is_gone) {
                host.requests.fail(call.id, UnknownOutcome::OutcomeLost);
                return false;
            }
            call.track_leader(host, now);
            if call.needs_another_node(host, now) {
                call.declined.clear();
                call.dispatch(host, now, *call_id);
            }
            call.to.into_iter().for_each(|node| host.monitor(now, node));
            true
        });
    }

    /// Handles the response to a call. Fails if it cannot be decoded.
    pub(crate) fn on_response(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        from: NodeId,
        call_id: CallId,
        body: Bytes,
    ) -> Result<(), &'static str> {
        let peer_call = PeerCall { peer: from, id: call_id };
        let is_stream = self.streams.has(peer_call);
        if !is_stream && !self.sent.get(&call_id).is_some_and(|call| call.was_sent_to(from)) {
            return Ok(());
        }
        let (served, response) = decode_response(body).map_err(|_| UNDECODABLE)?;
        if is_stream && let Response::Error(why) = response {
            self.streams.on_error(&mut host.requests, peer_call, why);
        }
        let Some(mut call) = self.sent.remove(&call_id) else { return Ok(()) };
        if response == Response::Error(RequestError::Unavailable(Unavailable::Elsewhere)) {
            // The node declined the call. It has not executed the write, and never will under this
            // ID.
            call.to = None;
            call.earlier = Vec::new();
            call.declined.push(from);
            self.start(host, now, call);
        } else {
            call.complete(host, served, response);
        }
        Ok(())
    }

    /// Handles one part of the response to a call. Fails if the reassembled response cannot be
    /// decoded.
    pub(crate) fn on_part(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        peer_call: PeerCall,
        part: PartId,
        is_last: bool,
        body: &Bytes,
    ) -> Result<(), &'static str> {
        let PeerCall { peer: from, id: call_id } = peer_call;
        if self.streams.has(peer_call) {
            let budget = self.budget(host, CallKind::Read);
            self.streams.on_part(host, &budget, peer_call, part, is_last, body);
            return Ok(());
        }
        let Some(call) = self.sent.get(&call_id).filter(|it| it.was_sent_to(from)) else {
            return Ok(());
        };
        if part.number == 0 && is_last {
            return self.on_response(host, now, from, call_id, body.clone());
        }
        if part.number == 0 && call.streamed.is_some() {
            return self.open_stream(host, now, peer_call, part, body);
        }
        let budget = self.budget(host, call.kind);
        match self.incoming.receive(&budget, peer_call, part, is_last, body) {
            Received::Ignored => {}
            Received::More(part) => request_part(&mut host.net, peer_call, call.group, part),
            Received::Whole(body) => return self.on_response(host, now, from, call_id, body),
            Received::Dropped(shortage) => {
                host.requests.fail(call.id, call.kind.error(shortage));
                self.sent.remove(&call_id);
            }
        }
        Ok(())
    }

    /// Completes a call with the first part of its response. The client fetches the other parts.
    fn open_stream(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        peer_call: PeerCall,
        part: PartId,
        body: &Bytes,
    ) -> Result<(), &'static str> {
        let (served, first) = decode_first_part(body).map_err(|_| UNDECODABLE)?;
        let Some(mut call) = self.sent.remove(&peer_call.id) else { return Ok(()) };
        let Some(query) = call.streamed.take() else { return Ok(()) };
        match self.budget(host, call.kind).reserve(body.len()) {
            Ok(reserved) => {
                let rest = self.streams.open(now, peer_call, call.group, part, reserved);
                let shards = Vec::from([ShardResponse::Remote { first, rest }]);
                let response = Response::Streamed(Box::new(Streamed { query: *query, shards }));
                call.complete(host, Some(served), response);
            }
            Err(shortage) => host.requests.fail(call.id, shortage),
        }
        Ok(())
    }

    /// Sends the next part of a response to another node.
    pub(crate) fn on_part_request(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        call: PeerCall,
        group: GroupId,
        part: PartId,
    ) {
        let is_sending = self.outgoing.keep_until(call, now + host.requests.timeout());
        if part == PartId::PROBE && (is_sending || self.executing.contains_key(&call)) {
            return;
        }
        let budget = self.budget(host, CallKind::Read);
        let message = match self.outgoing.prepare(&budget, call, part, &mut host.disk.values) {
            Poll::Pending => return,
            Poll::Ready(Ok(())) => self.outgoing.part(call, part),
            Poll::Ready(Err(shortage)) => return self.abandon(host, call, shortage.into()),
        };
        let lost = || error_message(call.id, UnknownOutcome::OutcomeLost.into());
        host.net.send_about(group, call.peer, message.unwrap_or_else(lost));
    }

    /// Sends a part that was waiting for large values, or an error if they could not be loaded.
    pub(crate) fn resume_part(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        call: PeerCall,
        part: PartId,
        outcome: Result<(), LoadFailure>,
    ) {
        match outcome {
            Ok(()) => self.on_part_request(host, now, call, ANY_GROUP, part),
            Err(failure) => self.abandon(host, call, failure.into()),
        }
    }

    /// Ends a response that is being sent in parts with an error.
    fn abandon(&mut self, host: &mut ReplicaHost, call: PeerCall, why: RequestError) {
        self.outgoing.abandon(call);
        host.net.send_about(ANY_GROUP, call.peer, error_message(call.id, why));
    }

    /// Handles a link to a peer going down. Idempotent calls are sent to another node, and all
    /// other calls fail with an unknown outcome.
    pub(crate) fn on_link_down(&mut self, host: &mut ReplicaHost, now: Time, peer: NodeId) {
        self.sent.retain(|call_id, call| {
            if call.to != Some(peer) {
                return true;
            }
            if call.idempotent {
                call.dispatch(host, now, *call_id);
            } else {
                host.requests.fail(call.id, UnknownOutcome::OutcomeLost);
            }
            call.idempotent
        });
    }

    /// Extends the timeout of polls that have been dispatched, and removes them from `expired`.
    /// Also sends a probe to detect a lost request or response. If the response is merely slow, any
    /// reply to the probe queues behind it.
    pub(crate) fn extend_polls(
        &mut self,
        net: &mut Network,
        requests: &mut Requests,
        now: Time,
        expired: &mut BTreeSet<RequestId>,
    ) {
        for (call_id, call) in self.sent.iter_mut().filter(|(_, it)| it.extensions > 0) {
            if let Some(to) = call.to
                && expired.remove(&call.id)
            {
                call.extensions -= 1;
                requests.extend(now, call.id);
                request_part(net, PeerCall { peer: to, id: *call_id }, call.group, PartId::PROBE);
            }
        }
    }

    /// Fails the calls that have timed out.
    pub(crate) fn expire(&mut self, requests: &mut Requests, expired: &BTreeSet<RequestId>) {
        self.sent.retain(|_, call| {
            let is_expired = expired.contains(&call.id);
            if is_expired {
                let why = if call.to.is_some() || call.is_uncertain {
                    RequestError::Unknown(UnknownOutcome::TimedOut)
                } else {
                    RequestError::Unavailable(Unavailable::NoLeader)
                };
                requests.fail(call.id, why);
            }
            !is_expired
        });
    }

    /// Handles a call from another node. Fails if it cannot be decoded.
    pub(crate) fn on_call(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        incoming: IncomingCall,
    ) -> Result<(), &'static str> {
        let IncomingCall { call, group, process, body } = incoming;
        let mut request =
            decode_request(&body, now).map_err(|_| "failed to decode a forwarded request")?;
        // The sender may already be streaming this response, which a new execution would replace.
        if self.outgoing.is_at_first_part(call)
            && let Some(first) = self.outgoing.current_part(call)
        {
            host.net.send_about(group, call.peer, first);
            return Ok(());
        }
        if let Body::Read(StateQuery::Service(query)) = &mut request.body
            && all_members_stream(host)
        {
            query.allow_scan();
        }
        if self.executing.insert(call, kind_of(&request)).is_some() {
            base::sometimes!(RemoteRequestTwice);
            return Ok(());
        }
        let meant = base::mutant!(RequestToOldProcessExecuted, process == self.last.process, true);
        if !(is_idempotent(group, &request) || meant && self.taken.take(call.peer, call.id)) {
            // This call has already received a response, or an earlier process may have executed
            // it.
            let unknown = Response::Error(RequestError::Unknown(UnknownOutcome::OutcomeLost));
            self.respond(host, now, call, group, None, unknown);
            return Ok(());
        }
        let id = subrequests.register(Continuation::Peer { call, group });
        // A call is never forwarded a second time. If this node declines it, the sender picks the
        // next node.
        if takes(host, now, group, &request) {
            // The sender has served no reads of this shard since it started, and does not know what
            // it served before. To keep reads monotonic, catch up with the leader if there is one,
            // just as a restarted replica does.
            if request.consistency == Consistency::EVENTUAL
                && request.shown == Index::ZERO
                && host.groups.get(group).is_some_and(|it| it.log.leader().is_some())
            {
                request.consistency = Consistency::LINEARIZABLE;
            }
            subrequests.resume(id, Box::new(request).of_shard(group), None);
        } else {
            host.requests.reject(id, Unavailable::Elsewhere);
        }
        Ok(())
    }

    /// Responds to a call from another node.
    pub(crate) fn respond(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        call: PeerCall,
        group: GroupId,
        served: Option<&Served>,
        response: Response,
    ) {
        let kind = self.executing.remove(&call).unwrap_or_default();
        if let Response::Error(why) = response {
            return host.net.send_about(group, call.peer, error_message(call.id, why));
        }
        let budget = self.budget(host, kind);
        let timeouts = if matches!(response, Response::Changes(_)) { POLL_TIMEOUTS_MAX } else { 1 };
        let deadline = now + host.requests.timeout() * timeouts;
        let message = payload(&budget, served, response).and_then(|payload| match payload {
            Payload::Encoded(body) if body.len() <= PART_BYTES_MAX => {
                Ok(PeerMessage::RemoteResponse { call_id: call.id, body })
            }
            payload => self.outgoing.send(&budget, call, host.prng.next(), deadline, payload),
        });
        let message = message.unwrap_or_else(|why| error_message(call.id, kind.error(why)));
        host.net.send_about(group, call.peer, message);
    }
}

/// Returns true if no member runs release 0.3, which cannot be at either end of a stream. As the
/// sender, it holds the whole response and drops it after a request timeout. As the receiver, it
/// ignores its memory limit, and relies on the sender to reject a range that is too large.
fn all_members_stream(host: &ReplicaHost) -> bool {
    host.version > Version::V3
        || host.metadata().is_some_and(|it| it.count_unsupporting(host.own.supported.newest) == 0)
}

const fn kind_of(request: &Request) -> CallKind {
    if matches!(request.body, Body::Write(_)) { CallKind::Write } else { CallKind::Read }
}

/// Encodes a response, or only its start if it is a scan or a snapshot.
fn payload(
    budget: &TransitBudget,
    served: Option<&Served>,
    response: Response,
) -> Result<Payload, Shortage> {
    match (served, response) {
        (Some(served), Response::Service(scan)) if scan.is_scan() => {
            let (head, encoder) = encode_scan(served, scan).ok_or(Shortage::TooLarge)?;
            Ok(Payload::Lazy(head, Source::Scan(encoder)))
        }
        (served, response) => {
            let body = encode_within(budget, served, &response)?;
            Ok(match response {
                Response::Snapshot(it) => Payload::Lazy(body.into(), Source::Snapshot(it)),
                _ => Payload::Encoded(body),
            })
        }
    }
}

fn error_message(call_id: CallId, why: RequestError) -> PeerMessage {
    // When a read's replica is removed, the peer should try another node. Release 0.1 only
    // recognizes `Elsewhere` for this.
    let why = if why == Unavailable::Moved.into() { Unavailable::Elsewhere.into() } else { why };
    PeerMessage::RemoteResponse { call_id, body: encode_response(None, &Response::Error(why)) }
}

/// Returns true if this node should accept a call. A replica that has had no leader for a while may
/// be the only one that is cut off, so it declines calls that would have to wait.
fn takes(host: &ReplicaHost, now: Time, group: GroupId, request: &Request) -> bool {
    let is_stuck = |it: &Replica| {
        it.log.is_leaderless_for(now, host.election_timeout() / 2)
            && (needs_leader(request) || it.machine().applied() < request.shown)
    };
    // A recovery reads from the replica that it has chosen. That replica may not know that it is a
    // voter, if the entry that made it one is in its quarantined log.
    let is_chosen = request.only_node() == Some(host.own.me);
    let can_respond = host.can_serve(group) && !host.groups.get(group).is_some_and(is_stuck);
    group > GroupId::METADATA && (is_chosen || can_respond)
}
