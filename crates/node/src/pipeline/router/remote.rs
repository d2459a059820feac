//! Forwards requests to nodes that hold their shard, and accepts the requests that other nodes forward.

use crate::event::{RequestError, Response, Served};
use crate::host::ReplicaHost;
use crate::peer::duplicates::ReceivedCalls;
use crate::peer::wire::{CallId, PeerMessage};
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::request::Request;
use crate::request::forwarding::{
    decode_request, decode_response, encode_request, encode_response, is_idempotent,
};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, NodeId, RequestId, Time};
use bytes::Bytes;
use metadata::member::Role;
use model::{Unavailable, UnknownOutcome};

/// The calls between this node and others that have no response yet.
#[derive(Debug)]
pub(crate) struct RemoteCalls {
    /// The newest call. Its `process` keeps messages for an earlier process from matching.
    last: CallId,
    /// Calls to other nodes. Each is an admitted request.
    sent: BTreeMap<CallId, RemoteCall>,
    /// Calls from other nodes that are being executed.
    executing: BTreeSet<(NodeId, CallId)>,
    /// I149: calls from other nodes that are not idempotent, and were executed or rejected.
    taken: ReceivedCalls,
}

/// A request that another node is to execute.
#[derive(Debug)]
struct RemoteCall {
    id: RequestId,
    group: GroupId,
    body: Bytes,
    deadline: Time,
    /// It is a read or a numbered write, so two nodes may execute it.
    idempotent: bool,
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
    /// Sends the call to the best reachable node, if there is one.
    fn dispatch(&mut self, host: &mut ReplicaHost, now: Time, call_id: CallId) {
        let candidates = candidates(host, now, self.group);
        let mut usable = candidates
            .iter()
            .copied()
            .filter(|node| !self.declined.contains(node) && host.connectivity.reaches(now, *node))
            .filter_map(|node| Some((node, host.round_trips.process(node)?)));
        // A node that has not responded is asked again only if there is no other.
        let another = usable.clone().find(|(node, _)| Some(*node) != self.to);
        let chosen = another.or_else(|| usable.next());
        // A better node may be alive and not heard, because this node has had no business with it.
        let better = candidates.iter().take_while(|node| Some(**node) != chosen.map(|(to, _)| to));
        better.for_each(|node| host.monitor(now, *node));
        let Some((to, process)) = chosen else { return };
        host.monitor(now, to);
        self.earlier.extend(self.to.replace(to));
        self.process = process;
        self.send(host, to, call_id);
    }

    fn send(&self, host: &mut ReplicaHost, to: NodeId, call_id: CallId) {
        let (process, body) = (self.process, self.body.clone());
        let message = PeerMessage::RemoteRequest { call_id, process, body };
        host.outgoing.send(host.factory.sender(self.group), to, message);
    }

    fn complete(&self, host: &mut ReplicaHost, served: Option<Served>, response: Response) {
        if host.requests.has(self.id)
            && let Some((replica, served)) = host.groups.get_mut(self.group).zip(served.as_ref())
        {
            replica.reads.on_answered_elsewhere(served.index);
        }
        host.requests.complete(self.id, served, response);
    }
}

impl RemoteCalls {
    pub(super) fn new(process: u64) -> Self {
        let (sent, executing, taken) = Default::default();
        Self { last: CallId { process, number: 0 }, sent, executing, taken }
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
        let body = encode_request(request, now).ok_or(Unavailable::Elsewhere)?;
        host.requests.admit(now, (id, request), group, body.len())?;
        let (to, process, earlier, declined) = Default::default();
        let idempotent = is_idempotent(group, request);
        let call = RemoteCall {
            id,
            group,
            body,
            deadline: request.deadline,
            idempotent,
            to,
            process,
            earlier,
            declined,
        };
        self.start(host, now, call);
        Ok(())
    }

    fn start(&mut self, host: &mut ReplicaHost, now: Time, mut call: RemoteCall) {
        self.last.number += 1;
        call.dispatch(host, now, self.last);
        self.sent.insert(self.last, call);
    }

    /// Sends the calls to a peer again under their old ids, after a connection was replaced.
    pub(crate) fn resend(&self, host: &mut ReplicaHost, peer: NodeId) {
        for (call_id, call) in self.sent.iter().filter(|(_, call)| call.to == Some(peer)) {
            call.send(host, peer, *call_id);
        }
    }

    /// Retries the calls that no node has taken, and idempotent calls to nodes that have fallen silent. A node
    /// that is still heard is only slow.
    pub(crate) fn tick(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
    ) {
        self.sent.retain(|call_id, call| {
            if call.to.is_none() && host.can_serve(call.group) {
                // The shard has moved to this node meanwhile.
                if let Ok(request) = decode_request(&call.body, now)
                    && host.requests.finish(call.id)
                {
                    subrequests.resume(
                        call.id,
                        Box::new(Request { deadline: call.deadline, ..request })
                            .of_shard(call.group),
                        None,
                    );
                }
                return false;
            }
            if call.to.is_none_or(|node| call.idempotent && !host.connectivity.hears(now, node)) {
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
        let was_asked = |call: &RemoteCall| call.to == Some(from) || call.earlier.contains(&from);
        if !self.sent.get(&call_id).is_some_and(was_asked) {
            return Ok(());
        }
        let (served, response) =
            decode_response(body).map_err(|_| "remote response cannot be decoded")?;
        let Some(mut call) = self.sent.remove(&call_id) else { return Ok(()) };
        if response == Response::Error(RequestError::Unavailable(Unavailable::Elsewhere)) {
            // That node does not hold the shard. It has executed nothing, and never will under this id.
            (call.to, call.earlier) = (None, Vec::new());
            call.declined.push(from);
            self.start(host, now, call);
        } else {
            call.complete(host, served, response);
        }
        Ok(())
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

    /// Answers the requests whose deadline has passed.
    pub(crate) fn expire(&mut self, host: &mut ReplicaHost, expired: &BTreeSet<RequestId>) {
        self.sent.retain(|_, call| {
            let is_expired = expired.contains(&call.id);
            if is_expired {
                let why = call.to.map_or(RequestError::Unavailable(Unavailable::NoLeader), |_| {
                    RequestError::Unknown(UnknownOutcome::TimedOut)
                });
                host.requests.fail(call.id, why);
            }
            !is_expired
        });
    }

    /// Handles a call from another node, which meant it for `process`. Fails if it cannot be decoded.
    pub(crate) fn on_call(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        (from, call_id): (NodeId, CallId),
        (group, process): (GroupId, u64),
        body: &Bytes,
    ) -> Result<(), &'static str> {
        let request = decode_request(body, now).map_err(|_| "remote request cannot be decoded")?;
        if !self.executing.insert((from, call_id)) {
            base::sometimes!(RemoteRequestTwice);
            return Ok(());
        }
        let meant = base::mutant!(RequestToOldProcessExecuted, process == self.last.process, true);
        if !(is_idempotent(group, &request) || meant && self.taken.take(from, call_id)) {
            // It was answered before, or an earlier process may have executed it.
            let unknown = Response::Error(RequestError::Unknown(UnknownOutcome::OutcomeLost));
            self.respond(host, (from, call_id), group, (None, &unknown));
            return Ok(());
        }
        let id = subrequests.register(Continuation::Peer { to: from, group, call_id });
        // A call is never forwarded twice: its sender chooses the next node.
        if host.can_serve(group) && group > GroupId::METADATA {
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
        (to, call_id): (NodeId, CallId),
        group: GroupId,
        (served, response): (Option<&Served>, &Response),
    ) {
        self.executing.remove(&(to, call_id));
        let message =
            PeerMessage::RemoteResponse { call_id, body: encode_response(served, response) };
        host.outgoing.send(host.factory.sender(group), to, message);
    }
}

/// The nodes that may serve a group, best first: its preferred leader, its assigned nodes, and the nodes that hold
/// it until a move ends.
pub(super) fn candidates(host: &ReplicaHost, now: Time, group: GroupId) -> Vec<NodeId> {
    if group == GroupId::DEFAULT {
        // Right after a start the metadata may name no member yet.
        let may_vote = |node: &NodeId| {
            host.metadata().and_then(|it| it.member(*node)).is_none_or(|it| it.role == Role::Voter)
        };
        let leader = host.default_leader(now).map(|(leader, _)| leader);
        let all = leader.into_iter().chain(host.peers.ids().filter(may_vote));
        return all.filter(|node| *node != host.own.me).collect();
    }
    let Some(shard) = host.metadata().and_then(|it| it.keyspaces().shard(group)) else {
        return Vec::new();
    };
    let holders = shard.holders.iter().map(|holder| holder.node);
    core::iter::once(shard.leader).chain(shard.nodes.iter().copied()).chain(holders).collect()
}
