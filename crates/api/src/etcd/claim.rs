//! Implements locks and elections as a queue of keys under a name, each attached to its owner's lease. The oldest key
//! holds the lock, and every other key waits for its predecessor. Client-side implementations share the same queue.
//!
//! ```text
//!   Lease --> Line --first--------------> won
//!               |                          ^
//!               +--> Look --nobody before--+
//!                     ^ |
//!                     | +--somebody--> watches that one and the own key
//!                     +---one went---------+
//!
//!   whoever waits no longer, or in vain, leaves the queue first
//! ```

use crate::etcd::error::Status;
use crate::etcd::header::signed;
use crate::etcd::kv::Ask;
use crate::etcd::recipe::{
    self, Asked, Next, Outcome, Watch, check_size, one_of, queue, read, replies,
};
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use kv::command::{
    Command, Compare, CompareHow, CompareWith, DeleteRange, KeyRange, KeyValue, LeaseGrant,
    OpReply, Put, RangeQuery, Reply, RequestError, Txn, TxnOp,
};

/// The TTL in seconds of the lease granted for a request without one. It is never renewed.
const TTL_S: u64 = 60;

/// The state machine of one pending `Lock` or `Campaign` call.
#[derive(Debug)]
pub struct Claim {
    name: Bytes,
    value: Bytes,
    lease: i64,
    /// The lease was granted for this claim, and is revoked if the claim is abandoned.
    own: bool,
    /// The error to return if the queue position is lost.
    lost: Status,
    place: Option<Place>,
    step: Step,
    asked: Asked,
}

/// The request in flight.
#[derive(Debug)]
enum Step {
    /// Grants a lease.
    Lease,
    /// Puts the key into the queue.
    Line,
    /// Reads the predecessor.
    Look,
    /// Leaves the queue, then fails with this error.
    Leave(Status),
}

#[derive(Clone, Copy, Debug)]
struct Place {
    /// The key's create revision, which orders the queue.
    created: Revision,
    /// The revision of this claim's put. A later claim with the same lease may take the key over and keep it.
    taken: Revision,
    /// The key existed before this claim.
    old: bool,
}

/// An acquired lock or leadership.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Won {
    /// The name of the lock or election.
    pub name: Bytes,
    /// The holder's key. It exists as long as the lock is held.
    pub key: Bytes,
    /// The key's create revision, which exceeds that of every earlier holder.
    pub created: Revision,
    /// The lease that the key is attached to.
    pub lease: i64,
    /// The keyspace revision at which the acquisition was observed.
    pub revision: Revision,
}

impl Claim {
    /// Queues for `name` with `value`. Fails with `lost` if the key disappears during the wait.
    pub(super) fn new(name: &[u8], value: &[u8], lease: i64, lost: Status) -> Result<Self, Status> {
        check_size(&[name, value])?;
        let [name, value] = [name, value].map(Bytes::copy_from_slice);
        let (own, step, asked) = (lease == 0, Step::Lease, Asked::default());
        Ok(Self { name, value, lease, own, lost, place: None, step, asked })
    }

    /// Returns the first action.
    pub fn begin(&mut self) -> Next<Won> {
        if !self.own {
            return self.line();
        }
        let grant = LeaseGrant { id: 0, ttl_s: TTL_S };
        self.asked.ask(Ask::Write(Command::LeaseGrant(grant)))
    }

    /// Returns the next action. `waiting` is false once the caller has cancelled.
    pub fn step(&mut self, said: Outcome, waiting: bool) -> Next<Won> {
        if let Step::Leave(why) = &self.step {
            let why = why.clone();
            return self.left(said, why);
        }
        let next = match said {
            Outcome::Reply(reply) => self.on_reply(reply).unwrap_or_else(|why| self.leave(why)),
            Outcome::Error(why) => self.on_refused(why),
            Outcome::Changes(_) | Outcome::Lost => self.look(),
        };
        let over = matches!(self.step, Step::Leave(_));
        // A key that predates this claim keeps the lock, even though the caller misses the response.
        let had = matches!(next, Next::End(_)) && self.place.is_some_and(|place| place.old);
        if waiting || over || had { next } else { self.leave(Status::CALLER_GONE) }
    }

    fn on_reply(&mut self, reply: Reply) -> Result<Next<Won>, Status> {
        let revision = reply.revision;
        match self.step {
            Step::Lease => match reply.result.map_err(recipe::failed)? {
                OpReply::LeaseGrant { id, .. } => {
                    self.lease = id;
                    Ok(self.line())
                }
                _ => Err(Status::WRONG_ANSWER),
            },
            Step::Line => self.on_place(replies(reply)?.1, revision),
            Step::Look | Step::Leave(_) => self.on_view(replies(reply)?.1, revision),
        }
    }

    /// Putting an existing key keeps its position, whether it waits or holds the lock.
    fn line(&mut self) -> Next<Won> {
        self.step = Step::Line;
        let put = Put {
            key: self.key(),
            value: Some(self.value.clone()),
            lease: Some(self.lease),
            want_previous: true,
        };
        let first = TxnOp::Range(one_of(queue(&self.name), false));
        let success = vec![TxnOp::Put(put), first];
        let txn = Txn { compare: Vec::new(), success, failure: Vec::new() };
        self.asked.ask(Ask::Write(Command::Txn(txn)))
    }

    fn on_place(&mut self, replies: Vec<OpReply>, revision: Revision) -> Result<Next<Won>, Status> {
        let [OpReply::Put { previous }, OpReply::Range(first)] = replies.as_slice() else {
            return Err(Status::WRONG_ANSWER);
        };
        let created = previous.as_ref().map_or(revision, |kv| kv.create);
        let place = Place { created, taken: revision, old: previous.is_some() };
        self.place = Some(place);
        let first = first.kvs.first().is_some_and(|kv| kv.create == created);
        Ok(if first { self.won(place, revision) } else { self.look() })
    }

    /// Reads this claim's key and its predecessor.
    fn look(&mut self) -> Next<Won> {
        let Some(Place { created, .. }) = self.place else { return self.line() };
        self.step = Step::Look;
        let before = (0, created.prev().0);
        let last = RangeQuery { create: before, ..one_of(queue(&self.name), true) };
        self.asked.ask(read([RangeQuery::of(KeyRange::One(self.key())), last]))
    }

    fn on_view(&mut self, replies: Vec<OpReply>, revision: Revision) -> Result<Next<Won>, Status> {
        let [OpReply::Range(own), OpReply::Range(last)] = replies.as_slice() else {
            return Err(Status::WRONG_ANSWER);
        };
        let stands = |place: &Place| own.kvs.first().is_some_and(|kv| kv.create == place.created);
        let Some(place) = self.place.filter(stands) else { return Err(self.lost.clone()) };
        let Some(KeyValue { key, .. }) = last.kvs.first() else {
            return Ok(self.won(place, revision));
        };
        let ranges = vec![KeyRange::One(key.clone()), KeyRange::One(self.key())];
        Ok(Next::Watch(Watch { ranges, from: revision.next(), no_put: true }))
    }

    fn won(&self, place: Place, revision: Revision) -> Next<Won> {
        let (name, created, lease) = (self.name.clone(), place.created, self.lease);
        Next::End(Ok(Won { name, key: self.key(), created, lease, revision }))
    }

    fn on_refused(&mut self, why: RequestError) -> Next<Won> {
        // Only replicas of a shard can watch it; other members poll.
        if why == RequestError::Elsewhere && matches!(self.step, Step::Look) {
            return Next::Pause;
        }
        self.asked.again(why).unwrap_or_else(|| self.leave(recipe::refused(why)))
    }

    /// Leaves the queue, so that the successor need not wait for the lease to expire.
    fn leave(&mut self, why: Status) -> Next<Won> {
        self.step = Step::Leave(why.clone());
        match (self.own && self.lease != 0, self.place) {
            (true, _) => self.asked.ask(Ask::Write(Command::LeaseRevoke { id: self.lease })),
            (false, Some(place)) => self.asked.ask(self.give_up(place)),
            (false, None) => Next::End(Err(why)),
        }
    }

    /// Deletes the own key, unless another claim has taken it over.
    fn give_up(&self, place: Place) -> Ask {
        let range = KeyRange::One(self.key());
        let with = CompareWith::Modified(signed(place.taken.0));
        let compare = vec![Compare { range: range.clone(), how: CompareHow::Equal, with }];
        let success = vec![TxnOp::DeleteRange(DeleteRange { range, want_previous: false })];
        Ask::Write(Command::Txn(Txn { compare, success, failure: Vec::new() }))
    }

    fn left(&mut self, said: Outcome, why: Status) -> Next<Won> {
        let again = match said {
            Outcome::Error(refused) => self.asked.again(refused),
            _ => None,
        };
        again.unwrap_or(Next::End(Err(why)))
    }

    fn key(&self) -> Bytes {
        [&self.name[..], b"/", format!("{:x}", self.lease).as_bytes()].concat().into()
    }
}
