//! Implements locks and elections as a queue of keys under a common name, each attached to its
//! owner's lease. The oldest key holds the lock, and every other key waits for its predecessor. The
//! queue is compatible with client-side implementations.
//!
//! ```text
//!   Lease --> Enqueue --first---------------> won
//!               |                              ^
//!               +--> Check --no predecessor----+
//!                     ^ |
//!                     | +--predecessor--> watch it and our own key
//!                     +---either is deleted---+
//!
//!   a claim that is cancelled or fails leaves the queue first
//! ```

use crate::etcd::error::Status;
use crate::etcd::header::signed;
use crate::etcd::kv::KvRequest;
use crate::etcd::recipe::{
    self, LastRequest, Next, Outcome, Watch, check_size, oldest_or_newest, queue, read,
};
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use etcd::{
    Command, Compare, CompareHow, CompareWith, DeleteRange, KeyRange, KeyValue, LeaseGrant,
    OpResult, Put, RangeQuery, Txn, TxnOp, TxnResult,
};

/// The TTL in seconds of the lease that is granted if a request does not provide one. This lease is
/// never renewed.
const TTL_S: u64 = 60;

/// The state machine for a pending `Lock` or `Campaign` request.
#[derive(Debug)]
pub struct Claim {
    name: Bytes,
    value: Bytes,
    lease: i64,
    /// Whether the lease was granted for this claim, in which case it is revoked if the claim is
    /// abandoned.
    own: bool,
    /// The error to return if the queue position is lost.
    lost: Status,
    position: Option<QueuePosition>,
    step: ClaimStep,
    request: LastRequest,
}

/// The request in flight.
#[derive(Debug)]
enum ClaimStep {
    /// Grants a lease.
    Lease,
    /// Puts the key into the queue.
    Enqueue,
    /// Reads the predecessor.
    Check,
    /// Leaves the queue, and then fails with the given error.
    Leave(Status),
}

#[derive(Clone, Copy, Debug)]
struct QueuePosition {
    /// The key's create revision, which determines its position in the queue.
    created: Revision,
    /// The revision of this claim's put. A later claim with the same lease may take over the key,
    /// which must then not be deleted.
    taken: Revision,
    /// Whether the key existed before this claim.
    old: bool,
}

/// An acquired lock or leadership.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Won {
    /// The name of the lock or election.
    pub name: Bytes,
    /// The holder's key, which exists for as long as the lock is held.
    pub key: Bytes,
    /// The key's create revision, which is greater than that of every previous holder.
    pub created: Revision,
    /// The lease that the key is attached to.
    pub lease: i64,
    /// The keyspace revision at which the acquisition was observed.
    pub revision: Revision,
}

impl Claim {
    /// Creates a claim for `name` with the given `value`. It fails with `lost` if its key
    /// disappears while it is waiting.
    pub(super) fn new(name: &[u8], value: &[u8], lease: i64, lost: Status) -> Result<Self, Status> {
        check_size(&[name, value])?;
        let [name, value] = [name, value].map(Bytes::copy_from_slice);
        let own = lease == 0;
        let step = ClaimStep::Lease;
        let request = LastRequest::default();
        Ok(Self { name, value, lease, own, lost, position: None, step, request })
    }

    /// Returns the first action.
    pub fn begin(&mut self) -> Next<Won> {
        if !self.own {
            return self.enqueue();
        }
        let grant = LeaseGrant { id: 0, ttl_s: TTL_S };
        self.request.send(KvRequest::Write(Command::LeaseGrant(grant)))
    }

    /// Handles the outcome of an action and returns the next one. `waiting` is false once the
    /// caller has cancelled the request.
    pub fn step(&mut self, outcome: Outcome, waiting: bool) -> Next<Won> {
        if let ClaimStep::Leave(why) = &self.step {
            let end = Next::End(Err(why.clone()));
            let Outcome::Error(error) = outcome else { return end };
            return self.request.retry(error).unwrap_or(end);
        }
        let next = match outcome {
            Outcome::Response(response) => {
                self.on_response(response).unwrap_or_else(|why| self.leave(why))
            }
            Outcome::Error(why) => {
                self.request.retry(why).unwrap_or_else(|| self.leave(recipe::rejected(why)))
            }
            Outcome::Changes(_) | Outcome::Lost => self.check_predecessor(),
        };
        let over = matches!(self.step, ClaimStep::Leave(_));
        // If the key predates this claim, it keeps the lock even though the caller will not receive
        // the response.
        let had =
            matches!(next, Next::End(_)) && self.position.is_some_and(|position| position.old);
        if waiting || over || had { next } else { self.leave(Status::CALLER_GONE) }
    }

    fn on_response(&mut self, response: etcd::Response) -> Result<Next<Won>, Status> {
        let revision = response.revision;
        match (&self.step, response.result.map_err(recipe::failed)?) {
            (ClaimStep::Lease, OpResult::LeaseGrant { id, .. }) => {
                self.lease = id;
                Ok(self.enqueue())
            }
            (ClaimStep::Enqueue, OpResult::Txn(txn)) => self.on_enqueued(txn, revision),
            (ClaimStep::Check, OpResult::Txn(txn)) => self.on_checked(txn, revision),
            _ => Err(Status::WRONG_RESPONSE),
        }
    }

    /// Puts this claim's key in the queue. If the key already exists it keeps its position, whether
    /// it is waiting or holds the lock.
    fn enqueue(&mut self) -> Next<Won> {
        self.step = ClaimStep::Enqueue;
        let put = Put {
            key: self.key(),
            value: Some(self.value.clone()),
            lease: Some(self.lease),
            want_previous: true,
        };
        let first = TxnOp::Range(oldest_or_newest(queue(&self.name), false));
        let success = vec![TxnOp::Put(put), first];
        let txn = Txn { compare: Vec::new(), success, failure: Vec::new() };
        self.request.send(KvRequest::Write(Command::Txn(txn)))
    }

    fn on_enqueued(&mut self, txn: TxnResult, revision: Revision) -> Result<Next<Won>, Status> {
        let [OpResult::Put { previous }, OpResult::Range(first)] = txn.results.as_slice() else {
            return Err(Status::WRONG_RESPONSE);
        };
        let created = previous.as_ref().map_or(revision, |kv| kv.create);
        let position = QueuePosition { created, taken: revision, old: previous.is_some() };
        self.position = Some(position);
        let first = first.kvs.first().is_some_and(|kv| kv.create == created);
        Ok(if first { self.won(position, revision) } else { self.check_predecessor() })
    }

    /// Reads this claim's key and its predecessor.
    fn check_predecessor(&mut self) -> Next<Won> {
        let Some(QueuePosition { created, .. }) = self.position else { return self.enqueue() };
        self.step = ClaimStep::Check;
        let before = (0, created.prev().0);
        let last = RangeQuery { create: before, ..oldest_or_newest(queue(&self.name), true) };
        self.request.send(read([RangeQuery::of(KeyRange::One(self.key())), last]))
    }

    fn on_checked(&mut self, txn: TxnResult, revision: Revision) -> Result<Next<Won>, Status> {
        let [OpResult::Range(own), OpResult::Range(last)] = txn.results.as_slice() else {
            return Err(Status::WRONG_RESPONSE);
        };
        let still_queued = |position: &QueuePosition| {
            own.kvs.first().is_some_and(|kv| kv.create == position.created)
        };
        let Some(position) = self.position.filter(still_queued) else {
            return Err(self.lost.clone());
        };
        let Some(KeyValue { key, .. }) = last.kvs.first() else {
            return Ok(self.won(position, revision));
        };
        let ranges = vec![KeyRange::One(key.clone()), KeyRange::One(self.key())];
        Ok(Next::Watch(Watch { ranges, from: revision.next(), no_put: true }))
    }

    fn won(&self, position: QueuePosition, revision: Revision) -> Next<Won> {
        let name = self.name.clone();
        let created = position.created;
        let lease = self.lease;
        Next::End(Ok(Won { name, key: self.key(), created, lease, revision }))
    }

    /// Leaves the queue, so that the successor does not have to wait for the lease to expire.
    fn leave(&mut self, why: Status) -> Next<Won> {
        self.step = ClaimStep::Leave(why.clone());
        match (self.own && self.lease != 0, self.position) {
            (true, _) => {
                self.request.send(KvRequest::Write(Command::LeaseRevoke { id: self.lease }))
            }
            (false, Some(position)) => self.request.send(self.delete_key(position)),
            (false, None) => Next::End(Err(why)),
        }
    }

    /// Builds a request that deletes this claim's key, unless another claim has taken it over.
    fn delete_key(&self, position: QueuePosition) -> KvRequest {
        let range = KeyRange::One(self.key());
        let with = CompareWith::Modified(signed(position.taken.0));
        let compare = vec![Compare { range: range.clone(), how: CompareHow::Equal, with }];
        let success = vec![TxnOp::DeleteRange(DeleteRange { range, want_previous: false })];
        KvRequest::Write(Command::Txn(Txn { compare, success, failure: Vec::new() }))
    }

    fn key(&self) -> Bytes {
        [&self.name[..], b"/", format!("{:x}", self.lease).as_bytes()].concat().into()
    }
}
