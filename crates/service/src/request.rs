//! What clients want of a service, and what it answers.

use crate::counter::{self, Count};
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::prng::Prng;
use bytes::Bytes;
pub use kv::command::LeaseStatus;
use kv::command::{Alarm, Changes, KvError, LeaseGrant, Reply};
/// What every service has in common.
pub use kv::command::{Envelope, KeyRange, Level, RequestError};
pub use kv::machine::name_of_keys;
use kv::scan::Scan;
pub use kv::touch::{Access, Need};
use kv::watch::WatchFilter;

/// A change of a service's state: what an entry of its log holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Of etcd's data model.
    Etcd(kv::command::Command),
    /// Of a counter.
    Counter(counter::Add),
}

/// A question to a service's state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Query {
    /// etcd: pairs.
    Kv(kv::command::Query),
    /// etcd: renew a lease, or say how long it lives still. Only the leader knows.
    Lease(LeaseAsk),
    /// etcd: the keys that are attached to a lease, beside what its leader has answered.
    LeaseKeys(LeaseAsk, LeaseStatus),
    /// etcd: the ids of all leases.
    Leases,
    /// etcd: those of these leases that have ended, or never were. Shards ask each other.
    EndedLeases(Vec<i64>),
    /// etcd: the alarms that are raised.
    Alarms,
    /// etcd: a hash of the pairs as of a revision; `None` is the newest.
    HashKv(Option<Revision>),
    /// A counter: how far it has counted.
    Count,
}

/// Where keys of leases are asked for: those of all leases. No lease has this id.
pub const ALL_LEASES: i64 = 0;

/// What is asked about a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseAsk {
    /// Its id.
    pub id: i64,
    /// Give it its full time again.
    pub renew: bool,
}

/// What a service answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// etcd: the reply to a command or a read.
    Kv(Reply),
    /// etcd: a range that is to be read in parts, as was asked for.
    Scan(Box<Scan>),
    /// etcd: a lease, renewed or not.
    Lease {
        /// What the leader knows of it.
        status: LeaseStatus,
        /// The keys that are attached to it, in order; none if it was to be renewed.
        keys: Vec<Bytes>,
    },
    /// etcd: the ids of leases.
    Leases(Vec<i64>),
    /// etcd: the alarms that are raised.
    Alarms(Vec<Alarm>),
    /// etcd: a hash of the pairs.
    HashKv {
        /// The keyspace's revision.
        revision: Revision,
        /// The hash, or why there is none.
        hash: Result<u64, KvError>,
        /// The revision that was hashed.
        at: Revision,
        /// The revision of the last compaction, if there was one.
        compacted: Option<Revision>,
    },
    /// A counter: how far it has counted.
    Count(Count),
}

/// Which changes a watch wants. The order means nothing.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Filter {
    /// Of etcd's data model.
    Etcd(WatchFilter),
    /// Every change of a counter.
    Counter,
}

/// What a watch is notified of: whole revisions in order; shared by all that get the same.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchChanges {
    /// Of etcd's data model.
    Etcd(Arc<[Changes]>),
    /// Of a counter.
    Counter(Arc<[Count]>),
}

impl Command {
    /// The body of the log entry.
    #[must_use]
    pub fn encode(&self, envelope: &Envelope) -> Bytes {
        match self {
            Self::Etcd(command) => kv::encode::encode(envelope, command),
            Self::Counter(add) => add.encode(envelope),
        }
    }

    /// Decides what must be the same on every replica and the client left open: a lease without an id gets
    /// a random one, and none lives for less than `lease_floor_s` seconds.
    pub fn complete(&mut self, prng: &mut Prng, lease_floor_s: u64) {
        if let Self::Etcd(kv::command::Command::LeaseGrant(LeaseGrant { id, ttl_s })) = self {
            if *id == 0 {
                *id = new_lease(prng);
            }
            // The time of a lease of another shard is counted there.
            if *ttl_s > 0 {
                *ttl_s = (*ttl_s).max(lease_floor_s);
            }
        }
    }

    /// The same where a keyspace has several shards: there the id says in which of them a lease lives, so
    /// the cluster gives it, and nobody else.
    pub fn complete_for_shards(&mut self, prng: &mut Prng) -> Result<(), RequestError> {
        if let Self::Etcd(kv::command::Command::LeaseGrant(LeaseGrant { id, .. })) = self {
            if *id != 0 {
                return Err(RequestError::LeaseIdTaken);
            }
            *id = new_lease(prng);
        }
        Ok(())
    }

    /// Tells each right that its caller must have.
    pub fn each_need(&self, mut need: impl FnMut(Need)) {
        match self {
            Self::Etcd(command) => command.each_need(need),
            Self::Counter(_) => need(Need::User),
        }
    }

    /// What it does, in a word or two.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Etcd(command) => command.name(),
            Self::Counter(_) => "Add",
        }
    }

    /// From here on, who was checked before this revision of the users is refused.
    #[must_use]
    pub const fn fence(revision: u64) -> Self {
        Self::Etcd(kv::command::Command::Fence { revision })
    }

    /// Whether it is one of these.
    #[must_use]
    pub const fn is_fence(&self) -> bool {
        matches!(self, Self::Etcd(kv::command::Command::Fence { .. }))
    }

    /// The lease that it ends, if it ends one.
    #[must_use]
    pub const fn ends_lease(&self) -> Option<i64> {
        match self {
            Self::Etcd(kv::command::Command::LeaseRevoke { id }) => Some(*id),
            _ => None,
        }
    }

    /// Whether it takes no space, and is done where nothing more is allowed.
    #[must_use]
    pub fn is_free(&self) -> bool {
        match self {
            Self::Etcd(command) => kv::quota::cost(command) == 0,
            Self::Counter(_) => true,
        }
    }

    /// Whether its answer waits until the space that it frees is free.
    #[must_use]
    pub const fn waits_for_sweep(&self) -> bool {
        matches!(self, Self::Etcd(kv::command::Command::Compact(compact)) if compact.physical)
    }

    /// Whether the answer may be as large as the whole state.
    #[must_use]
    pub fn answers_much(&self) -> bool {
        matches!(self, Self::Etcd(command) if command.answers_much())
    }
}

/// An id that no lease has or had.
fn new_lease(prng: &mut Prng) -> i64 {
    (prng.next() >> 1).max(1).cast_signed()
}

impl Query {
    /// Tells each right that its caller must have.
    pub fn each_need(&self, mut need: impl FnMut(Need)) {
        match self {
            Self::Kv(query) => query.each_need(need),
            Self::Lease(LeaseAsk { id, renew: true }) => need(Need::Lease(*id, Access::WRITE)),
            Self::Lease(LeaseAsk { id, renew: false }) => need(Need::Lease(*id, Access::READ)),
            Self::Leases => need(Need::Lease(ALL_LEASES, Access::READ)),
            Self::Alarms | Self::Count => need(Need::User),
            Self::HashKv(_) => need(Need::Root),
            Self::LeaseKeys(..) | Self::EndedLeases(_) => need(Need::Node),
        }
    }

    /// Whether only the leader can answer it, from what it keeps in memory.
    #[must_use]
    pub const fn is_for_leader(&self) -> bool {
        matches!(self, Self::Lease(_))
    }

    /// What is to be read beside what the leader has answered; nothing if that is all.
    #[must_use]
    pub fn after_leader(&self, answer: &Answer) -> Option<Self> {
        match (self, answer) {
            (Self::Lease(ask), Answer::Lease { status, .. }) if !ask.renew && status.ttl_s > 0 => {
                Some(Self::LeaseKeys(*ask, *status))
            }
            _ => None,
        }
    }

    /// Whether the answer may be as large as the whole state and comes whole. `in_parts`: a large
    /// range may be read in parts.
    #[must_use]
    pub fn answers_much(&self, in_parts: bool) -> bool {
        let Self::Kv(query) = self else { return false };
        !(in_parts && query.is_read_in_parts()) && query.answers_much()
    }
}

impl Filter {
    /// Tells each right that whoever watches must have.
    pub fn each_need(&self, mut need: impl FnMut(Need)) {
        match self {
            Self::Etcd(filter) => need(Need::Keys(Cow::Borrowed(&filter.range), Access::READ)),
            Self::Counter => need(Need::User),
        }
    }
}

impl WatchChanges {
    /// Whether there is nothing in it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Etcd(changes) => changes.is_empty(),
            Self::Counter(changes) => changes.is_empty(),
        }
    }
}

impl From<kv::command::Command> for Command {
    fn from(command: kv::command::Command) -> Self {
        Self::Etcd(command)
    }
}
