//! The client that sends the requests of a scenario, such as `put n1 x 1`.
//!
//! Its requests become part of the history, so the usual checkers verify them. Session and bounded
//! reads are the exception, because the history cannot express those levels.

use super::client_model::TTL_S_MAX;
use super::clients::SimClients;
use super::wire::KEYSPACE;
use crate::record::calls::{CallOutcome, ClientRequest, ScenarioCall};
use crate::record::describe;
use crate::record::history::{History, Operation, etcd_result};
use crate::workload::{Signal, generate};
use crate::world::{Message, World};
use base::RequestId;
use base::consistency::{Consistency, Level, Positions};
use core::time::Duration;
use etcd::{
    Command, Compare, CompareHow, CompareWith, KeyRange, LeaseGrant, LeaseQuery, OpResult, Put,
    Query, RangeQuery, Txn, TxnOp,
};
use model::{Unavailable, UnknownOutcome};
use node::event::{Body, Request, RequestError, Response, Served, ServiceResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The key that represents the lock. Its creation revision is the holder's fencing token.
const LOCK: &str = "lock";
/// The key that the lock protects.
const FILE: &str = "file";
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);

enum Timer {
    /// The client gives up on a request.
    Timeout(RequestId),
    /// A lock holder renews this lease.
    Renew(i64),
}

/// A client that has acquired the lock, and may or may not still hold it.
#[derive(Clone, Copy, Debug)]
struct Holder {
    node: usize,
    lease: i64,
    token: i64,
    is_stalled: bool,
}

/// The parts of the workload that sending a request needs.
pub(super) struct Sender<'a> {
    pub(super) clients: &'a mut SimClients,
    pub(super) history: &'a mut History,
    pub(super) world: &'a mut World,
}

/// The scenario's client.
#[derive(Debug, Default)]
pub(super) struct ManualClient {
    pub(super) calls: Vec<ScenarioCall>,
    /// The index in `calls` of each pending request.
    pending: BTreeMap<RequestId, usize>,
    holders: BTreeMap<String, Holder>,
    session: Positions,
}

/// Returns the ID of the lease for the lock request with this index. It is above the IDs that the
/// random clients use.
const fn lease_of(call: usize) -> i64 {
    (1 << 48) + call as i64
}

fn put(key: &str, value: &str, lease: i64) -> Put {
    let key = key.to_owned().into();
    let value = Some(value.to_owned().into());
    Put { key, value, lease: Some(lease), want_previous: false }
}

/// Returns a transaction that performs `put` if the lock was created at `revision`. A revision of 0
/// means that the lock is free.
fn if_lock_created_at(revision: i64, put: Put) -> Operation {
    let range = KeyRange::One(LOCK.into());
    let compare = Compare { range, how: CompareHow::Equal, with: CompareWith::Create(revision) };
    let txn = Txn { compare: vec![compare], success: vec![TxnOp::Put(put)], failure: Vec::new() };
    Operation::Write(Command::Txn(txn), None)
}

impl Sender<'_> {
    fn send(&mut self, node: usize, operation: Operation) -> Option<RequestId> {
        self.clients.send_manual(node, operation, self.world, self.history)
    }
}

impl ManualClient {
    pub(super) fn on_message(&mut self, message: &Message, sender: &mut Sender<'_>) {
        if let Some(Signal::Request { node, request }) = message.get() {
            self.begin(*node, request, sender);
        }
        match message.get() {
            Some(Timer::Timeout(id)) => {
                if let Some(call) = self.pending.remove(id) {
                    self.on_no_response(call, "timed out", sender.world);
                }
            }
            Some(Timer::Renew(lease)) => {
                let holder = self.holders.values().find(|it| it.lease == *lease && !it.is_stalled);
                if let Some(holder) = holder {
                    let renewal = LeaseQuery { id: *lease, renew: true };
                    sender.send(holder.node, Operation::Lease(renewal));
                    sender.world.set_timer(RENEWAL_INTERVAL, Timer::Renew(*lease));
                }
            }
            None => {}
        }
    }

    /// Stops renewing leases.
    pub(super) fn stop(&mut self) {
        self.holders.values_mut().for_each(|holder| holder.is_stalled = true);
    }

    /// Returns true if a lease may have been granted.
    pub(super) fn has_leases(&self) -> bool {
        self.calls.iter().any(|it| matches!(it.request, ClientRequest::Lock { .. }))
    }

    pub(super) fn on_node_down(&mut self, node: usize, world: &World) {
        let is_at_node = |call: usize| self.calls.get(call).is_some_and(|it| it.node == node);
        let (lost, others) = self.pending.iter().partition(|(_, call)| is_at_node(**call));
        let lost: BTreeMap<RequestId, usize> = lost;
        self.pending = others;
        for call in lost.into_values() {
            self.on_no_response(call, "connection lost", world);
        }
    }

    fn begin(&mut self, node: usize, request: &ClientRequest, sender: &mut Sender<'_>) {
        let call = self.calls.len();
        let at = sender.world.now();
        self.calls.push(ScenarioCall { node, at, request: request.clone(), end: None });
        let write = |command| Operation::Write(command, None);
        let sent = match request {
            ClientRequest::Put { key, value } => {
                sender.send(node, write(Command::Put(put(key, value, 0))))
            }
            ClientRequest::Get { key, level } => self.read(node, key, *level, sender),
            ClientRequest::Lock { .. } => {
                let grant = LeaseGrant { id: lease_of(call), ttl_s: TTL_S_MAX };
                sender.send(node, write(Command::LeaseGrant(grant)))
            }
            ClientRequest::Stall { client } => {
                let Some(holder) = self.holders.get_mut(client) else {
                    let outcome = CallOutcome::Failed("has not acquired the lock".into());
                    return self.end(call, outcome, sender.world);
                };
                holder.is_stalled = true;
                return self.end(call, CallOutcome::Ok("stops renewing".into()), sender.world);
            }
            ClientRequest::Store { client, value, is_fenced } => {
                let Some(holder) = self.holders.get(client) else {
                    let outcome = CallOutcome::Failed("never held the lock".into());
                    return self.end(call, outcome, sender.world);
                };
                let put = put(FILE, value, 0);
                if *is_fenced {
                    sender.send(node, if_lock_created_at(holder.token, put))
                } else {
                    sender.send(node, write(Command::Put(put)))
                }
            }
        };
        self.track(call, sent, sender.world);
    }

    fn read(
        &self,
        node: usize,
        key: &str,
        level: Level,
        sender: &mut Sender<'_>,
    ) -> Option<RequestId> {
        let query = Query::Range(RangeQuery::of(KeyRange::One(key.to_owned().into())));
        let consistency = Consistency::only(level);
        if matches!(level, Level::Linearizable | Level::Eventual) {
            return sender.send(node, Operation::Read(query, consistency));
        }
        let request = generate::request(KEYSPACE, Body::Read(query.into())).with(consistency);
        let session = Some(Arc::new(self.session.clone()));
        sender.world.request(node, Request { session, ..request })
    }

    fn track(&mut self, call: usize, sent: Option<RequestId>, world: &mut World) {
        match sent {
            Some(id) => {
                self.pending.insert(id, call);
                world.set_timer(world.params.load.timeout, Timer::Timeout(id));
            }
            None => self.end(call, CallOutcome::Failed("connection refused".into()), world),
        }
    }

    pub(super) fn on_response(
        &mut self,
        id: RequestId,
        served: Option<&Served>,
        response: &Response,
        sender: &mut Sender<'_>,
    ) {
        let Some(call) = self.pending.remove(&id) else { return };
        let Some(ScenarioCall { node, request, .. }) = self.calls.get(call).cloned() else {
            return;
        };
        served.into_iter().for_each(|it| it.advance(&mut self.session));
        let outcome = match (&request, response) {
            (ClientRequest::Lock { client }, etcd_result!(Ok(OpResult::LeaseGrant { id, .. }))) => {
                let sent = sender.send(node, if_lock_created_at(0, put(LOCK, client, *id)));
                return self.track(call, sent, sender.world);
            }
            (ClientRequest::Lock { client }, Response::Service(ServiceResponse::Etcd(reply)))
                if matches!(&reply.result, Ok(OpResult::Txn(txn)) if txn.succeeded) =>
            {
                let lease = lease_of(call);
                let token = reply.revision.0 as i64;
                self.holders
                    .insert(client.clone(), Holder { node, lease, token, is_stalled: false });
                sender.world.set_timer(Duration::ZERO, Timer::Renew(lease));
                CallOutcome::Ok(format!("acquired, token {token}"))
            }
            (_, Response::Error(RequestError::Unknown(why))) => {
                let why = match why {
                    UnknownOutcome::LeaderChanged => "the leader changed",
                    UnknownOutcome::TimedOut => "timed out",
                    _ => "no response",
                };
                return self.on_no_response(call, why, sender.world);
            }
            _ => outcome(&request, response),
        };
        self.end(call, outcome, sender.world);
    }

    fn on_no_response(&mut self, call: usize, why: &str, world: &World) {
        // A read has no effect, so its outcome is never in doubt.
        let outcome = match self.calls.get(call).map(|it| &it.request) {
            Some(ClientRequest::Get { .. }) => CallOutcome::Failed(why.into()),
            _ => CallOutcome::Unknown(why.into()),
        };
        self.end(call, outcome, world);
    }

    fn end(&mut self, call: usize, outcome: CallOutcome, world: &World) {
        if let Some(call) = self.calls.get_mut(call) {
            call.end = Some((world.now(), outcome));
        }
    }
}

fn outcome(request: &ClientRequest, response: &Response) -> CallOutcome {
    match response {
        etcd_result!(Ok(OpResult::Range(found))) => {
            CallOutcome::Read(found.kvs.first().map(|it| String::from_utf8_lossy(&it.value).into()))
        }
        etcd_result!(Ok(OpResult::Txn(txn))) if !txn.succeeded => match request {
            ClientRequest::Lock { .. } => CallOutcome::Failed("the lock is taken".into()),
            _ => CallOutcome::Failed("the token is stale".into()),
        },
        etcd_result!(Ok(_)) => CallOutcome::Ok("OK".into()),
        etcd_result!(Err(why)) => CallOutcome::Failed(describe::kv_error(*why)),
        Response::Error(RequestError::Unavailable(Unavailable::ConsistencyNotMet)) => {
            CallOutcome::Failed("cannot guarantee this level".into())
        }
        Response::Error(why) => CallOutcome::Failed(describe::request_error(*why).into()),
        _ => CallOutcome::Unknown(describe::unexpected(response)),
    }
}
