//! Forwards requests to nodes that hold their shard, and accepts the requests that other nodes forward.
//!
//! A call without a response may have been executed, so a blind retry could apply a write twice. Only idempotent calls,
//! such as reads and numbered writes, go to another node while their outcome is open. Any other call is accepted at
//! most once, and only by the process that it was sent to (I149); if that process is lost, the client gets an unknown
//! outcome. The receiver never passes a call on but declines it, so stale placements cause no forwarding loop.

use super::parts::{PART_BYTES_MAX, PARTED_BYTES_MAX, Parts, Received};
use crate::disk::values::LoadFailure;
use crate::event::{Body, RequestError, Response, Served};
use crate::host::ReplicaHost;
use crate::host::leaders::RemoteLead;
use crate::host::network::Network;
use crate::host::storage::Storage;
use crate::peer::duplicates::ReceivedCalls;
use crate::peer::wire::{CallId, PartId, PeerCall, PeerMessage};
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::replica::Replica;
use crate::request::Request;
use crate::request::admission::Requests;
use crate::request::forwarding::needs_leader;
use crate::request::forwarding::{
    decode_request, decode_response, encode_request, encode_response, is_idempotent,
};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::limits::FORWARDED_BYTES_MAX;
use base::{GroupId, Index, NodeId, RequestId, Time};
use bytes::Bytes;
use model::Consistency;
use model::{BadRequest, Unavailable, UnknownOutcome};

/// A poll may take this many request timeouts. On a narrow link its response needs more than one, and a new poll would
/// only queue the same changes behind it.
const POLL_TIMEOUTS_MAX: u32 = 16;

/// A request that another node has forwarded.
pub(crate) struct IncomingCall {
    pub(crate) call: PeerCall,
    pub(crate) group: GroupId,
    /// The process of this node for which the sender meant it.
    pub(crate) process: u64,
    pub(crate) body: Bytes,
}

/// The calls between this node and others that have no response yet.
#[derive(Debug, Default)]
pub(crate) struct RemoteCalls {
    /// The newest call. Its `process` keeps messages for an earlier process from matching.
    last: CallId,
    /// Calls to other nodes. Each is an admitted request.
    sent: BTreeMap<CallId, RemoteCall>,
    /// Calls from other nodes that are being executed, and whether each is a write.
    executing: BTreeMap<PeerCall, bool>,
    /// I149: calls from other nodes that are not idempotent, and were executed or rejected.
    taken: ReceivedCalls,
    parts: Parts,
}

/// A request that another node is to execute.
#[derive(Debug, Default)]
struct RemoteCall {
    id: RequestId,
    group: GroupId,
    body: Bytes,
    deadline: Time,
    /// It is a read or a numbered write, so two nodes may execute it.
    idempotent: bool,
    is_write: bool,
    is_poll: bool,
    /// The only node that can serve it, if there is one.
    only_node: Option<NodeId>,
    needs_leader: bool,
    /// When it was last dispatched.
    sent_at: Time,
    /// It is a write that a node has got and not answered, so it may take effect even if another copy is refused.
    is_uncertain: bool,
    /// How often it may outlast the request timeout.
    extensions: u32,
    /// The node that was asked; `None` while no node is available.
    to: Option<NodeId>,
    /// The process of that node.
    process: u64,
    /// Nodes that were asked earlier under the same id. Their responses count too.
    earlier: Vec<NodeId>,
    /// Nodes that have reported since the last tick that they cannot serve the shard.
    declined: Vec<NodeId>,
}

impl RemoteCall {
    /// The heartbeats tell who leads `default`.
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
        // A node that has not responded is asked again only if there is no other.
        let another = usable.clone().find(|(node, _)| Some(*node) != self.to);
        let chosen = another.or_else(|| usable.next());
        // A better node may be alive and not heard, because this node has had no business with it.
        let better = candidates.iter().take_while(|node| Some(**node) != chosen.map(|(to, _)| to));
        better.for_each(|node| host.monitor(now, *node));
        let Some((to, process)) = chosen else { return };
        host.monitor(now, to);
        self.is_uncertain |= self.is_write && self.to.is_some();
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

    /// Whether to dispatch it again: no node has it, or it is idempotent and its node is silent or may be cut off from
    /// the leader.
    fn needs_another_node(&self, host: &ReplicaHost, now: Time) -> bool {
        let lead = host.leaders().remote_lead(now, self.group);
        let Some(node) = self.to else {
            return !(self.needs_leader && matches!(lead, RemoteLead::Leaderless { .. }));
        };
        let is_other_leader = |leader: NodeId| {
            leader != node && !self.was_sent_to(leader) && host.net.links.reaches(now, leader)
        };
        // A poll waits for changes, and its holder declines it when it loses the leader.
        let is_late = !self.is_poll && now.since(self.sent_at) >= host.election_timeout();
        let is_misdirected = is_late
            && matches!(lead, RemoteLead::Led { report, .. } if report.leader.is_some_and(is_other_leader));
        self.idempotent && (!host.net.links.hears(now, node) || is_misdirected)
    }

    fn was_sent_to(&self, node: NodeId) -> bool {
        self.to == Some(node) || self.earlier.contains(&node)
    }

    fn complete(&self, host: &mut ReplicaHost, served: Option<Served>, response: Response) {
        let is_refusal = matches!(
            response,
            Response::Error(RequestError::Unavailable(_) | RequestError::Forbidden(_))
        );
        if is_refusal && self.is_uncertain {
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

    /// The accounted bytes of the responses that are on their way in parts.
    pub(crate) fn part_bytes(&self) -> usize {
        self.parts.bytes()
    }

    /// The size of the largest response to a read that can be sent now.
    pub(crate) fn room_for_read(&self) -> usize {
        self.parts.room(false)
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
        let body = encode_request(request, now, shown.unwrap_or_default())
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
            is_write: matches!(request.body, Body::Write(_)),
            is_poll,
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

    /// Sends the calls to a peer again under their old ids, after a connection was replaced.
    pub(crate) fn resend(&mut self, net: &mut Network, peer: NodeId) {
        for (call_id, call) in self.sent.iter_mut().filter(|(_, call)| call.to == Some(peer)) {
            // The peer executes a numbered write again, also if its refusal of the first copy is on the way.
            call.is_uncertain |= call.is_write && call.idempotent;
            let peer_call = PeerCall { peer, id: *call_id };
            match self.parts.wanted(peer_call) {
                Some(part) => request_part(net, peer_call, call.group, part),
                None => call.send(net, peer, *call_id),
            }
        }
    }

    /// Retries the calls that no node has taken, and idempotent calls to nodes that have fallen silent. Other
    /// calls end with an unknown outcome once their node has been silent long enough to lose its leaderships. A node
    /// that is still heard is only slow.
    pub(crate) fn tick(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
    ) {
        self.parts.expire(now, |call_id| self.sent.contains_key(&call_id));
        self.sent.retain(|call_id, call| {
            if host.groups.is_gone(call.group) && (call.to.is_none() || !call.is_write) {
                // The keyspace may have new shards. If it was deleted, the next attempt finds that out.
                call.complete(host, None, Response::Error(Unavailable::Rebuilding.into()));
                return false;
            }
            if call.to.is_none()
                && !call.is_uncertain
                && call.only_node.is_none()
                && host.can_serve(call.group)
            {
                // The shard has moved to this node meanwhile.
                if let Ok(request) = decode_request(&call.body, now)
                    && host.requests.finish(call.id)
                {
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
        if !self.sent.get(&call_id).is_some_and(|call| call.was_sent_to(from)) {
            return Ok(());
        }
        let (served, response) =
            decode_response(body).map_err(|_| "remote response cannot be decoded")?;
        let Some(mut call) = self.sent.remove(&call_id) else { return Ok(()) };
        if response == Response::Error(RequestError::Unavailable(Unavailable::Elsewhere)) {
            // That node does not hold the shard. It has executed no write, and never will under this id.
            call.to = None;
            call.earlier = Vec::new();
            call.declined.push(from);
            self.start(host, now, call);
        } else {
            call.complete(host, served, response);
        }
        Ok(())
    }

    /// Handles a part of the response to a call. Fails if the whole response cannot be decoded.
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
        let Some(call) = self.sent.get(&call_id).filter(|it| it.was_sent_to(from)) else {
            return Ok(());
        };
        match self.parts.receive(peer_call, part, is_last, body) {
            Received::Ignored => {}
            Received::More(part) => request_part(&mut host.net, peer_call, call.group, part),
            Received::Whole(body) => return self.on_response(host, now, from, call_id, body),
            Received::Dropped { is_alone } => {
                host.requests.fail(call.id, no_room(call.is_write, is_alone));
                self.sent.remove(&call_id);
            }
        }
        Ok(())
    }

    /// Sends the next part of a response to another node.
    pub(crate) fn on_part_request(
        &mut self,
        net: &mut Network,
        disk: &mut Storage,
        call: PeerCall,
        group: GroupId,
        part: PartId,
    ) {
        let is_under_way = self.executing.contains_key(&call) || self.parts.is_sending(call);
        if part == PartId::PROBE && is_under_way
            || self.parts.must_wait(call, part, &mut disk.values)
        {
            return;
        }
        let message = self.parts.part(call, part);
        let lost = || error_message(call.id, UnknownOutcome::OutcomeLost.into());
        net.send_about(group, call.peer, message.unwrap_or_else(lost));
    }

    /// Sends a part that has waited for large values, or the reason why there is none.
    pub(crate) fn resume_part(
        &mut self,
        net: &mut Network,
        disk: &mut Storage,
        call: PeerCall,
        part: PartId,
        outcome: Result<(), LoadFailure>,
    ) {
        // The receiver finds the call by its id alone.
        let group = GroupId::METADATA;
        let Err(failure) = outcome else {
            return self.on_part_request(net, disk, call, group, part);
        };
        self.parts.abandon(call);
        let message = error_message(call.id, failure.into());
        net.send_about(group, call.peer, message);
    }

    /// The link to a peer is down. Idempotent calls go to another node; the outcome of the others is unknown.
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

    /// Gives the polls that a node has taken more time, and removes them from `expired`. A probe finds those whose
    /// request or response was lost: its answer queues behind a response that is only slow.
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

    /// Answers the requests whose deadline has passed.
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
            decode_request(&body, now).map_err(|_| "remote request cannot be decoded")?;
        let is_write = matches!(request.body, Body::Write(_));
        if self.executing.insert(call, is_write).is_some() {
            base::sometimes!(RemoteRequestTwice);
            return Ok(());
        }
        let meant = base::mutant!(RequestToOldProcessExecuted, process == self.last.process, true);
        if !(is_idempotent(group, &request) || meant && self.taken.take(call.peer, call.id)) {
            // It was answered before, or an earlier process may have executed it.
            let unknown = Response::Error(RequestError::Unknown(UnknownOutcome::OutcomeLost));
            self.respond(host, now, call, group, None, unknown);
            return Ok(());
        }
        let id = subrequests.register(Continuation::Peer { call, group });
        // A call is never forwarded twice: its sender chooses the next node.
        if takes(host, now, group, &request) {
            // The sender has shown nothing since it started, and does not know what it has shown before. Like a
            // replica after a restart, it catches up with the leader if there is one.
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
        let is_write = self.executing.remove(&call) == Some(true);
        let bytes = response.service_bytes();
        if bytes > PART_BYTES_MAX && bytes > self.parts.room(is_write) {
            let message = error_message(call.id, no_room(is_write, bytes > PARTED_BYTES_MAX));
            return host.net.send_about(group, call.peer, message);
        }
        if let Response::Error(why) = response {
            return host.net.send_about(group, call.peer, error_message(call.id, why));
        }
        let body = encode_response(served, &response);
        let timeouts = if matches!(response, Response::Changes(_)) { POLL_TIMEOUTS_MAX } else { 1 };
        let snapshot = if let Response::Snapshot(it) = response { Some(it) } else { None };
        let message = if body.len() <= PART_BYTES_MAX && snapshot.is_none() {
            PeerMessage::RemoteResponse { call_id: call.id, body }
        } else {
            let why = no_room(is_write, body.len() > PARTED_BYTES_MAX);
            let deadline = now + host.requests.timeout() * timeouts;
            let first = self.parts.send(call, host.prng.next(), deadline, body, snapshot);
            first.unwrap_or_else(|| error_message(call.id, why))
        };
        host.net.send_about(group, call.peer, message);
    }
}

fn request_part(net: &mut Network, call: PeerCall, group: GroupId, part: PartId) {
    let message = PeerMessage::ResponsePartRequest { call_id: call.id, part };
    net.send_about(group, call.peer, message);
}

fn error_message(call_id: CallId, why: RequestError) -> PeerMessage {
    // A peer whose read has lost its replica asks another holder. Release 0.1 knows only `Elsewhere` for that.
    let why = if why == Unavailable::Moved.into() { Unavailable::Elsewhere.into() } else { why };
    PeerMessage::RemoteResponse { call_id, body: encode_response(None, &Response::Error(why)) }
}

/// The error for a response that is too large to be passed on, `is_alone` or beside others. A write has had its
/// effect, and must not appear rejected.
fn no_room(is_write: bool, is_alone: bool) -> RequestError {
    match (is_write, is_alone) {
        (true, _) => UnknownOutcome::OutcomeLost.into(),
        (false, true) => BadRequest::TooLarge.into(),
        (false, false) => Unavailable::TooManyRequests.into(),
    }
}

/// Whether this node takes a call. A replica that has long been without a leader may be the only one, so it leaves to
/// the others what would have to wait here.
fn takes(host: &ReplicaHost, now: Time, group: GroupId, request: &Request) -> bool {
    let is_stuck = |it: &Replica| {
        it.log.is_leaderless_for(now, host.election_timeout() / 2)
            && (needs_leader(request) || it.machine().applied() < request.shown)
    };
    group > GroupId::METADATA
        && host.can_serve(group)
        && !host.groups.get(group).is_some_and(is_stuck)
}
